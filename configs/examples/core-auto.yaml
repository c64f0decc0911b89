# A core of three hosts with automatic fail-over; any one may fail. Each runs a name server, a broker
# and a controller. Use this file on all three. See docs/replicate.md.
cluster:
  members: [a=10.0.0.21, b=10.0.0.22, c=10.0.0.23]

# The same file on all hosts: openssl rand -hex 32 > peer.key
access: {peer_secret_file: /etc/sluice/peer.key}

data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 0.0.0.0:9882}
