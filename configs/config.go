package configs

import "github.com/sluicemq/sluice/upstream/lanerule"

// A Config is one whole, checked configuration. It is immutable once loaded: a reload makes a
// new one.
type Config struct {
	// Roles that this process runs.
	Roles []string `koanf:"roles" default:"namesrv,broker,sidecar" oneof:"namesrv,broker,sidecar,controller"`
	// Data directory. Each role has a subdirectory.
	Data string `koanf:"data" default:"./sluice-data" format:"path"`
	// The id that `sluice init` has also written into the data directory. The process starts on no other directory, except a
	// replica on an empty one. See docs/troubleshooting.md#the-data-disk-is-missing.
	DataID string `koanf:"data_id"`
	// A replicated group, declared in one file for all its hosts. See docs/replicate.md.
	Cluster Cluster `koanf:"cluster"`
	// Logs go to stderr.
	Log Log `koanf:"log"`
	// How a running process applies a new configuration. See docs/operate.md#reload.
	Reload Reload `koanf:"reload" reload:"live"`
	// Access control for all RocketMQ listeners and for messages sent over HTTP.
	Access Access `koanf:"access" reload:"live"`
	// Metrics, probes, status and the console of all roles, over HTTP. See docs/operate.md#monitor.
	Admin Admin `koanf:"admin"`
	// One port through which sidecars reach the whole cluster. See docs/reference/security.md#edges-with-passwords.
	Gateway Gateway `koanf:"gateway"`
	// The port for RocketMQ 5's gRPC clients. See docs/grpc.md.
	GRPC GRPC `koanf:"grpc"`
	// The HTTP API of a core, for applications. See docs/inputs/http.md#set-up.
	HTTP HTTP `koanf:"http"`
	// The name server role.
	Namesrv Namesrv `koanf:"namesrv"`
	// The broker role.
	Broker Broker `koanf:"broker"`
	// The sidecar role, which stores local messages and forwards them.
	Sidecar Sidecar `koanf:"sidecar"`
	// The controller role, which elects the masters of groups with `replication.role: auto`. See docs/replicate.md.
	Controller Controller `koanf:"controller"`

	origins  map[string]Origin  // by full key, for example "broker.store.segment"
	files    map[string]keyFile // by full key
	own      *Config            // without the overlay; nil if there is none
	notes    []string
	mistakes Problems // also among the notes
	unread   []string // keys whose secrets are out of reach

	written    map[string]string // by full key; see expansion.written
	unexpanded bool              // see Unexpanded

	overlayBase string
	hiddenEdits Problems
	omissions   Problems

	tokenErrors map[string]error // by key, of the join tokens that are needed but cannot be used
}

// Notes returns warnings about a valid configuration, such as ignored broker.conf properties.
func (c *Config) Notes() []string { return c.notes }

// The roles a process can take, any number of them at once.
const (
	RoleNamesrv    = "namesrv"
	RoleBroker     = "broker"
	RoleSidecar    = "sidecar"
	RoleController = "controller"
)

// The values of the keys named flush.
const (
	FlushSync  = "sync"  // a message is flushed to the device before it is acknowledged
	FlushAsync = "async" // flushed in the background, every flush_interval
)

// The kinds of upstream.
const (
	KindRocketMQ = "rocketmq"
	KindNATS     = "nats"
	KindKafka    = "kafka"
	KindMQTT     = "mqtt"
	KindHTTP     = "http"
	KindPostgres = "postgres"
	KindFile     = "file"
)

// Log says what is logged, on stderr.
type Log struct {
	// Lowest level that is logged.
	Level string `koanf:"level" default:"info" oneof:"debug,info,warn|warning,error" reload:"live" overlay:"true"`
	// Format of log lines.
	Format string `koanf:"format" default:"text" oneof:"text,json"`
}

