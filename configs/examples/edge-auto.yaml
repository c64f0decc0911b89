# A pair of sidecars with automatic fail-over; any one host may fail, also while the WAN is down.
# Use this file on all three hosts. Give producers both members' addresses. See docs/replicate.md.
cluster:
  members: [a=192.168.1.21, b=192.168.1.22]
  # It stores no messages, so a small device on the same LAN is enough.
  witness: witness=192.168.1.23

# The same two files on all hosts, each from: openssl rand -hex 32
access:
  peer_secret_file: /etc/sluice/peer.key
  # The inputs listen on the LAN, so producers need a login. Add theirs with `sluice user create`.
  authentication: true
  admin: {user: admin, password_file: /etc/sluice/admin.secret}

data: /var/lib/sluice

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 127.0.0.1:9880}

sidecar:
  upstreams:
    core: {namesrv: [namesrv-1.example.com:9876, namesrv-2.example.com:9876]}
