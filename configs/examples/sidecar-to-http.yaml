# An edge host that forwards to an HTTP server: here to another sidecar's HTTP input, which stores each message once.
# Any other server gets one POST for each message, with an Idempotency-Key.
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
    hub:
      url: "http://127.0.0.1:19801/v1/topics/{topic}/messages"
      content_encoding: true # gzip
      # For a database:
      # url: "https://metrics.example.com/api/v1/import"
      # format: raw # batches the bodies as they are, one to a line
      # For a service of your own:
      # url: "https://example.com/events/{topic}"
      # format: lines # wraps each body in a JSON object with its properties
      # headers: [{name: X-Api-Key, value: "${file:/etc/sluice/api-key}"}]
