# A broker of a core cluster. It listens on every interface and registers with two name servers.
roles: [broker]
data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 0.0.0.0:9882}

broker:
  listen: 0.0.0.0:10911
  tls: {required: true}
  advertise: 10.0.0.21:10911
  cluster: DefaultCluster
  name: broker-a
  id: 0
  namesrv: [10.0.0.11:9876, 10.0.0.12:9876]
  flush: async
  flush_interval: 500ms
  store: {segment: 1GiB, max_bytes: 200GiB, max_age: 72h}
  auto_create_topic: false

# Get these files from `sluice init`, and copy them to every server. See docs/secure.md.
gateway: {authority: /etc/sluice/authority.pem}
access:
  authentication: true
  authorization: true
  admin: {user: admin, password_file: /etc/sluice/admin.secret}
