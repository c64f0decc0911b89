# One element of every table and list, with only its required keys, so that the defaults show.
log: {level: error}
broker:
  store: {topic_max_age: [{topics: [a], max_age: 1m}]}
sidecar:
  store: {topic_max_age: [{topics: [b], max_age: 2m}]}
  inputs:
    rocketmq: {users: [{user: a, password: secret}]}
    http: {users: [{user: b, password: secret}]}
    mqtt: {listen: "127.0.0.1:1883", feeds: [{topic: a, publish: b}], users: [{user: c, password: secret}]}
    tail: {files: [{paths: [/example/a.log], topic: logs}]}
  upstreams:
    core: {kind: rocketmq, namesrv: ["127.0.0.1:9876"], profiles: [{name: wifi}]}
    jet: {kind: nats, url: "nats://127.0.0.1:4222", stream: EDGE}
  routes: [{topics: ["*"], upstream: core}]
  streams: [{name: orders, topics: [orders]}]
  downlinks:
    commands: {upstream: core, from: commands}