// Access says who may do what, at all listeners for RocketMQ clients together.
type Access struct {
	// Require a user's signature on every request.
	Authentication bool `koanf:"authentication" explicit:"write false to disable it" conf:"authenticationEnabled"`
	// Apply access rules to all users except super users.
	Authorization bool `koanf:"authorization" explicit:"write false to disable it" conf:"authorizationEnabled"`
	// Accept administrative requests from other hosts although `authentication` is off. Behind a local proxy or a forwarded
	// port every client appears local, so enable `authentication` there.
	UnsignedRemoteOperators bool `koanf:"unsigned_remote_operators"`
	// A super user that exists from the first start. Its password is applied whenever it changes.
	Admin Login `koanf:"admin" conf:"initAuthenticationUser,username,password"`
	// The user that signs the broker's requests to name servers. Defaults to `admin`.
	Inner Login `koanf:"inner" conf:"innerClientAuthenticationCredentials,accessKey,secretKey"`
	// File with the secret that authenticates and encrypts replication, the same on all replicas and controllers: one line of
	// at least 32 characters, and a second one during a rotation. Required beyond loopback.
	PeerSecretFile string `koanf:"peer_secret_file" format:"path" reload:"restart"`
}

// Admin is the HTTP listener for monitoring and the console.
type Admin struct {
	// Listen address, by convention with port 9880. Empty disables the listener.
	Listen string `koanf:"listen"`
	// Host names under which browsers may use a loopback port, besides `localhost` and IP addresses. `*.example.com`
	// matches subdomains, and `*` every name. If set, it also applies to a port on another address.
	AllowedHosts []string `koanf:"allowed_hosts"`
	// With a certificate, the port serves HTTPS only.
	TLS TLS `koanf:"tls"`
	// Also serve the status to other hosts although the listener has no login. Probes and metrics need no key.
	Anonymous bool `koanf:"anonymous" reload:"live"`
}

// A Login is a name with a password, which RocketMQ calls access key and secret key.
type Login struct {
	// User name (access key).
	User string `koanf:"user"`
	// Password (secret key).
	Password string `koanf:"password" secret:"true"`
	// File that holds the password, instead of `password`.
	PasswordFile string `koanf:"password_file" format:"path" file:"true"`
}

// TLS secures a listener. Without a certificate, the listener speaks plain text only.
type TLS struct {
	// PEM certificate chain, leaf first. New content applies from the next connection.
	Cert string `koanf:"cert" format:"path"`
	// PEM private key of `cert`.
	Key string `koanf:"key" format:"path"`
	// Reject plain text, also on a RocketMQ port. Without `cert`, a core's port uses `gateway.authority`, and still accepts plain text from its own host.
	Required bool `koanf:"required" default:"false"`
	// PEM file of authorities. Clients need a certificate from one of them. Implies `required`.
	ClientCA string `koanf:"client_ca" format:"path"`
}

// RejectsPlainText reports whether a RocketMQ port with these settings accepts TLS only. Other ports do with any certificate.
func (t TLS) RejectsPlainText() bool { return t.Cert != "" && (t.Required || t.ClientCA != "") }

// ClientTLS says how a connection to an upstream is secured.
type ClientTLS struct {
	// Connect with TLS. A `url` with `wss://`, `tls://` or `sslmode=verify-full` implies it.
	Enabled bool `koanf:"enabled"`
	// PEM file of trusted authorities. Defaults to the system's roots.
	CA string `koanf:"ca" format:"path" file:"true"`
	// PEM client certificate for mutual TLS. New content applies from the next connection.
	Cert string `koanf:"cert" format:"path"`
	// PEM private key of `cert`.
	Key string `koanf:"key" format:"path"`
}

// Store is one spool on disk.
type Store struct {
	// Store directory. Defaults to the role's name under `data`.
	Dir string `koanf:"dir" format:"path" conf:"storePathRootDir"`
	// Size of a commit log file: 64KiB to 1GiB, a multiple of 4096. An existing store keeps its file size, and fills less of each file if this is lower.
	Segment Size `koanf:"segment" conf:"mappedFileSizeCommitLog|mapedFileSizeCommitLog,B"`
	// Size limit of the commit log. Segments get at most a quarter of it, which must hold `max_message`. 0 means no limit.
	MaxBytes Size `koanf:"max_bytes"`
	// How long messages stay after their last route or consumer group has passed them. 0 disables deletion by age.
	MaxAge Duration `koanf:"max_age" default:"72h" conf:"fileReservedTime,h"`
	// Disk space to keep free, if more than the built-in reserve of about 1 %. Below it the oldest messages that have been read are deleted, then sends are rejected.
	MinFree Size `koanf:"min_free"`
	// Disk usage in percent above which the oldest messages that have been read are deleted. A core also counts only that much when it makes edges wait. 0 means no limit.
	MaxUsed int64 `koanf:"max_used" conf:"diskMaxUsedSpaceRatio"`
	// Only for a broker: let the limits of age and space delete messages that have not been read, as Apache's broker does. `max_age` then counts from their arrival. A broker.conf implies it.
	DeleteUnread bool `koanf:"delete_unread"`
	// Age limits for individual topics, which also end unread messages. The first matching entry applies.
	TopicMaxAge []TopicAge `koanf:"topic_max_age"`
	// Checksum whole records, not only their bodies. Costs 20 bytes per message.
	RecordCRC bool `koanf:"record_crc" default:"true" conf:"enabledAppendPropCRC"`
	// Keep an index for finding messages by key.
	Index bool `koanf:"index" default:"true" conf:"messageIndexEnable"`
}

