# The master of a broker pair; broker-slave.yaml is the other node. See docs/reference/replication.md#manual-fail-over.
roles: [broker]
data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 0.0.0.0:9882}

# The same file on both hosts: openssl rand -hex 32 > peer.key
access: {peer_secret_file: /etc/sluice/peer.key}

broker:
  listen: 0.0.0.0:10911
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
