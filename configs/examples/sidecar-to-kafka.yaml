# An edge host that forwards to Kafka. A topic such as flights goes to the Kafka topic edge.flights.
# Consumers with isolation.level=read_committed get each message once.
roles: [sidecar]
data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 127.0.0.1:9880}

sidecar:
  upstreams:
    core:
      kind: kafka
      url: kafka://127.0.0.1:9092 # tls://HOST:PORT for TLS; list several brokers
      topic: "edge.{topic}"
      # user: plant7
      # password: ${file:/etc/sluice/kafka-password}
  lanes:
    - {topics: ["*"], upstream: core}