// A TopicAge limits the age of the messages of the topics that match one of its patterns.
type TopicAge struct {
	// Topic names, in which `*` matches any characters.
	Topics []string `koanf:"topics"`
	// Age beyond which these messages are no longer read. Required.
	MaxAge Duration `koanf:"max_age"`
}

// Namesrv is the name server role.
type Namesrv struct {
	// Listen address.
	Listen string `koanf:"listen" default:"127.0.0.1:9876"`
	// Time after which a silent broker is removed from the routes.
	BrokerTimeout Duration `koanf:"broker_timeout" default:"2m"`
	// Unless TLS is required, plain connections share the port.
	TLS TLS `koanf:"tls"`
	// Serve other hosts although the listener has no login. See docs/secure.md#other-hosts.
	Anonymous bool `koanf:"anonymous" reload:"live"`
}

// Broker is the broker role.
type Broker struct {
	// Listen address. A broker.conf builds it from `bindAddress` and `listenPort`.
	Listen string `koanf:"listen" default:"127.0.0.1:10911"`
	// Address given to clients, with a host name or an IP address. A name without a dot is resolved first, unless the certificate lists it. Defaults to `listen`. A broker.conf builds it from `brokerIP1` and `listenPort`.
	Advertise string `koanf:"advertise"`
	// Cluster name.
	Cluster string `koanf:"cluster" default:"DefaultCluster" conf:"brokerClusterName"`
	// Broker name.
	Name string `koanf:"name" default:"broker-a" conf:"brokerName"`
	// Broker ID. 0 is the master of its name.
	ID int64 `koanf:"id" conf:"brokerId"`
	// Name servers to register with. In a process with the role `namesrv`, the default is its own.
	Namesrv []string `koanf:"namesrv" default:"127.0.0.1:9876" conf:"namesrvAddr"`
	// Whether messages are flushed before they are acknowledged (group commit) or in the background.
	Flush string `koanf:"flush" default:"sync" oneof:"sync|SYNC_FLUSH,async|ASYNC_FLUSH" conf:"flushDiskType"`
	// Time between flushes with `flush: async`.
	FlushInterval Duration `koanf:"flush_interval" default:"500ms" range:"1ms,1m" conf:"flushIntervalCommitLog,ms"`
	// Time that a flush waits for more messages with `flush: sync`. Each acknowledgement of a flushed message waits for it, so it saves flushes only if messages arrive meanwhile.
	FlushWindow Duration `koanf:"flush_window" range:"0s,10s"`
	// The broker's message store.
	Store Store `koanf:"store" default:"{segment: 1GiB}"`
	// Largest message body.
	MaxMessage Size `koanf:"max_message" default:"4MiB" conf:"maxMessageSize,B"`
	// Create a topic when its first message arrives.
	AutoCreateTopic bool `koanf:"auto_create_topic" default:"true" conf:"autoCreateTopicEnable"`
	// Delay of each level, starting with level 1.
	DelayLevels string `koanf:"delay_levels" default:"1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h" join:" " conf:"messageDelayLevel"`
	// How far ahead a message's delivery time may be.
	MaxDelay Duration `koanf:"max_delay" default:"87600h" conf:"timerMaxDelaySec,s"`
	// Let producers recall delayed messages.
	Recall bool `koanf:"recall" default:"true" conf:"recallMessageEnable"`
	// Store a message once if any producer sends it again with the same ID, topic and body. See
	// docs/guarantees.md#repeated-sends.
	Deduplicate bool `koanf:"deduplicate"`
	// Largest queue count of an automatically created topic.
	DefaultQueues int64 `koanf:"default_queues" default:"8" conf:"defaultTopicQueueNums"`
	// Also listen two ports below `listen`, as Apache's broker does. The dashboard and Java clients before 4.5 connect
	// there.
	VIPChannel bool `koanf:"vip_channel" default:"true"`
	// Direct consumer groups to the broker IDs in their settings, with a separate ID for messages that are no longer
	// in memory.
	SlaveReads bool `koanf:"slave_reads" conf:"slaveReadEnable"`
	// Create the client trace topic `RMQ_SYS_TRACE_TOPIC` at startup.
	TraceTopic bool `koanf:"trace_topic" conf:"traceTopicEnable"`
	// Let consumers filter with SQL92 expressions over properties.
	PropertyFilter bool `koanf:"property_filter" default:"true" conf:"enablePropertyFilter"`
	// Let a message, stored once, also appear in light queues (`%LMQ%…`). There can be 20,000 of them.
	LightQueues bool `koanf:"light_queues" conf:"enableMultiDispatch"`
	// Store reply messages so that they can be looked up.
	StoreReplies bool `koanf:"store_replies" default:"true" conf:"storeReplyMessageEnable"`
	// Unless TLS is required, plain connections share the port.
	TLS TLS `koanf:"tls"`
	// Serve other hosts although the listener has no login. See docs/secure.md#other-hosts.
	Anonymous bool `koanf:"anonymous" reload:"live"`

	// Status checks for transactions that producers leave open.
	Transactions Transactions `koanf:"transactions"`
	// Destinations for the broker's own routes, with the keys of `sidecar.upstreams`. See docs/applications.md.
	Upstreams map[string]Upstream `koanf:"upstreams" reload:"reconnect"`
	// Routes by which the master sends topics to upstreams, with the keys of `sidecar.routes`. By default, all topics go to the
	// sole upstream.
	Routes []Lane `koanf:"routes" reload:"live" explicit:"write out which topics go to which upstream, or remove the upstreams too"`
	// Messages that an upstream of the broker rejects permanently, with the keys of `sidecar.dead_letters`.
	DeadLetters DeadLetters `koanf:"dead_letters" reload:"live"`
	// Copies of the store on other brokers. See docs/replicate.md.
	Replication Replication `koanf:"replication" default:"{listen: '127.0.0.1:10912'}"`
}

