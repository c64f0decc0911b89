package client

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

// Options configure a Client. Zero durations take the defaults of RocketMQ's Java client.
type Options struct {
	// NameServers are addresses as host:port, or unix:/path for a sidecar. They know nothing
	// of each other: one is chosen at random and kept until it fails. If it lacks a topic, the others are asked.
	// Empty takes the environment variable NAMESRV_ADDR, with addresses separated by ';' or ','.
	NameServers []string

	// Namespace qualifies all topics and groups as "namespace%name", like the Java client's.
	// Only Route, Call, CallOK and QueryRoute expose the qualified names.
	Namespace string

	// AccessKey and SecretKey are the user and password that sign requests. To change them
	// while the client runs, or to add a security token, set Signer instead.
	AccessKey, SecretKey string

	Hooks []Hook // run around sends and deliveries

	// InstanceName tells clients of one host apart in the client id,
	// ip@instanceName. Empty takes process id, start time and a counter.
	InstanceName string

	TLS    *tls.Config       // of TCP connections; nil: plain text
	Signer *signature.Signer // of all requests, for servers that know their users; nil: none is signed

	Network sockets.Network // dials servers; nil: the operating system's

	CallTimeout       time.Duration // one call whose context has no deadline, and a handshake (at least 3 s); default 3 s
	RouteInterval     time.Duration // default 30 s
	HeartbeatInterval time.Duration // default 30 s
	StopTimeout       time.Duration // how long a shutdown waits for handlers, and then for buffered sends; default 5 s

	// Quiet is for metered links. The client sends no periodic heartbeats, and refreshes routes and watches for
	// fail-overs only after PublishRoute or UseRoute. It suits plain sends and Pull, but no consumer group,
	// transaction or request.
	Quiet bool
	// AskChanges lets a Quiet client check its routes without a connection to a name server. It returns a broker's
	// response to the field SLUICE_CHANGES with the value since, or nil. The client asks a name server after all if that
	// does not confirm a route.
	AskChanges func(since uint64) *protocol.Command

	// OnDeposed is called with the address of a master that another has replaced, for a caller that has
	// connections of its own. It must not block.
	OnDeposed func(addr string)
	// OnOutcome hears the outcome of each request; see remoting.ClientOptions.
	OnOutcome func(addr string, request protocol.RequestCode, resp *protocol.Command, err error)
	// Handlers serve requests from servers, besides those that the client serves itself.
	Handlers remoting.Table

	Logger *slog.Logger // nil: Connect logs warnings and errors to slog.Default, and New logs nothing
}

var errNoNameServer = errors.New("no name server configured: set Options.NameServers or NAMESRV_ADDR")

// unnamedClients keeps the ids of clients apart that start within one tick of the clock.
var unnamedClients atomic.Uint64

// withDefaults checks o and fills what is not set.
func (o Options) withDefaults() (Options, error) {
	if len(o.NameServers) == 0 {
		o.NameServers = splitAddresses(os.Getenv("NAMESRV_ADDR"))
	}
	if len(o.NameServers) == 0 {
		return o, errNoNameServer
	}
	if err := o.checkIdentity(); err != nil {
		return o, err
	}
	if o.AccessKey != "" {
		o.Signer = signature.NewSigner(signature.Credentials{AccessKey: o.AccessKey, SecretKey: o.SecretKey})
	}
	o.Hooks = slices.Clone(o.Hooks)
	for _, addr := range o.NameServers {
		if path, unix := sockets.UnixPath(addr); unix && path == "" {
			return o, fmt.Errorf("name server %q: want the path of a socket", addr)
		}
		if _, _, err := net.SplitHostPort(addr); err != nil && !isSocket(addr) {
			return o, fmt.Errorf("name server %q: %w", addr, err)
		}
	}
	if strings.ContainsAny(o.InstanceName, "@ \x01\x02") {
		return o, fmt.Errorf("instance name %q: '@', blanks and control characters are not allowed", o.InstanceName)
	}
	if o.InstanceName == "" || o.InstanceName == "DEFAULT" {
		o.InstanceName = fmt.Sprintf("%d#%d#%d", os.Getpid(), time.Now().UnixNano(), unnamedClients.Add(1))
	}
	setDefault(&o.CallTimeout, 3*time.Second)
	setDefault(&o.RouteInterval, 30*time.Second)
	setDefault(&o.HeartbeatInterval, 30*time.Second)
	setDefault(&o.StopTimeout, 5*time.Second)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o, nil
}

// splitAddresses splits a list whose addresses are separated by ';' or ','.
func splitAddresses(list string) (addrs []string) {
	for addr := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ';' || r == ',' }) {
		if addr = strings.TrimSpace(addr); addr != "" {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// checkIdentity checks the credentials and the namespace.
func (o *Options) checkIdentity() error {
	switch {
	case (o.AccessKey == "") != (o.SecretKey == ""):
		return errors.New("AccessKey and SecretKey must be set together")
	case o.AccessKey != "" && o.Signer != nil:
		return errors.New("set either AccessKey and SecretKey, or Signer")
	case o.Namespace != "" && (message.ValidateGroup(o.Namespace) != nil || strings.Contains(o.Namespace, "%")):
		return fmt.Errorf("namespace %.64q: use at most %d letters, digits, '_', '-' or '|'", o.Namespace, message.MaxGroupNameLen)
	}
	return nil
}

func setDefault[T int | time.Duration](v *T, fallback T) {
	if *v == 0 {
		*v = fallback
	}
}

// orNone turns a number whose zero value means "the default" and whose negative
// values mean "none" into a plain one.
func orNone(v, fallback int) int {
	return max(cmp.Or(v, fallback), 0)
}
