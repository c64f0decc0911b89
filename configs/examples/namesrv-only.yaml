# A name server. It keeps nothing on disk; run two or more that know nothing of each other.
roles: [namesrv]

# Metrics, probes and the console. See docs/MONITORING.md.
admin: {listen: 0.0.0.0:9881}

namesrv:
  listen: 0.0.0.0:9876

# To know your users, here and on every other server (see docs/ACCESS.md):
# access: {authentication: true, authorization: true, admin: {user: admin, password_file: /etc/sluice/admin.key}}
