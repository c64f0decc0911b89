# A connector that takes all topics of a core to Kafka, exactly once; any one host may fail.
# Run this file on all three hosts, beside the core. See docs/reference/fleet.md.
cluster:
  members: [a=10.0.0.21:9810, b=10.0.0.22:9810, c=10.0.0.23:9810] # uses the ports 9812 and 9813
access: {peer_secret_file: /etc/sluice/peer.key}
data: /var/lib/sluice-connector
admin: {listen: 127.0.0.1:9884} # metrics, probes and the console

sidecar:
  edge_id: connector
  inputs: {rocketmq: {listen: ""}, http: {listen: ""}}
  upstreams:
    core:
      namesrv: [10.0.0.21:9876, 10.0.0.22:9876, 10.0.0.23:9876]
      user: connector
      password_file: /etc/sluice/connector.secret
    out: {url: "kafka://10.0.0.31:9092"}
    # out: {url: "nats://10.0.0.31:4222", stream: FLEET, create_stream: true}
  downlinks:
    fleet: {upstream: core, from: "*", group: connector}
  routes:
    - {topics: ["*"], upstream: out}