// Transactions say when and how often producers are asked about messages that they have left
// open.
type Transactions struct {
	// Age of a message at its first check.
	Timeout Duration `koanf:"timeout" default:"6s" conf:"transactionTimeOut,ms"`
	// Time between checks.
	CheckInterval Duration `koanf:"check_interval" default:"30s" conf:"transactionCheckInterval,ms"`
	// Checks after which the message moves to `TRANS_CHECK_MAX_TIME_TOPIC`.
	MaxChecks int64 `koanf:"max_checks" default:"15" range:"1,127" conf:"transactionCheckMax"`
}

// Sidecar is the role that takes local traffic into a spool and forwards it.
type Sidecar struct {
	// This sidecar's ID in forwarded messages: 1 to 64 letters, digits, `-`, `_` and `.`. Defaults to the host name with a
	// random suffix, chosen once. See docs/guarantees.md.
	EdgeID string `koanf:"edge_id"`
	// What the core that has enrolled this edge may do. `read` shows it the status, the log, the configuration and dead letters.
	// `manage` also lets it replay or drop messages, and lay a configuration over this one. See docs/manage.md.
	Remote string `koanf:"remote" default:"off" oneof:"off|false,read,manage" reload:"live"`
	// Whether messages are flushed before they are acknowledged (group commit) or in the background.
	Flush string `koanf:"flush" default:"sync" oneof:"sync|SYNC_FLUSH,async|ASYNC_FLUSH"`
	// Time between flushes with `flush: async`.
	FlushInterval Duration `koanf:"flush_interval" default:"500ms" range:"1ms,1m"`
	// Time that a flush waits for more messages with `flush: sync`. Each acknowledgement of a flushed message waits for it, so it saves flushes only if messages arrive meanwhile. See docs/forward.md#reduce-flash-wear.
	FlushWindow Duration `koanf:"flush_window" range:"0s,10s"`
	// Time for which a stop keeps forwarding while messages are undelivered. 0 stops at once; the backlog stays in the spool.
	// See docs/install.md#draining-at-a-stop.
	DrainOnStop Duration `koanf:"drain_on_stop" range:"0s,24h"`
	// The spool. These limits do not delete messages that still await forwarding: when those fill the spool, sends are
	// rejected, unless a stream's policy drops them.
	Store Store `koanf:"store" default:"{segment: 64MiB, max_bytes: 10GiB}"`
	// Compress the backlog when the store gets full.
	CompressBacklog bool `koanf:"compress_backlog" default:"true"`
	// Largest message body.
	MaxMessage Size `koanf:"max_message" default:"4MiB"`
	// Store a message once if any producer sends it again with the same ID, topic and body. See
	// docs/guarantees.md#repeated-sends.
	Deduplicate bool `koanf:"deduplicate"`
	// Queue count of a local topic that the upstream does not know. That of an MQTT bridge gets one.
	DefaultQueues int64 `koanf:"default_queues" default:"4"`
	// Delay of each level, starting with level 1. Use the levels of the upstream's brokers.
	DelayLevels string `koanf:"delay_levels" default:"1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h" join:" "`
	// Inputs for local producers. An input without an address is disabled.
	Doors Doors `koanf:"inputs"`
	// Forwarding destinations, under names that you choose. Forwarding cursors are stored under the name, so keep the name
	// when the address changes. See docs/forward.md and docs/guarantees.md.
	Upstreams map[string]Upstream `koanf:"upstreams" default:"{core: {kind: rocketmq, namesrv: [127.0.0.1:9876]}}" reload:"reconnect" explicit:"to use the default, write it out"`
	// Routes send topics to upstreams. A topic goes to every upstream that has a matching route. By default, all topics
	// go to the sole upstream, whatever its name, or else to `core`. See docs/forward.md.
	Lanes []Lane `koanf:"routes" default:"[{topics: ['*'], upstream: core}]" reload:"live" overlay:"true" explicit:"write out which topics go to which upstream"`
	// Messages that an upstream rejects permanently. See docs/guarantees.md#dead-letters.
	DeadLetters DeadLetters `koanf:"dead_letters" reload:"live"`
	// Fetch the commands for this edge and for `all` from the core that it has joined, into the local topic `commands`. A downlink
	// that is named `commands`, or reads that topic, takes the place of this one.
	Commands bool `koanf:"commands" reload:"live" overlay:"true"`
	// Subscriptions that copy upstream messages into local topics, under names that you choose. See docs/reference/downlinks.md.
	Downlinks map[string]Downlink `koanf:"downlinks" reload:"live" overlay:"true"`

	// Acknowledgement level, backlog limits and priority for sets of topics. See docs/forward.md#limit-the-backlog.
	Streams []Stream `koanf:"streams" reload:"live" overlay:"true"`
	// What happens to the messages of streams that are no longer configured.
	RemovedStreams RemovedStreams `koanf:"removed_streams" reload:"live" overlay:"true"`
	// Copies of the spool on other sidecars. See docs/replicate.md.
	Replication Replication `koanf:"replication" default:"{listen: '127.0.0.1:9802'}"`
}

