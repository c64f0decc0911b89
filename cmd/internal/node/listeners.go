package node

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sockets"
)

// A ListenerName says what a listener serves. `sluice run` prints it.
type ListenerName string

// The listeners that a node can have.
const (
	Namesrv             ListenerName = "namesrv"
	Broker              ListenerName = "broker"
	SidecarRocketMQ     ListenerName = "sidecar rocketmq"
	SidecarRocketMQUnix ListenerName = "sidecar rocketmq unix"
	SidecarHTTP         ListenerName = "sidecar http"
	SidecarHTTPUnix     ListenerName = "sidecar http unix"
	SidecarMQTT         ListenerName = "sidecar mqtt"
	SidecarSyslogTCP    ListenerName = syslogPrefix + "tcp"
	SidecarSyslogUDP    ListenerName = syslogPrefix + "udp"
	SidecarSyslogUnix   ListenerName = syslogPrefix + "unixgram"
	Replication         ListenerName = "replication"
	Controller          ListenerName = "controller"
	ControllerPeer      ListenerName = "controller peer"
	Gateway             ListenerName = "gateway"
	BrokerGRPC          ListenerName = "broker grpc"
	SidecarGRPC         ListenerName = "sidecar grpc"
	Admin               ListenerName = "admin"
	Pprof               ListenerName = "profiles"

	syslogPrefix = "sidecar syslog "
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

// A configuredListener is an address that a configuration asks the node to bind.
type configuredListener struct {
	section, key string // of the address
	address      string // host:port or unix:/path
	tls          configs.TLS
	advertise    string // of a RocketMQ port that stores messages
}

// configuredListeners returns the enabled listeners of the node's roles, without VIP ports.
func configuredListeners(c *configs.Config) (all []configuredListener) {
	add := func(enabled bool, section, key, address string, tls configs.TLS, advertise string) {
		if enabled && address != "" && address != sockets.UnixPrefix {
			all = append(all, configuredListener{section, key, address, tls, advertise})
		}
	}
	namesrv, broker, controller, sidecar := c.Has(configs.RoleNamesrv), c.Has(configs.RoleBroker), c.Has(configs.RoleController), c.Has(configs.RoleSidecar)
	role, replication, replicated := c.Replicated()
	d, plain := &c.Sidecar.Doors, configs.TLS{}
	add(true, "admin", "listen", c.Admin.Listen, c.Admin.TLS, "")
	add(namesrv, "namesrv", "listen", c.Namesrv.Listen, c.Namesrv.TLS, "")
	add(controller, "controller", "listen", c.Controller.Listen, c.Controller.TLS, "")
	add(controller, "controller", "peer_listen", c.Controller.PeerListen, plain, "")
	add(broker, "broker", "listen", c.Broker.Listen, c.Broker.TLS, c.Broker.Advertise)
	add(replicated, role+".replication", "listen", replication.Listen, plain, "")
	add(namesrv || broker, "gateway", "listen", c.Gateway.Listen, c.Gateway.TLS, "")
	add(c.GRPCRole() != "", "grpc", "listen", c.GRPC.Listen, plain, "")
	add(sidecar, "sidecar.doors.rocketmq", "listen", d.RocketMQ.Listen, d.RocketMQ.TLS, d.RocketMQ.Advertise)
	add(sidecar, "sidecar.doors.rocketmq", "unix.path", sockets.UnixPrefix+d.RocketMQ.Unix.Path, d.RocketMQ.TLS, d.RocketMQ.Advertise)
	add(sidecar, "sidecar.doors.http", "listen", d.HTTP.Listen, d.HTTP.TLS, "")
	add(sidecar, "sidecar.doors.http", "unix.path", sockets.UnixPrefix+d.HTTP.Unix.Path, d.HTTP.TLS, "")
	add(sidecar, "sidecar.doors.mqtt", "listen", d.MQTT.Listen, d.MQTT.TLS, "")
	add(sidecar, "sidecar.doors.syslog", "tcp", d.Syslog.TCP, d.Syslog.TLS, "")
	add(sidecar, "sidecar.doors.syslog", "udp", d.Syslog.UDP, plain, "")
	add(sidecar, "sidecar.doors.syslog", "unix", sockets.UnixPrefix+d.Syslog.Unix, plain, "")
	return all
}

// roleError prefixes err with the key of the address that could not be bound, or else with the role.
func roleError(c *configs.Config, role string, err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "listen" && op.Addr != nil {
		for _, l := range configuredListeners(c) {
			if strings.HasPrefix(l.section, role) && l.address == op.Addr.String() {
				return fmt.Errorf("%s.%s: %w", l.section, l.key, op)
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
