package node

import (
	"net"

	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sockets"
)

func newClusterTLS(c *configs.Config, listeners map[ListenerName]string) certs.ClusterTLS {
	var authority string
	if c.UsesAuthority() {
		authority = c.Gateway.Authority
	}
	namesrv := certs.PeerTLS{TLS: c.Namesrv.TLS, Authority: authority}
	broker := certs.PeerTLS{TLS: c.Broker.TLS, Authority: authority}
	controller := certs.PeerTLS{TLS: c.Controller.TLS, Authority: authority}
	sidecar := certs.PeerTLS{TLS: c.Sidecar.Doors.RocketMQ.TLS}
	switch hasNamesrv, hasBroker := c.Has(configs.RoleNamesrv), c.Has(configs.RoleBroker); {
	case !hasNamesrv && !hasBroker:
		namesrv, broker = sidecar, sidecar
	case !hasNamesrv:
		namesrv = broker
	case !hasBroker:
		broker = namesrv
	}
	t := certs.ClusterTLS{ByPort: map[string]certs.PeerTLS{}, Other: broker}
	for _, address := range c.Broker.Namesrv {
		t.ByPort[portOf(address)] = namesrv
	}
	for name, section := range map[ListenerName]certs.PeerTLS{Namesrv: namesrv, Controller: controller, SidecarRocketMQ: sidecar} {
		if address := listeners[name]; address != "" {
			t.ByPort[portOf(address)] = section
		}
	}
	return t
}

// clusterNetwork is ClusterTLS.Network for the node's own connections, with its current certificates.
func (n *Node) clusterNetwork(c *configs.Config, below sockets.Network) sockets.Network {
	return n.certs.ClusterNetwork(newClusterTLS(c, map[ListenerName]string{Namesrv: n.Addr(Namesrv)}), n.authority, below)
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

// isOwnNameServer reports whether address certainly leads to this node's name server.
func (n *Node) isOwnNameServer(address string) bool {
	own := n.Addr(Namesrv)
	host, _, _ := net.SplitHostPort(address)
	isLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
	return own != "" && (address == own || isLoopback && overlapsAny(own, []string{address}))
}
