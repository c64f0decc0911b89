package broker

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/transaction"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool/segment"
)

// Options configure a Broker. Zero values take the defaults.
type Options struct {
	Listen      string   // address of the door; "" opens none
	Advertise   string   // address that clients are told; the one listened on
	Cluster     string   // "DefaultCluster"
	Name        string   // "broker-a"
	ID          int64    // 0 is the master
	NameServers []string // each is registered with; none for an engine that stands alone
	Dir         string   // where the tables are kept, as <Dir>/config/*.json

	AutoCreateTopics bool
	DefaultQueues    int // queues of the template for automatic topics; 8
	// AutoQueues (may be nil) decides the queues of a topic about to be created
	// by its first message, whatever the client or the template says.
	AutoQueues func(topic string) int
	// OriginQueue (may be nil) returns the queue for the relayed HTTP requests of an edge, whatever queue their
	// sender has selected. Without ok they stay there. After an error the sender must retry. It needs UpstreamDelays.
	OriginQueue func(topic string, edge []byte) (id int32, ok bool, err error)
	// RequestQueue (may be nil) replaces OriginQueue. It is also asked about requests that no edge has forwarded,
	// and gets their encoded properties, which it must not keep.
	RequestQueue func(topic string, properties []byte) (id int32, ok bool, err error)
	// ForwardDelayed stores delayed messages like others, for an upstream that delays them.
	// What local groups try again waits here all the same.
	ForwardDelayed bool
	// UpstreamDelays (may be nil) refines ForwardDelayed so that nobody reads a message early. It
	// reports whether all upstreams of a topic can delay messages. If so, a delayed message enters
	// the topic at once, hidden from local consumers (see Broker.Visible), who get a copy when it is
	// due. If not, it enters the topic when it is due. Delays become absolute times on acceptance.
	UpstreamDelays func(topic string) bool
	// Withholds (may be nil) reports whether a consumer must skip a record that it wants. It needs UpstreamDelays.
	Withholds func(v message.View) bool
	// Expired (may be nil) is Withholds for a reader without a group, and must have no effect.
	Expired func(v message.View) bool
	// Observer (may be nil) hears what consumer groups get and return. It needs UpstreamDelays.
	Observer outcome.Observer
	// RelayReply (may be nil) is offered each reply. If it reports that the requester is at another server, its error
	// is the outcome.
	RelayReply func(ctx context.Context, reply *message.Message) (remote bool, err error)

	VIPChannel bool // the port two below that of Listen is served as well
	SlaveReads bool // groups may be sent to a slave for what is not in memory any more
	TraceTopic bool // for the traces of clients
	// StoreReplies keeps the replies to clients' requests in their topic, too.
	StoreReplies bool
	// DelayLevels are the pauses of the delay levels, nil RocketMQ's; the spool has the same.
	DelayLevels message.DelayLevels
	MaxDelay    time.Duration // how far ahead a message's time may be; 10 years
	NoRecall    bool          // delayed messages cannot be taken back

	// Deduplicate stores a message once if a producer sends it again with the same id, topic and body.
	Deduplicate bool

	MaxMessageBytes int  // of one body; 4 MiB
	MaxPullMessages int  // in one answer; 32
	TagsOnly        bool // consumers may not filter by SQL92 expressions
	LightQueues     bool // messages may be in light queues beside their own
	FlushSync       bool // what code 26 reports; the spool's option decides

	Transactions transaction.Limits // of questions about half messages

	Network sockets.Network // binds Listen and dials name servers; nil: the operating system's

	// Budget is the memory that requests share with the rest of the process. Nil: a budget of the broker's own.
	Budget *membudget.Budget

	// Listeners are served beside Listen, or instead of it. If New fails they stay the caller's.
	Listeners []net.Listener
	Farewell  time.Duration // see remoting.ServerOptions
	// Guard (may be nil) makes who decides on the requests of a connection that Access has admitted.
	Guard func(*remoting.Conn) remoting.Guard

	Gate Gate // stands between every door and the log; nil: all that fits is stored
	// DeleteTopic (may be nil) takes the place of Gate.DeleteTopic in a broker without a Gate.
	DeleteTopic func(topic string, remove func() error) error
	// AdmitForwarded (may be nil) returns the response to a sidecar that has to keep the messages of a topic for now, or nil.
	AdmitForwarded func(topic string) error
	// CallRoutes (may be nil) serves an operator's call about the broker's routes.
	CallRoutes fleet.Transport
	// ReadElsewhere (may be nil) reports whether a topic has readers other than consumer groups and cursors. It must not wait.
	ReadElsewhere func(topic string) bool
	// Screen (may be nil) checks the messages of RocketMQ producers before they are stored.
	Screen Screen
	// OnDropped (may be nil) is called for each one-way send that is not stored. It must not block.
	OnDropped func(DroppedSend)
	// OnDenied (may be nil) is called for each request that Access rejects. It must not block.
	OnDenied func()
	// OnFull is remoting.ServerOptions.OnFull.
	OnFull func()
	// UpdateTopics (may be nil) handles an operator's request to create or change topics. It calls
	// apply, which checks the settings and saves them.
	UpdateTopics func(configs []protocol.TopicConfig, apply func() error) error

	// Replication is set if the spool is replicated. Syncs of FS may then wait for slaves.
	Replication *Replication

	TLS     *tls.Config // nil: plain only
	TLSOnly bool        // see remoting.ServerOptions
	// OtherHosts (may be nil) judges the requests of clients on other hosts.
	OtherHosts *otherhosts.Rule
	// Access decides who may do what, and may be shared with other roles. Nil opens a table of
	// users under Dir, with the default settings.
	Access *access.Control
	Signer *signature.Signer // signs what name servers are told; nil: nothing
	Routes remoting.Table    // requests of the role that embeds the engine
	FS     segment.FS        // of the tables; segment.OS
	Logger *slog.Logger
	Now    func() time.Time

	registerInterval time.Duration // between complete registrations; 30 s
	maxHeldPulls     int           // that wait for messages at once; 100000, which take 100 MB
	autoCreateGroups bool          // groups come to life by their first consumer; see Broker.resume
}

