# The image's default: a sidecar that forwards every topic to the RocketMQ cluster in NAMESRV_ADDR.
# Mount your own file here, or override keys with SLUICE_ variables. See docs/install.md.
roles: [sidecar]
data: /var/lib/sluice

admin:
  listen: 0.0.0.0:9880

sidecar:
  # Clients outside the container count as other hosts. An input serves them once it has users, or anonymous: true.
  inputs:
    rocketmq:
      listen: 0.0.0.0:9800
      # RocketMQ clients reconnect to this address. Container runtimes set HOSTNAME and resolve it.
      advertise: "${HOSTNAME:-127.0.0.1}:9800"
    http:
      listen: 0.0.0.0:9801
  upstreams:
    core:
      namesrv: "${NAMESRV_ADDR:-127.0.0.1:9876}"
