package node

import (
	"net"

	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sockets"
)

func newClusterTLS(c *configs.Config, listeners map[ListenerName]string) certs.ClusterTLS {
	namesrv, broker, sidecar := c.Namesrv.TLS, c.Broker.TLS, c.Sidecar.Doors.RocketMQ.TLS
	switch hasNamesrv, hasBroker := c.Has(configs.RoleNamesrv), c.Has(configs.RoleBroker); {
	case !hasNamesrv && !hasBroker:
		namesrv, broker = sidecar, sidecar
	case !hasNamesrv:
		namesrv = broker
	case !hasBroker:
		broker = namesrv
	}
	t := certs.ClusterTLS{ByPort: map[string]configs.TLS{}, Other: broker}
	for _, address := range c.Broker.Namesrv {
		t.ByPort[portOf(address)] = namesrv
	}
	for name, section := range map[ListenerName]configs.TLS{Namesrv: namesrv, Controller: c.Controller.TLS, SidecarRocketMQ: sidecar} {
		if address := listeners[name]; address != "" {
			t.ByPort[portOf(address)] = section
		}
	}
	return t
}

// clusterNetwork is ClusterTLS.Network for the node's own connections, with its current certificates.
func (n *Node) clusterNetwork(c *configs.Config, below sockets.Network) sockets.Network {
	return n.certs.ClusterNetwork(newClusterTLS(c, map[ListenerName]string{Namesrv: n.Addr(Namesrv)}), below)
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
