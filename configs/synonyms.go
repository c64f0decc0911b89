package configs

// A term gives the meaning of words that people know from the manual, or from other brokers and shippers.
// Case, - and _ do not count in a word.
type term struct {
	places  string // where the words have this meaning, separated by spaces; * stands for one name
	words   string // separated by spaces
	meaning string
}

// Places that several terms share.
const (
	topLevel     = "top"
	topOrSidecar = topLevel + " sidecar"
	inUpstream   = "sidecar.upstreams.*"
	inStore      = "broker.store sidecar.store"
	inLogin      = inUpstream + " access.admin access.inner sidecar.inputs.*.users"
	inServerTLS  = "*.tls sidecar.inputs.*.tls"
	inClientTLS  = inUpstream + ".tls"
	inPortInput  = "sidecar.inputs.rocketmq sidecar.inputs.http sidecar.inputs.mqtt"
	inTLSServer  = inPortInput + " namesrv broker controller admin gateway"
	inTailFiles  = "sidecar.inputs.tail.files"
	inDownlink   = "sidecar.downlinks.*"
)

// keySynonyms have a key as their meaning: one below the place, or a full key after a slash.
var keySynonyms = []term{
	{topLevel, "edge agent", "sidecar"},
	{topLevel, "name_server name_servers", "namesrv"},
	{topLevel, "logging logger", "log"},
	{topLevel + " log", "log_level verbosity debug", "/log.level"},
	{topOrSidecar + " broker", "mode role roles", "/roles"},
	{topOrSidecar + " broker", "data data_dir data_path data_directory store_dir storage.path persistence_location", "/data"},
	{topLevel, "auth security acl", "access"},
	{topLevel + " access", "auth authentication allow_anonymous", "/access.authentication"},
	{topLevel, "authorization", "access.authorization"},
	{topOrSidecar, "metrics monitoring console dashboard ui", "/admin.listen"},
	{topOrSidecar, "input source sources receivers listener listeners door doors", "/sidecar.inputs"},
	{topOrSidecar, "upstream output outputs sink sinks exporters destination destinations targets", "/sidecar.upstreams"},
	{topOrSidecar, "bridge bridges connection remotes leafnodes", "/sidecar.upstreams"},
	{topOrSidecar, "route routing pipelines forwarders filters transforms processors lane lanes", "/sidecar.routes"},
	{topOrSidecar, "downlink subscriptions", "/sidecar.downlinks"},
	{topOrSidecar, "spool buffer", "/sidecar.store"},
	{topOrSidecar, "dlq dead_letter_queue", "/sidecar.dead_letters"},
	{"sidecar", "id name edge site node_id", "edge_id"},
	{"sidecar", "namesrv", "upstreams.<name>.namesrv"},
	{"sidecar", "url", "upstreams.<name>.url"},
	{"sidecar", "token", "upstreams.<name>.token"},
	{"broker", "upstream output outputs sink sinks destination destinations targets", "upstreams"},
	{"broker", "route routing lanes", "routes"},
	{"sidecar broker", "storage persistence", "store"},
	{"sidecar broker", "segment log.segment.bytes", "store.segment"},
	{"sidecar broker", "retention", "store.max_age"},
	{"sidecar broker", "fsync sync", "flush"},
	{"sidecar broker", "max_payload max_message_size message_size_limit message.max.bytes", "max_message"},
	{"sidecar broker", "queues partitions num.partitions", "default_queues"},
	{"broker " + inUpstream, "name_server name_servers namesrv_addr", "namesrv"},
	{"cluster", "peers nodes hosts servers routes", "members"},

	{inStore, "path directory", "dir"},
	{inStore + " sidecar.streams", "size max_size limit total_limit_size retention.bytes", "max_bytes"},
	{inStore, "retention ttl retention.ms", "max_age"},
	{"sidecar.streams", "max_msgs max_events max_queued_messages", "max_messages"},
	{"sidecar.streams", "discard overflow on_full overflow_action", "when_full"},
	{"sidecar.streams sidecar.routes", "match pattern subjects from", "topics"},
	{"sidecar.routes", "to output outputs sink destination target exporters", "upstream"},
	{"sidecar.routes", "where condition when", "filter"},
	{"sidecar.routes", "fallback backup", "failover"},
	{inDownlink, "topic topics subject filter", "from"},
	{inDownlink, "prefix local_prefix", "add_prefix"},
	{inDownlink, "remote_prefix strip_prefix", "remove_prefix"},
	{inDownlink, "local_topic target destination", "to"},
	{inDownlink, "durable group_id consumer_group", "group"},

	{inTLSServer + " grpc http", "port host address addr bind bind_address listener listen_address endpoint", "listen"},
	{inTLSServer + " " + inUpstream, "ssl", "tls"},
	{inTLSServer + " " + inUpstream, "cert cert_file", "tls.cert"},
	{inTLSServer + " " + inUpstream, "key_file", "tls.key"},
	{inPortInput, "username password password_file auth allow_anonymous", "users"},
	{"sidecar.inputs", "file files filelog log logs", "tail"},
	{"sidecar.inputs", "rest webhook prometheus remote_write otlp opentelemetry influxdb", "http"},
	{"sidecar.inputs.mqtt", "topic topics mapping mappings", "topic_map"},
	{"sidecar.inputs.mqtt", "max_packet_size message_size_limit", "max_packet"},
	{"sidecar.inputs.tail", "path paths include", "files"},
	{inTailFiles, "include file files glob", "paths"},
	{inTailFiles, "tag", "topic"},
	{inTailFiles, "read_from read_from_head start_at from_beginning", "from"},
	{inTailFiles, "parser", "format"},
	{inTailFiles, "multiline", "multiline_start"},

	{inUpstream, "type protocol driver", "kind"},
	{inUpstream, "uri address addresses addr host hosts port server servers endpoint endpoints", "url"},
	{inUpstream, "broker brokers bootstrap_servers bootstrap.servers", "url"},
	{inUpstream, "topics match inputs", "/sidecar.routes"},
	{inUpstream, "bearer_token auth_token join_token", "token"},
	{inUpstream, "creds creds_file credentials_file nkey", "credentials"},
	{inUpstream, "mechanism sasl_mechanism sasl.mechanism", "sasl"},
	{inUpstream, "remote_clientid client.id", "client_id"},
	{inUpstream, "prefix topic_prefix remote_prefix", "add_prefix"},
	{inUpstream, "local_prefix strip_prefix", "remove_prefix"},
	{inUpstream, "notifications notification_topic will will_topic", "status_topic"},
	{inUpstream, "protocol_version bridge_protocol_version", "mqtt_version"},
	{inUpstream, "ca ca_file ca_cert bridge_cafile", "tls.ca"},
	{inUpstream, "batch_size", "batch"},
	{inUpstream, "linger_ms linger.ms flush flush_interval", "linger"},
	{inUpstream, "rate_limit bandwidth", "rate"},
	{inLogin, "username login remote_username http_user sasl_username sasl.username", "user"},
	{inLogin, "pass passwd pwd secret remote_password http_passwd sasl_password sasl.password", "password"},
	{inServerTLS + " " + inClientTLS, "certificate cert_file crt crt_file", "cert"},
	{inServerTLS + " " + inClientTLS, "key_file private_key", "key"},
	{inServerTLS, "ca ca_file ca_cert", "client_ca"},
	{inClientTLS, "ca_file ca_cert root_ca", "ca"},
}