func (o *Options) setDefaults() {
	o.registerInterval = cmp.Or(o.registerInterval, 30*time.Second)
	o.maxHeldPulls = cmp.Or(o.maxHeldPulls, 100_000)
	o.Cluster = cmp.Or(o.Cluster, "DefaultCluster")
	o.Name = cmp.Or(o.Name, "broker-a")
	o.DefaultQueues = cmp.Or(o.DefaultQueues, 8)
	o.MaxMessageBytes = cmp.Or(o.MaxMessageBytes, 4<<20)
	o.MaxPullMessages = cmp.Or(o.MaxPullMessages, 32)
	o.Transactions = o.Transactions.WithDefaults()
	if o.Budget == nil {
		o.Budget = membudget.New(membudget.Default)
	}
	if o.FS == nil {
		o.FS = segment.OS()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
}

// check refuses names that would become files or routes.
func (o *Options) check() error {
	if err := message.ValidateTopic(o.Cluster); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	return message.ValidateBrokerName(o.Name)
}

func (o *Options) flushName() string {
	if o.FlushSync {
		return "SYNC_FLUSH"
	}
	return "ASYNC_FLUSH"
}

// routeAddress returns the address that clients are told: the store host, but with the host name of advertise if
// that has one. Clients verify certificates by that name, and follow it to another IP address.
func routeAddress(advertise string, storeHost netip.AddrPort) string {
	host, _, _ := net.SplitHostPort(advertise)
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return storeHost.String()
	}
	return net.JoinHostPort(host, strconv.Itoa(int(storeHost.Port())))
}

// advertised is the IP address of the broker, which stands in records
// and message ids as the store host.
func advertised(o *Options, listening netip.AddrPort) (netip.AddrPort, error) {
	if o.Advertise == "" {
		if listening.Addr().IsUnspecified() {
			return netip.AddrPort{}, fmt.Errorf("listening on every address (%s): say with advertise which one clients can reach", listening)
		}
		return listening, nil
	}
	address, err := net.ResolveTCPAddr("tcp", o.Advertise)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("advertise %q: %w", o.Advertise, err)
	}
	ap := netip.AddrPortFrom(address.AddrPort().Addr().Unmap(), address.AddrPort().Port())
	if !ap.Addr().IsValid() || ap.Addr().IsUnspecified() || ap.Port() == 0 {
		return netip.AddrPort{}, fmt.Errorf("advertise %q: no client can reach that, want host:port", o.Advertise)
	}
	return ap, nil
}
