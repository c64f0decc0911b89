# A sidecar with TLS at its inputs, and with Kafka, MQTT and HTTP upstreams.
sidecar:
  deduplicate: true
  inputs:
    rocketmq: {tls: {cert: rocketmq.crt, key: rocketmq.key, required: true, client_ca: rocketmq-ca.crt}}
    http: {tls: {cert: http.crt, key: http.key, required: true, client_ca: http-ca.crt}}
    mqtt: {listen: "127.0.0.1:7050", tls: {cert: mqtt.crt, key: mqtt.key, required: true, client_ca: mqtt-ca.crt}}
    syslog: {tcp: "127.0.0.1:7051", tls: {cert: syslog.crt, key: syslog.key, required: true, client_ca: syslog-ca.crt}}
  upstreams:
    core: {kind: rocketmq, url: "wss://core.example"}
    lake: {kind: kafka, url: "kafka://127.0.0.1:7052", topic: "edge.{topic}", sasl: scram-sha-256, user: edge, password: secret}
    plainlake: {kind: kafka, url: "kafka://127.0.0.1:7053"}
    hub: {kind: mqtt, url: "mqtt://127.0.0.1:7054", topic: "edge/{topic}", qos: 2, client_id: shop, mqtt_version: 3.1.1}
    plainhub: {kind: mqtt, url: "mqtt://127.0.0.1:7055"}
    hook:
      kind: http
      url: http://127.0.0.1:7056/events
      format: lines
      content_encoding: true
      headers: [{name: X-Site, value: north}, {name: X-Line, value: two}]
    plainhook: {kind: http, url: "http://127.0.0.1:7057/events"}
  routes: [{topics: ["*"], upstream: core}]