// keyAdvice is for words that no single key stands for.
var keyAdvice = []term{
	{topLevel, "core", "a core has roles: [namesrv, broker], and an edge names its core in sidecar.upstreams"},
	{topLevel, "mqtt", "with the role sidecar, sidecar.inputs.mqtt accepts MQTT clients, and sidecar.upstreams forwards to an MQTT server"},
	{topOrSidecar, "kafka nats jetstream", "name the server to forward to in sidecar.upstreams"},
	{topLevel + " access", "users accounts", "add users with 'sluice user create', or list those of one input in its users"},
	{inPortInput + " admin gateway grpc http", "enable enabled", "an address in listen enables it"},
	{inServerTLS, "enable enabled", "cert and key enable it"},
	{"sidecar.inputs.syslog", "listen port address mode", "give an address in udp or tcp, or a path in unix"},
	{inUpstream, "auth basic_auth", "write user and password, or token, directly in the upstream"},
	{inUpstream, "token_file bearer_token_file", "write token: ${file:PATH}"},
	{inUpstream, "retry retries max_retries retry_limit", "Sluice retries without limit, and backoff sets the pauses"},
	{inUpstream + " " + inClientTLS, "insecure insecure_skip_verify skip_verify verify", "Sluice always verifies the server; name its authority in tls.ca"},
}

// valueSynonyms have the last name of a key as their place, and its value as their meaning.
var valueSynonyms = []term{
	{"roles", "edge agent forwarder bridge leaf", "sidecar"},
	{"roles", "core hub server", "namesrv and broker"},
	{"roles", "name_server", "namesrv"},
	{"kind", "sluice core", "rocketmq"},
	{"kind", "jetstream", "nats"},
	{"kind", "redpanda", "kafka"},
	{"kind", "postgresql pg pgsql", "postgres"},
	{"kind", "mosquitto emqx", "mqtt"},
	{"kind", "webhook prometheus otlp influxdb loki elasticsearch opensearch", "http"},
	{"role", "primary leader", "master"},
	{"role", "replica follower secondary standby", "slave"},
	{"from", "earliest oldest first start head", "beginning"},
	{"from", "latest newest last tail", "end"},
	{"when_full", "old drop_old", "drop-oldest"},
	{"level", "trace verbose", "debug"},
	{"flush", "always fsync", "sync"},
}

// shapeExamples show the sections and lists that other programs write in another shape.
var shapeExamples = []struct{ key, example string }{
	{upstreamsKey, "upstreams: {NAME: {url: URL}}"},
	{inUpstream, "upstreams: {NAME: {url: URL}}"},
	{"log", "log: {level: debug}"},
	{inUpstream + ".headers", "[{name: NAME, value: VALUE}]"},
	{inClientTLS, "tls: {enabled: true}"},
	{inputsKey, "inputs: {mqtt: {listen: 127.0.0.1:1883}}"},
	{inputsKey + ".mqtt", "mqtt: {listen: 127.0.0.1:1883}"},
	{inputsKey + ".http", "http: {listen: 127.0.0.1:9801}"},
	{inputsKey + ".tail", "tail: {files: [{paths: [PATH], topic: TOPIC}]}"},
	{"sidecar.downlinks", "downlinks: {NAME: {upstream: UPSTREAM, from: TOPIC}}"},
}
