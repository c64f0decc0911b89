# The master of a broker pair; broker-slave.yaml is the other node. See docs/reference/replication.md#manual-fail-over.
roles: [broker]
data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 0.0.0.0:9882}

# Get these files from `sluice init`, and copy them to every server. See docs/secure.md.
gateway: {authority: /etc/sluice/authority.pem}
access:
  authentication: true
  authorization: true
  admin: {user: admin, password_file: /etc/sluice/admin.secret}
  peer_secret_file: /etc/sluice/peer.key    # openssl rand -hex 32

broker:
  listen: 0.0.0.0:10911
  tls: {required: true}
  advertise: 10.0.0.21:10911
  name: broker-a
  namesrv: [10.0.0.11:9876, 10.0.0.12:9876]
  replication:
    role: master
    # A master registers as broker 0. It uses this ID if it becomes a slave.
    id: 1
    listen: 0.0.0.0:10912
    # Every acknowledged message is on both disks, and sends are rejected while the slave is down.
    # With 1, the master continues alone.
    min_in_sync: 2