// Doors are where local producers come in. A door without an address is shut.
type Doors struct {
	// A name server and broker for local RocketMQ clients, on one port. See docs/inputs/rocketmq.md.
	RocketMQ RocketMQDoor `koanf:"rocketmq"`
	// Messages, health and metrics over HTTP. See docs/inputs/http.md.
	HTTP HTTPDoor `koanf:"http"`
	// An MQTT 3.1.1 and 5 server. See docs/inputs/mqtt.md.
	MQTT MQTTDoor `koanf:"mqtt"`
	// A syslog receiver. See docs/inputs/syslog.md.
	Syslog SyslogDoor `koanf:"syslog"`
	// Follows log files. See docs/inputs/files.md.
	Tail TailDoor `koanf:"tail"`
}

// RocketMQDoor speaks RocketMQ remoting, name server and broker on one port.
type RocketMQDoor struct {
	// Listen address. Empty disables the port.
	Listen string `koanf:"listen" default:"127.0.0.1:9800"`
	// Address given to clients, as for `broker.advertise`. Defaults to `listen`.
	Advertise string `koanf:"advertise"`
	// Also listen two ports below `listen`, where Java clients before 4.5 send. Turn it off if another program needs
	// that port.
	VIPChannel bool `koanf:"vip_channel" default:"true"`
	// Unless TLS is required, plain connections share the port.
	TLS TLS `koanf:"tls"`

	// A unix socket in addition to the port, or instead of it.
	Unix UnixSocket `koanf:"unix"`
	// Rate limits. 0 means no limit.
	Limits Limits `koanf:"limits" reload:"live" overlay:"true"`
	// Users that may connect. An empty list allows everyone on this host.
	Users []DoorUser `koanf:"users" reload:"live" explicit:"write [] to allow everyone"`
	// Serve other hosts although the listener has no login. See docs/secure.md#other-hosts.
	Anonymous bool `koanf:"anonymous" reload:"live"`
}

