# The keys that cannot be combined with those of optional-keys.yaml.
log: {level: warn}
access:
  authentication: true
  authorization: true
  admin: {user: admin, password_file: admin.key}
  inner: {user: inner, password_file: inner.key}
sidecar:
  inputs:
    rocketmq: {users: [{user: d}]}
    http: {users: [{user: e}]}
    mqtt: {listen: "127.0.0.1:1883", users: [{user: f}]}
  routes: [{topics: [orders], upstream: by_file}]
  upstreams:
    core: {kind: rocketmq, namesrv: ["127.0.0.1:9876"], access_key: edge, secret_key_file: edge.key}
    by_file: {kind: nats, url: "nats://127.0.0.1:4222", stream: A, credentials: edge.creds}
    by_secret: {kind: nats, url: "nats://127.0.0.1:4222", stream: B, token: secret}
