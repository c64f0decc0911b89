# A core that edges reach through one port. The name server and the broker stay on loopback.
# An edge needs only: upstreams: {core: {kind: rocketmq, url: wss://core.example.com}}
# and its user. See docs/reference/security.md#edges-with-passwords.
roles: [namesrv, broker]
data: /var/lib/sluice

gateway:
  listen: 0.0.0.0:443
  tls: {cert: /etc/sluice/core.pem, key: /etc/sluice/core.key}

# Without authentication, the gateway would serve only this host.
access:
  authentication: true
  authorization: true
  admin: {user: admin, password_file: /etc/sluice/admin.secret}

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 127.0.0.1:9880}
