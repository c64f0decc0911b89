# An edge host that forwards to NATS JetStream. A topic such as flights goes to the subject
# EDGE.flights of the stream EDGE. The header Sluice-Unique-Key has each message's unique key.
roles: [sidecar]
data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 127.0.0.1:9880}

sidecar:
  store: {segment: 64MiB, max_bytes: 10GiB}
  inputs:
    rocketmq: {listen: 127.0.0.1:9800}
    http: {listen: 127.0.0.1:9801}
  upstreams:
    jet:
      url: nats://127.0.0.1:4222
      stream: EDGE
      create_stream: true # if it is missing, with the subjects EDGE.*