// HTTPDoor takes messages over HTTP and serves health and metrics.
type HTTPDoor struct {
	// Listen address. Empty disables the port.
	Listen string `koanf:"listen" default:"127.0.0.1:9801"`
	// Largest request body, before and after decompression. The relay accepts up to 128 MiB unless this is below its default.
	MaxBody Size `koanf:"max_body" default:"16MiB" range:"1KiB,1GiB"`
	// Topic in which the relay stores requests to paths that are not the input's own, for shippers whose settings have
	// only a host and a port. If it is empty, they get 404.
	RelayTopic string `koanf:"relay_topic" reload:"live"`
	// Paths that the relay passes on besides the writes of the APIs that it knows, such as `/hooks/orders`. `/hooks/*` includes all
	// below. Every client can post to them with the upstream's login.
	RelayPaths []string `koanf:"relay_paths" reload:"live"`
	// Host names under which browsers may use a loopback port, besides `localhost` and IP addresses. `*.example.com`
	// matches subdomains, and `*` every name. If set, it also applies to a port on another address.
	AllowedHosts []string `koanf:"allowed_hosts"`
	// With a certificate, the port serves HTTPS only.
	TLS TLS `koanf:"tls"`

	// A unix socket in addition to the port, or instead of it.
	Unix UnixSocket `koanf:"unix"`
	// Rate limits. 0 means no limit.
	Limits Limits `koanf:"limits" reload:"live" overlay:"true"`
	// Users that may connect. An empty list allows everyone on this host.
	Users []DoorUser `koanf:"users" reload:"live" explicit:"write [] to allow everyone"`
	// Serve other hosts although the listener has no login. See docs/secure.md#other-hosts.
	Anonymous bool `koanf:"anonymous" reload:"live"`
}

