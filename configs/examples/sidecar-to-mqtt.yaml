# An edge host that forwards to an MQTT server. Messages of local MQTT clients keep their MQTT
# topic; others are published under the name of their local topic.
roles: [sidecar]
data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 127.0.0.1:9880}

sidecar:
  store: {segment: 64MiB, max_bytes: 10GiB}
  inputs:
    http: {listen: 127.0.0.1:9801}
    mqtt: {listen: 127.0.0.1:1884}
  upstreams:
    cloud:
      url: mqtt://127.0.0.1:1883 # or mqtts://; ws:// and wss:// also need kind: mqtt
      # topic: sites/{edge}/{topic}
