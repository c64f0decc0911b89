# The slave of a broker pair; broker-master.yaml is the other node. It gets the master's address
# from the name servers, and serves pulls and queries. See docs/reference/replication.md#manual-fail-over.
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
  advertise: 10.0.0.22:10911
  name: broker-a
  namesrv: [10.0.0.11:9876, 10.0.0.12:9876]
  replication:
    role: slave
    id: 2
    listen: 0.0.0.0:10912
    # Applies after a promotion. Lower it to 1 to accept sends while the other node is down.
    min_in_sync: 2
