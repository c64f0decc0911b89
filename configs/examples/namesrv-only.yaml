# A name server. Its routes are in memory only. Run two or more, and list them all in each broker
# and client; they do not talk to each other.
roles: [namesrv]

# Metrics, probes and the console. See docs/operate.md.
admin: {listen: 0.0.0.0:9881}

namesrv:
  listen: 0.0.0.0:9876
  tls: {required: true}

# Get these files from `sluice init`, and copy them to every server. See docs/secure.md.
gateway: {authority: /etc/sluice/authority.pem}
access:
  authentication: true
  authorization: true
  admin: {user: admin, password_file: /etc/sluice/admin.secret}
