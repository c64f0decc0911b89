# An edge host that forwards to an existing RocketMQ cluster. Local producers use 127.0.0.1:9800
# as their name server. The spool keeps up to 10 GiB while the link is down.
roles: [sidecar]
data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 127.0.0.1:9880}

sidecar:
  flush: sync
  # max_age never deletes a message that has not been forwarded.
  store: {segment: 64MiB, max_bytes: 10GiB, max_age: 24h}
  inputs:
    rocketmq: {listen: 127.0.0.1:9800}
    http: {listen: 127.0.0.1:9801}
  upstreams:
    core:
      namesrv: [namesrv-1.example.com:9876, namesrv-2.example.com:9876]
      timeout: 5s
      backoff: {min: 200ms, max: 1m}
  # Commands from the cluster, for all edges or for this one. {edge} is the edge's id.
  # downlinks:
  #   commands: {upstream: core, from: commands, tags: "all || {edge}"}
