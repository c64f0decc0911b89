package node

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/net/listen"
	"github.com/sluicemq/sluice/sockets"
)

// A ListenerName says what a listener serves. `sluice run` prints it.
type ListenerName string

// The names that callers look up. listen.Table declares the listeners.
const (
	Namesrv             ListenerName = "namesrv"
	Broker              ListenerName = "broker"
	SidecarRocketMQ     ListenerName = "sidecar rocketmq"
	SidecarRocketMQUnix ListenerName = "sidecar rocketmq unix"
	SidecarHTTP         ListenerName = "sidecar http"
	SidecarHTTPUnix     ListenerName = "sidecar http unix"
	SidecarMQTT         ListenerName = "sidecar mqtt"
	SidecarSyslogTCP    ListenerName = "sidecar syslog tcp"
	SidecarSyslogUDP    ListenerName = "sidecar syslog udp"
	SidecarSyslogUnix   ListenerName = "sidecar syslog unixgram"
	Replication         ListenerName = "replication"
	Controller          ListenerName = "controller"
	ControllerPeer      ListenerName = "controller peer"
	Gateway             ListenerName = "gateway"
	BrokerGRPC          ListenerName = "broker grpc"
	BrokerHTTP          ListenerName = "broker http"
	SidecarGRPC         ListenerName = "sidecar grpc"
	Admin               ListenerName = "admin"
	Pprof               ListenerName = "profiles"
)

// A Listener is a bound address: host:port, with the port that was selected for port 0, or unix:/path.
type Listener struct {
	Name ListenerName
	Addr string
}

// Listeners returns all bound addresses.
func (n *Node) Listeners() []Listener { return slices.Clone(n.listeners) }

// Addr returns the address of a listener, or "" if the node does not have it.
func (n *Node) Addr(name ListenerName) string {
	for _, l := range n.listeners {
		if l.Name == name {
			return l.Addr
		}
	}
	return ""
}

func (n *Node) addListener(name ListenerName, addr string) {
	n.listeners = append(n.listeners, Listener{name, addr})
}

// configuredListeners returns the enabled listeners of the node's roles, without VIP ports.
func configuredListeners(c *configs.Config) []listen.Listener {
	replicated, _, _ := c.Replicated()
	return listen.Enabled(c, replicated)
}

// roleError prefixes err with the key of the address that could not be bound, or else with the role.
func roleError(c *configs.Config, role string, err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "listen" && op.Addr != nil {
		for _, l := range configuredListeners(c) {
			if strings.HasPrefix(l.Section, role) && string(l.Network) == op.Addr.Network() && l.Address == sockets.Address(op.Addr) {
				return fmt.Errorf("%s: %w", l.Key(), op)
			}
		}
	}
	return fmt.Errorf("%s: %w", role, err)
}

// trackedNetwork returns the node's network for a part that has no Close method. A failed open closes
// the listeners that were bound through it.
func (n *Node) trackedNetwork() sockets.Network {
	return listenerTracker{sockets.OrSystem(n.options.Network), n}
}

type listenerTracker struct {
	sockets.Network
	node *Node
}

func (t listenerTracker) Listen(address string) (net.Listener, error) {
	l, err := t.Network.Listen(address)
	if err == nil {
		t.node.closers = append(t.node.closers, l.Close)
	}
	return l, err
}
