# A core of three hosts with automatic fail-over; any one may fail. Each runs a name server, a broker
# and a controller. Use this file on all three. See docs/replicate.md.
cluster:
  members: [a=10.0.0.21, b=10.0.0.22, c=10.0.0.23]

# Get these files from `sluice init`, and copy them to every server. See docs/secure.md.
gateway: {authority: /etc/sluice/authority.pem}
access:
  authentication: true
  authorization: true
  admin: {user: admin, password_file: /etc/sluice/admin.secret}
  peer_secret_file: /etc/sluice/peer.key    # openssl rand -hex 32

# Other hosts must use TLS.
namesrv: {tls: {required: true}}
broker: {tls: {required: true}}

data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 0.0.0.0:9882}
