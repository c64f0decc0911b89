# An edge host that forwards to Kafka. A topic such as flights goes to the Kafka topic edge.flights.
# A lost link repeats no message, and the status reports those that a crash may have repeated.
roles: [sidecar]
data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 127.0.0.1:9880}

sidecar:
  upstreams:
    core:
      url: kafka://127.0.0.1:9092 # list several brokers
      # tls: {enabled: true}
      topic: "edge.{topic}"
      transactions: false # an open transaction would hold up consumers while the link is down
      # user: plant7
      # password_file: /etc/sluice/kafka-password
      # token: ${file:/run/sluice/kafka-token} # OAUTHBEARER, instead of a user
