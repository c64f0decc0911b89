# An edge host with two upstreams. A topic goes to every upstream whose route matches it: here,
# alarms and orders go to a RocketMQ cluster, and all topics, including those, go to JetStream.
roles: [sidecar]
data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 127.0.0.1:9880}

sidecar:
  store: {segment: 64MiB, max_bytes: 20GiB}
  inputs:
    rocketmq: {listen: 127.0.0.1:9800}
    http: {listen: 127.0.0.1:9801, max_body: 4MiB}
  upstreams:
    core:
      namesrv: [namesrv-1.example.com:9876]
    jet:
      url: tls://nats.example.com:4222
      stream: EDGE
      credentials: /etc/sluice/edge.creds
      tls: {enabled: true, ca: /etc/sluice/ca.pem}
      batch: {messages: 512, bytes: 1MiB}
  routes:
    - {topics: ["alarm-*", orders], upstream: core}
    - {topics: ["*"], upstream: jet}
