# The defaults of the first release. Files that omit a key rely on them.
roles: [namesrv, broker, sidecar]
data: ./sluice-data
log:
  level: info
  format: text
reload:
  watch: true
  window: 30s

access:
  authentication: false
  authorization: false
  unsigned_remote_operators: false
  admin: {user: "", password: "", password_file: ""}
  inner: {user: "", password: "", password_file: ""}

namesrv:
  listen: 127.0.0.1:9876
  broker_timeout: 2m
  tls: {cert: "", key: ""}

broker:
  listen: 127.0.0.1:10911
  advertise: ""
  cluster: DefaultCluster
  name: broker-a
  id: 0
  namesrv: [127.0.0.1:9876]
  flush: sync
  flush_interval: 500ms
  flush_window: 0s
  store: {dir: "", segment: 1GiB, max_bytes: 0, max_age: 72h, topic_max_age: [], min_free: 0, max_used: 0, record_crc: true, index: true}
  max_message: 4MiB
  auto_create_topic: true
  default_queues: 8
  vip_channel: true
  slave_reads: false
  delay_levels: 1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h
  max_delay: 87600h
  recall: true
  property_filter: true
  light_queues: false
  trace_topic: false
  store_replies: true
  transactions: {timeout: 6s, check_interval: 30s, max_checks: 15}
  tls: {cert: "", key: ""}

sidecar:
  edge_id: ""
  flush: sync
  flush_interval: 500ms
  flush_window: 0s
  store: {dir: "", segment: 64MiB, max_bytes: 10GiB, max_age: 72h, topic_max_age: [], min_free: 0, max_used: 0, record_crc: true, index: true}
  max_message: 4MiB
  default_queues: 4
  inputs:
    rocketmq:
      listen: 127.0.0.1:9800
      advertise: ""
      tls: {cert: "", key: ""}
      unix: {path: "", mode: group, users: [], groups: []}
      limits: {messages: 0, bytes: 0, client_messages: 0, client_bytes: 0}
      users: []
    http:
      listen: 127.0.0.1:9801
      max_body: 16MiB
      tls: {cert: "", key: ""}
      unix: {path: "", mode: group, users: [], groups: []}
      limits: {messages: 0, bytes: 0, client_messages: 0, client_bytes: 0}
      users: []
    mqtt:
      listen: ""
      tls: {cert: "", key: ""}
      topic_map: [{filter: "#", topic: mqtt}]
      feeds: []
      max_packet: 1MiB
      max_connections: 1024
      max_retained: 0 # was 8MiB; see CHANGELOG.md
      max_queued: 32MiB
      session_expiry: 0s # was 72h; see CHANGELOG.md
      limits: {messages: 0, bytes: 0, client_messages: 0, client_bytes: 0}
      users: []
    syslog:
      udp: ""
      tcp: ""
      unix: ""
      tls: {cert: "", key: ""}
      topic: syslog
      max_message: 64KiB
      max_connections: 256
      buffer_bytes: 8MiB
      buffer_messages: 32768
      limits: {messages: 0, bytes: 0, client_messages: 0, client_bytes: 0}
    tail:
      files: []
      max_line: 64KiB
      max_files: 1024
      poll: 10s
      limits: {messages: 0, bytes: 0, client_messages: 0, client_bytes: 0}
  streams: []
  removed_streams: {drain: [], transfer: [], discard: []}
  dead_letters: {max_bytes: 64MiB, max_messages: 10000, forward_topic: ""}
  downlinks: {}
  upstreams:
    core: {kind: rocketmq, namesrv: [127.0.0.1:9876]}
  routes:
    - {topics: ["*"], upstream: core}
