# Set your upstream's address below, then run: systemctl enable --now sluice.socket sluice.service
# /usr/share/doc/sluice/docs/reference/configuration.md describes every key.
roles: [sidecar]
data: /var/lib/sluice

sidecar:
  store: {max_bytes: 10GiB}
  # If you change one of these four addresses, change it in sluice.socket too.
  inputs:
    rocketmq: {listen: 127.0.0.1:9800, unix: {path: /run/sluice/rocketmq.sock}}
    http: {listen: 127.0.0.1:9801, unix: {path: /run/sluice/http.sock}}
  upstreams:
    core:
      namesrv: [127.0.0.1:9876]
      # user: edge
      # password: "${credential:sluice.upstream}"
