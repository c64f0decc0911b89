# Most keys of a broker and a sidecar.
roles: [broker, sidecar]
data: /example/data
log: {level: debug, format: json}
reload: {watch: false, window: 11s}
access:
  unsigned_remote_operators: true
  admin: {user: admin, password: secret}
  inner: {user: inner, password: secret}
namesrv: {listen: "127.0.0.1:7001", broker_timeout: 3m, tls: {cert: namesrv.crt, key: namesrv.key}}
broker:
  listen: 127.0.0.1:7005
  advertise: 127.0.0.1:7006
  cluster: Plant
  name: broker-b
  id: 1
  namesrv: ["127.0.0.1:7001", "127.0.0.1:7002"]
  flush: async
  flush_interval: 200ms
  flush_window: 2ms
  store:
    dir: /example/broker
    segment: 128MiB
    max_bytes: 20GB
    max_age: 7d
    topic_max_age: [{topics: ["trace-*"], max_age: 1h30m}]
    min_free: 1GiB
    max_used: 80
    record_crc: false
    index: false
  max_message: 2097152
  auto_create_topic: false
  default_queues: 3
  vip_channel: false
  slave_reads: true
  delay_levels: 2s 3m 4h 1d
  max_delay: 48h
  recall: false
  property_filter: false
  light_queues: true
  trace_topic: true
  store_replies: false
  transactions: {timeout: 7s, check_interval: 8s, max_checks: 9}
  tls: {cert: broker.crt, key: broker.key}
sidecar:
  edge_id: plant-7
  flush: async
  flush_interval: 300ms
  flush_window: 3ms
  store:
    dir: /example/sidecar
    segment: 32MiB
    max_bytes: 5GiB
    max_age: 24h
    topic_max_age: [{topics: [logs], max_age: 2h}]
    min_free: 500MB
    max_used: 70
    record_crc: false
    index: false
  max_message: 1MiB
  default_queues: 2
  inputs:
    rocketmq:
      listen: 127.0.0.1:7010
      advertise: 127.0.0.1:7011
      tls: {cert: rocketmq.crt, key: rocketmq.key}
      unix: {path: /example/rocketmq.sock, mode: owner, users: [app], groups: [apps]}
      limits: {messages: 101, bytes: 101KiB, client_messages: 11, client_bytes: 11KiB}
      users: [{user: a, password: secret, messages: 1, bytes: 1KiB}]
    http:
      listen: 127.0.0.1:7012
      max_body: 8MiB
      tls: {cert: http.crt, key: http.key}
      unix: {path: /example/http.sock, mode: all, users: [web], groups: [www]}
      limits: {messages: 102, bytes: 102KiB, client_messages: 12, client_bytes: 12KiB}
      users: [{user: b, password: secret, messages: 2, bytes: 2KiB}]
    mqtt:
      listen: 127.0.0.1:7013
      tls: {cert: mqtt.crt, key: mqtt.key}
      topic_map: [{filter: plant/+/alarm, topic: alarms}]
      feeds: [{topic: commands, publish: plant/commands}]
      max_packet: 512KiB
      max_connections: 50
      max_retained: 2MiB
      max_queued: 9MiB
      session_expiry: 5h
      limits: {messages: 103, bytes: 103KiB, client_messages: 13, client_bytes: 13KiB}
      users: [{user: c, password: secret, messages: 3, bytes: 3KiB}]
    syslog:
      udp: 127.0.0.1:7014
      tcp: 127.0.0.1:7015
      unix: /example/syslog.sock
      tls: {cert: syslog.crt, key: syslog.key}
      topic: system
      max_message: 8KiB
      max_connections: 60
      buffer_bytes: 3MiB
      buffer_messages: 500
      limits: {messages: 104, bytes: 104KiB, client_messages: 14, client_bytes: 14KiB}
    tail:
      files: [{paths: ["/example/*.log"], topic: logs, from: end}, {paths: [/example/audit], topic: audit, from: beginning}]
      max_line: 9KiB
      max_files: 70
      poll: 4s
      limits: {messages: 105, bytes: 105KiB, client_messages: 0, client_bytes: 0} # only 0 is valid per client
  streams:
    - name: orders
      topics: ["orders-*"]
      ack: upstream
      ack_timeout: 5s
      max_bytes: 1GiB
      max_messages: 1000
      max_age: 1h
      ttl: 2h
      when_full: block
      block_for: 3s
      retain_for: [display]
      priority: -5
      weight: 4
      order: key
      ordering_key: device
      compression: zstd
      poison: block-key
    - {name: a, topics: [a], ack: memory, when_full: drop-oldest, order: latest-wins, compression: lz4, poison: skip}
    - {name: b, topics: [b], ack: written, when_full: reject, order: none, compression: none}
    - {name: default, ack: flushed, order: queue}
  removed_streams: {drain: [first], transfer: [second], discard: [third]}
  dead_letters: {max_bytes: 7MiB, max_messages: 77, forward_topic: rejected}
  downlinks:
    commands: {upstream: core, from: commands, to: inbox, tags: "a || b", group: plant, ttl: 10m}
    updates: {upstream: jet, from: "updates.>", to: updates, stream: UPDATES}
  upstreams:
    core:
      kind: rocketmq
      namesrv: ["127.0.0.1:7001"]
      group: EDGES
      access_key: edge
      secret_key: secret
      tls: {enabled: true, ca: ca.crt, cert: edge.crt, key: edge.key}
      timeout: 12s
      batch: {messages: 99, bytes: 99KiB}
      backoff: {min: 2s, max: 2m}
      rate: 250KB
      daily_budget: 2GiB
      profiles: [{name: lte, rate: 64KiB, daily_budget: 500MiB}]
      profile: lte
      fresh_share: 40
      stall_after: 4m
      failover_after: 45s
    jet:
      kind: nats
      url: nats://127.0.0.1:4222,tls://127.0.0.1:4223
      stream: EDGE
      subject: plant.{topic}
      max_pending: 128
      create_stream: true
      replicas: 3
      duplicate_window: 6h
      content_encoding: true
      user: edge
      password: secret
  routes:
    - topics: ["*"]
      upstream: core
      failover: [jet]
      rename: plant-{topic}
      filter: level > 3
      set: ["source={host}/{topic}"]
      remove: [debug]
      body: '{"line":{body|json}}'
