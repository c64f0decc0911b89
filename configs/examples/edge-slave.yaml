# The slave of a pair of edge hosts; edge-master.yaml is the other node. It accepts and forwards
# nothing until it is promoted. See docs/reference/replication.md#manual-fail-over.
roles: [sidecar]
data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 127.0.0.1:9880}

access:
  peer_secret_file: /etc/sluice/peer.key
  # The inputs listen on the LAN, so producers need a login. Add theirs with `sluice user create`.
  authentication: true
  admin: {user: admin, password_file: /etc/sluice/admin.secret}

sidecar:
  edge_id: plant-7
  inputs:
    rocketmq: {listen: 192.168.1.22:9800}
    http: {listen: 192.168.1.22:9801}
  upstreams:
    core: {namesrv: [namesrv-1.example.com:9876, namesrv-2.example.com:9876]}
  replication:
    role: slave
    id: 2
    listen: 192.168.1.22:9802
    master: 192.168.1.21:9802
    # Applies after a promotion. Lower it to 1 to accept sends while the other node is down.
    min_in_sync: 2
