# A sidecar's slave, with container logs and JetStream upstreams.
sidecar:
  delay_levels: 3s 4m
  drain_on_stop: 20s
  replication:
    role: slave
    group: shop
    id: 3
    listen: 127.0.0.1:7030
    advertise: 127.0.0.1:7031
    master: 127.0.0.1:7032
    ack: async
    max_lag: 6s
  inputs:
    rocketmq: {vip_channel: false}
    http: {allowed_hosts: [shop.example]}
    tail:
      files:
        - {paths: [/example/pod.log], topic: pods, format: cri, multiline_start: '^\S', multiline_timeout: 3s}
        - {paths: [/example/container.log], topic: containers, format: docker}
  upstreams:
    jet: {kind: nats, url: "nats://127.0.0.1:4222", stream: A, order_mode: strict, domain: hub, inbox_prefix: _EDGE, tls_first: true}
    fast: {kind: nats, url: "nats://127.0.0.1:4222", stream: B, order_mode: pipelined}
  routes: [{topics: ["*"], upstream: jet}]