// An Upstream is a place that lanes forward to. Keys tagged with a kind belong to that kind
// only; setting one on an upstream of another kind is an error.
type Upstream struct {
	// Protocol of the upstream. It is needed only where it does not follow from the other keys; see docs/reference/configuration.md#upstreams.
	Kind string `koanf:"kind" oneof:"rocketmq,nats,kafka,mqtt,http,postgres,file"`

	// URLs of the servers or, for kind `rocketmq`, of gateways, as a list or separated by commas. Kind `http` takes one, which
	// is a template. Kind `postgres` takes one, in libpq's format, which may list a primary and its standbys. Kind `file` takes `file:///DIR`.
	URL string `koanf:"url" join:","`
	// A NATS server's authentication token, a bearer token for HTTP or Kafka or, for kind `rocketmq`, a token of `sluice edge token` to join
	// with at the first start. An edge that has joined no longer needs it.
	Token string `koanf:"token" kind:"rocketmq,nats,kafka,http" secret:"true"`

	// Name server addresses. Required unless `url` is set. If both are, the one from the stronger source applies.
	Namesrv []string `koanf:"namesrv" kind:"rocketmq"`
	// Producer group shown upstream.
	Group string `koanf:"group" kind:"rocketmq" default:"SLUICE_SIDECAR"`

	// RocketMQ's name for `user`.
	AccessKey string `koanf:"access_key" kind:"rocketmq"`
	// RocketMQ's name for `password`.
	SecretKey string `koanf:"secret_key" kind:"rocketmq" secret:"true"`
	// RocketMQ's name for `password_file`.
	SecretKeyFile string `koanf:"secret_key_file" kind:"rocketmq" format:"path" file:"true"`

	// JetStream stream that must store the messages. Required.
	Stream string `koanf:"stream" kind:"nats"`
	// Subject to publish to. `{stream}`, `{topic}` and `{queue}` are replaced.
	Subject string `koanf:"subject" kind:"nats" default:"{stream}.{topic}"`
	// JetStream domain of the stream, if it is not that of the server in `url`.
	Domain string `koanf:"domain" kind:"nats"`
	// Limit on unacknowledged messages.
	MaxPending int64 `koanf:"max_pending" kind:"nats" default:"32768" range:"1,1048576"`
	// How order is kept. `auto` uses atomic batches if the stream allows them, and otherwise pipelines. `pipelined` reports each reordering. `strict` keeps one message per ordering key unacknowledged.
	OrderMode string `koanf:"order_mode" kind:"nats" default:"auto" oneof:"auto,pipelined,strict"`
	// Create the stream if it does not exist.
	CreateStream bool `koanf:"create_stream" kind:"nats" default:"false"`
	// Replica count of a created stream.
	Replicas int64 `koanf:"replicas" kind:"nats" default:"1" range:"1,5"`
	// Duplicate window of a created stream.
	DuplicateWindow Duration `koanf:"duplicate_window" kind:"nats" default:"2m"`
	// Send compressed bodies. Set it only if all NATS consumers decompress them according to the `Sluice-Content-Encoding`
	// header, or if the HTTP server accepts gzip.
	ContentEncoding bool `koanf:"content_encoding" kind:"nats,http" default:"false"`
	// Credentials file, as written by nsc, or a file that holds only an nkey seed.
	Credentials string `koanf:"credentials" kind:"nats" format:"path" file:"true"`
	// User name.
	User string `koanf:"user"`
	// Password of `user`.
	Password string `koanf:"password" secret:"true"`
	// File that holds the password, instead of `password`. It is read again when it changes.
	PasswordFile string `koanf:"password_file" format:"path" file:"true"`
	// Prefix of the subjects on which the sidecar receives responses.
	InboxPrefix string `koanf:"inbox_prefix" kind:"nats" default:"_INBOX"`
	// Start with the TLS handshake, for a server with `handshake_first`. Implies TLS.
	TLSFirst bool `koanf:"tls_first" kind:"nats" default:"false"`

	// Template of the topic upstream. Messages that came in over MQTT keep their MQTT topic unless this is set.
	Topic string `koanf:"topic" kind:"kafka,mqtt" format:"template"`
	// SASL mechanism for `user`, or `oauthbearer` for `token`. `auto` tries those that the broker offers, the strongest first, but `plain` and
	// `oauthbearer` only over TLS.
	SASL string `koanf:"sasl" kind:"kafka" default:"auto" oneof:"auto,scram-sha-512,scram-sha-256,plain,oauthbearer"`
	// Send each batch in a transaction, so that not even a crash repeats a message. Turn it off on an unreliable link, because
	// an open transaction holds up the topic's consumers. The sidecar is then an idempotent producer.
	Transactions bool `koanf:"transactions" kind:"kafka" default:"true"`

	// Quality of service of the published messages.
	QoS int64 `koanf:"qos" kind:"mqtt" default:"1" range:"1,2"`
	// Client id. Defaults to `sluice-<edge id>` for Kafka, and to `sluice-<edge id>-<name>` for MQTT.
	ClientID string `koanf:"client_id" kind:"kafka,mqtt"`
	// MQTT version. `auto` tries 5, and then 3.1.1.
	MQTTVersion string `koanf:"mqtt_version" kind:"mqtt" default:"auto" oneof:"auto,5,3.1.1"`
	// Text that is put before each topic at the server, in which `{edge}` is the edge id.
	AddPrefix string `koanf:"add_prefix" kind:"mqtt"`
	// Text that is first removed from each topic that begins with it.
	RemovePrefix string `koanf:"remove_prefix" kind:"mqtt"`
	// Topic at the server that has the retained message `1` while this edge is connected, and `0` otherwise. `{edge}` is the edge id.
	StatusTopic string `koanf:"status_topic" kind:"mqtt"`
	// Add the ids of the message, the edge and the local client as user properties. Turning it off saves about 110 bytes for each message.
	Metadata bool `koanf:"metadata" kind:"mqtt" default:"true"`

	// `single` sends each body in its own request, `raw` batches bodies as they are, one to a line, and `lines` wraps each
	// in a JSON object with its properties. Relayed requests are replayed as requests in any format.
	Format string `koanf:"format" kind:"http" default:"single" oneof:"single,raw,lines"`
	// Headers of every request.
	Headers []Header `koanf:"headers" kind:"http"`

	// Table that gets a row for each message, as `NAME` or `SCHEMA.NAME`. It is created if it is missing. Required unless `statement` is set.
	Table string `koanf:"table" kind:"postgres"`
	// SQL statement that stores a batch in tables of your own, instead of `table`. `$1` is a `jsonb` array with an object for each message.
	Statement string `koanf:"statement" kind:"postgres"`

	// TLS for connections to the upstream.
	TLS ClientTLS `koanf:"tls"`
	// Timeout of a handshake, request or acknowledgement. Time during which data is being transferred does not count.
	Timeout Duration `koanf:"timeout" default:"10s"`
	// Limits of one batch read from the spool.
	Batch Batch `koanf:"batch"`
	// The wait after a failure doubles each time, with full jitter.
	Backoff Backoff `koanf:"backoff" reload:"live"`

	// Bytes per second of forwarded messages. 0 means no limit, except that an MQTT server gets a backlog at 300 messages a
	// second on top of live traffic.
	Rate Size `koanf:"rate" default:"0" reload:"live" overlay:"true"`
	// Bytes per day of all traffic, in both directions and with headers. 0 means no limit.
	DailyBudget Size `koanf:"daily_budget" default:"0" reload:"live" overlay:"true"`
	// Least time between two sends of new messages, which saves link bytes and CPU. It defaults to `250ms` where a sidecar has the
	// `url` or `token` of a Sluice core. Streams with a priority above 0, `ack: upstream`, requests, replies and backlogs do not wait.
	Linger Duration `koanf:"linger" default:"0s" range:"0s,1m" reload:"live" overlay:"true"`
	// Alternative limits for other kinds of network link.
	Profiles []LinkProfile `koanf:"profiles" reload:"live" overlay:"true"`
	// Active profile. `default` uses the upstream's own `rate`, `daily_budget` and `linger`.
	Profile string `koanf:"profile" default:"default" reload:"live" overlay:"true"`
	// Percentage of the bandwidth for new messages while a backlog drains, up to 90. With 0 nothing overtakes the backlog.
	FreshShare int64 `koanf:"fresh_share" default:"30" reload:"live" overlay:"true"`
	// Time without progress after which the state is `stalled`. Any data transfer counts as progress. At least `timeout`.
	StallAfter Duration `koanf:"stall_after" default:"1m" reload:"live"`
	// How long the upstream must fail before routes use a failover upstream.
	FailoverAfter Duration `koanf:"failover_after" default:"30s" reload:"live"`
}

// Batch limits what a lane takes from the spool at once, and what goes into one request. NATS
// takes messages one by one, and the pause between two batches is all that a limit costs there.
type Batch struct {
	// Messages per batch.
	Messages int64 `koanf:"messages" default:"1024" default_nats:"4096" default_kafka:"16384" default_postgres:"16384" range:"1,65536" reload:"live"`
	// Bytes per batch and per request: 4KiB to 4MiB.
	Bytes Size `koanf:"bytes" default:"1MiB" default_nats:"4MiB" default_kafka:"4MiB" default_postgres:"4MiB"`
}

// Backoff is the exponential delay, with full jitter, between attempts at an upstream that
// does not take a batch.
type Backoff struct {
	// Upper bound of the first wait.
	Min Duration `koanf:"min" default:"1s"`
	// Upper bound of every wait. The default rises to `min` if that is larger.
	Max Duration `koanf:"max" default:"15s"`
}

// A Lane is a route.
type Lane = lanerule.Rule

// Has tells whether the process takes this role.
func (c *Config) Has(role string) bool {
	for _, r := range c.Roles {
		if r == role {
			return true
		}
	}
	return false
}
