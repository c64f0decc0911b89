# An edge that its core manages.
sidecar:
  remote: manage
  compress_backlog: false
  upstreams:
    core:
      kind: rocketmq
      url: "wss://core.example"
      linger: 2s
      profiles: [{name: lte, linger: 5s}, {name: wifi}]
    lake: {kind: kafka, url: "kafka://127.0.0.1:7060", transactions: false, sasl: oauthbearer, token: secret, client_id: shop}
    hook: {kind: http, url: "http://127.0.0.1:7061/events", format: raw}
  routes: [{topics: ["*"], upstream: core}]
  downlinks:
    prices: {upstream: core, from: "prices-*", tags: "all || {edge}", group: "prices-{edge}"}
