# All three roles in one process on loopback: the defaults written out, plus the admin listener.
# Use it for development, or for a site without a remote upstream.
roles: [namesrv, broker, sidecar]
data: ./sluice-data

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 127.0.0.1:9880}

namesrv:
  listen: 127.0.0.1:9876

broker:
  listen: 127.0.0.1:10911
  cluster: DefaultCluster
  name: broker-a
  namesrv: [127.0.0.1:9876]
  flush: sync
  store: {segment: 1GiB, max_age: 72h}

sidecar:
  flush: sync
  store: {segment: 64MiB, max_bytes: 10GiB}
  inputs:
    rocketmq: {listen: 127.0.0.1:9800}
    http: {listen: 127.0.0.1:9801}
  upstreams:
    core: {namesrv: [127.0.0.1:9876]}
  routes:
    - {topics: ["*"], upstream: core}
