# The master of a pair of edge hosts; edge-slave.yaml is the other node. Replication needs only the
# LAN. Give producers both addresses, or a virtual IP. See docs/reference/replication.md#manual-fail-over.
roles: [sidecar]
data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 127.0.0.1:9880}

# The same two files on both hosts, each from: openssl rand -hex 32
access:
  peer_secret_file: /etc/sluice/peer.key
  # The inputs listen on the LAN, so producers need a login. Add theirs with `sluice user create`.
  authentication: true
  admin: {user: admin, password_file: /etc/sluice/admin.secret}

sidecar:
  # Keep the edge ID, the store, the upstreams and the routes the same on both hosts.
  edge_id: plant-7
  inputs:
    rocketmq: {listen: 192.168.1.21:9800}
    http: {listen: 192.168.1.21:9801}
  upstreams:
    core: {namesrv: [namesrv-1.example.com:9876, namesrv-2.example.com:9876]}
  replication:
    role: master
    id: 1
    listen: 192.168.1.21:9802
    # The other node, which this one follows if it becomes a slave.
    master: 192.168.1.22:9802
    # Every acknowledged message is on both disks, and sends are rejected while the slave is down.
    min_in_sync: 2
