# An edge host in front of NATS JetStream. The topic flights goes to the subject EDGE.flights
# of the stream EDGE; the message's unique key goes along as Sluice-Unique-Key.
roles: [sidecar]
data: /var/lib/sluice

# Metrics, probes and the console. See docs/MONITORING.md.
admin: {listen: 127.0.0.1:9880}

sidecar:
  store: {segment: 64MiB, max_bytes: 10GiB}
  doors:
    rocketmq: {listen: 127.0.0.1:9800}
    http: {listen: 127.0.0.1:9801}
  upstreams:
    jet:
      kind: nats
      url: nats://127.0.0.1:4222
      stream: EDGE
      create_stream: true   # with the subjects EDGE.*, when it does not exist yet
  lanes:
    - {topics: ["*"], upstream: jet}
