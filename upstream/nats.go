package upstream

import (
	"context"
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/jetstream"
)

// NATSOptions configure a NATS sender. Only URL is required.
type NATSOptions struct {
	URL  string // nats://host:port, several joined by commas
	Name string // of the connection, as the server lists it; default "sluice"
	TLS  *tls.Config

	Network sockets.Network // dials servers; nil: the operating system's

	User, Password  string
	Token           string
	CredentialsFile string // JWT and seed, as made by nsc, or only an nkey seed

	TLSFirst    bool   // start the TLS handshake before the server's greeting; implies TLS
	InboxPrefix string // prefix of reply subjects; default "_INBOX"
	Domain      string // JetStream domain of the stream; empty: that of the connected server

	// Stream, when set, is the only stream that may take the messages: a subject
	// that leads to another one is an error.
	Stream string

	// Subject is the template of subjects, with {topic} and {queue}; default
	// "sluice.{topic}". Characters of a topic that subjects do not allow become
	// '_'.
	Subject string

	// MaxPending is the most messages without acknowledgement at once; default 32768.
	MaxPending int

	// Order selects how messages are kept in order; default OrderAuto.
	Order OrderMode

	// SharedStream says that another sender of this edge may publish the same messages to the same
	// stream, on other subjects or with other content. Every message id then covers both.
	SharedStream bool

	// AckTimeout limits a handshake, and the wait for a response while no bytes move; default 10 s.
	AckTimeout time.Duration

	// ReconnectWait is the pause between attempts to connect, to which up to the
	// same is added at random; default 1 s.
	ReconnectWait time.Duration

	// ReadersDecompress says that all who read the stream know HeaderEncoding. Without it bodies
	// travel plain, whatever a Batch asks for.
	ReadersDecompress bool

	// Create, when set, makes Stream if it does not exist. A stream that exists is
	// left as it is.
	Create *StreamOptions

	// OnDuplicate, when set, hears of each message that the server recognised as
	// one that it has. It must not wait.
	OnDuplicate func(topic string, queue int, m *message.Message)

	Logger *slog.Logger // nil: discard
}

// An OrderMode selects how a NATS sender keeps messages in order when the stream fails to store one.
type OrderMode string

// The order modes.
const (
	// OrderAuto uses atomic batches if the stream allows them, and OrderPipelined otherwise.
	OrderAuto OrderMode = "auto"
	// OrderPipelined publishes ahead of the acknowledgements and reports each reordering.
	OrderPipelined OrderMode = "pipelined"
	// OrderStrict keeps at most one message of an ordering key unacknowledged.
	OrderStrict OrderMode = "strict"
)

// StreamOptions are those of a stream in file storage that the sender creates.
type StreamOptions struct {
	Subjects   []string      // default: NATSOptions.Subject with '*' for each token that has a variable
	Replicas   int           // default 1
	MaxBytes   int64         // 0: no limit
	MaxAge     time.Duration // 0: no limit
	Duplicates time.Duration // how long message ids are remembered; default 2 min
}

// Headers of a message in NATS, beside Nats-Msg-Id. They are few and short, as the
// server reads through all of them several times for each message.
const (
	// HeaderOrigin is where the message comes from: the local queue, its offset
	// there, which is the order of that queue's messages, and when it was born,
	// in milliseconds since 1970, as decimal numbers: "3/100200/1700000000007".
	HeaderOrigin = jetstream.HeaderOrigin

	// HeaderCopy names the copy of the data directory that stored the message, if Nats-Msg-Id is only its key.
	HeaderCopy = jetstream.HeaderCopy

	// HeaderUniqueKey holds the message's unique key, which Nats-Msg-Id may extend.
	HeaderUniqueKey = jetstream.HeaderUniqueKey

	HeaderTopic    = jetstream.HeaderTopic // only where the subject does not name it
	HeaderKeys     = jetstream.HeaderKeys  // separated by one space
	HeaderTags     = jetstream.HeaderTags
	HeaderFlag     = jetstream.HeaderFlag // the application's flag when it is not 0
	HeaderEncoding = jetstream.HeaderEncoding

	// HeaderProperty begins the header of a property that is none of the above.
	HeaderProperty = jetstream.HeaderProperty
	// HeaderProperties holds those whose name or value no header can hold, in
	// the form of a URL query.
	HeaderProperties = jetstream.HeaderProperties
)

// ErrNoStream is wrapped, beside ErrUnavailable, when no stream takes a subject:
// somebody has to create or change one.
var ErrNoStream = jetstream.ErrNoStream

// NATS sends to NATS JetStream. Each message has an id by which the stream drops duplicates within
// its duplicate window. docs/upstreams/jetstream.md describes the order modes and the loss detection.
//
// Without a connection, Send fails at once. With atomic batches or strict order, and after a failure, Start waits
// for acknowledgements.
type NATS struct {
	wrapper
	driver *jetstream.Driver
}

var _ Pipeliner = (*NATS)(nil)

// NewNATS checks o; it opens no connection.
func NewNATS(o NATSOptions) (*NATS, error) {
	driver, err := jetstream.New(jetstream.Options{
		URL: o.URL, Name: o.Name, TLS: o.TLS, Network: o.Network,
		User: o.User, Password: o.Password, Token: o.Token, CredentialsFile: o.CredentialsFile,
		TLSFirst: o.TLSFirst, InboxPrefix: o.InboxPrefix, Domain: o.Domain, Stream: o.Stream, Subject: o.Subject,
		MaxPending: o.MaxPending, Order: jetstream.OrderMode(o.Order), SharedStream: o.SharedStream,
		AckTimeout: o.AckTimeout, ReconnectWait: o.ReconnectWait, ReadersDecompress: o.ReadersDecompress,
		Create: (*jetstream.StreamOptions)(o.Create), OnDuplicate: o.OnDuplicate, Logger: o.Logger,
	})
	if err != nil {
		return nil, err
	}
	return &NATS{wrapper{driver}, driver}, nil
}

// CheckNATSCredentials returns why a file cannot be used as CredentialsFile. NewNATS does not read it.
func CheckNATSCredentials(path string) error { return jetstream.CheckCredentials(path) }

// Destination returns a text that is equal for two senders with the same servers, domain, stream
// and subject template. It contains no credentials and does not depend on the order of the servers.
func (s *NATS) Destination() string { return s.driver.Destination() }

// Probe tells whether a server lets the sender in.
func (s *NATS) Probe(ctx context.Context) error { return s.driver.Probe(ctx) }

// Verify returns nil if the sender is connected and its stream is not known to be missing. It sends nothing, but
// waits for the outcome of the first connection.
func (s *NATS) Verify(ctx context.Context, topic string) error { return s.driver.Verify(ctx, topic) }

// Domain returns the configured JetStream domain, or "" for that of the connected server.
func (s *NATS) Domain() string { return s.driver.Domain() }

// Dial makes a connection with the sender's addresses and credentials, for the caller to
// close. It does not reconnect.
func (s *NATS) Dial(ctx context.Context) (*nats.Conn, error) { return s.driver.Dial(ctx) }
