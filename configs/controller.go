package configs

import (
	"cmp"
	"net"
	"strings"
)

// soleControllerID is the ID of a controller that has neither peers nor a configured ID.
const soleControllerID = "local"

// Controller is the role that elects the masters of groups with replication.role auto.
type Controller struct {
	// This controller's name in `peers`. Required with `peers`; defaults to `local` without.
	ID string `koanf:"id"`
	// Listen address for Apache's admin tools, under the same access rules as the name server's. Empty disables the port.
	Listen string `koanf:"listen" default:"127.0.0.1:9878"`
	// Address given to admin tools. Defaults to `listen`; if that is a wildcard, to its port on this controller's host in
	// `peers`.
	Advertise string `koanf:"advertise"`
	// Listen address for the other controllers and for replicas.
	PeerListen string `koanf:"peer_listen" default:"127.0.0.1:9879"`
	// All voters, including this one, each as `id=host:port` of its peer port: 1, 3 or 5 entries, the same on every
	// controller. Without any, this controller is the only voter. With them and without `cluster`, run `sluice controller init` once.
	Peers []string `koanf:"peers"`
	// Time after which a silent replica counts as failed. At least 1500ms.
	Timeout Duration `koanf:"timeout" default:"3s"`
	// Certificate of `listen`. Unless TLS is required, plain connections share the port.
	TLS TLS `koanf:"tls"`
	// Serve other hosts although the listener has no login. See docs/secure.md#other-hosts.
	Anonymous bool `koanf:"anonymous" reload:"live"`
}

// A ControllerPeer is one entry of controller.peers.
type ControllerPeer struct{ ID, Address string }

func parseControllerPeer(entry string) (peer ControllerPeer, ok bool) {
	id, address, ok := strings.Cut(entry, "=")
	return ControllerPeer{strings.TrimSpace(id), strings.TrimSpace(address)}, ok
}

// Voters returns Peers in parsed form. It omits entries without "=", which Validate reports.
func (c *Controller) Voters() []ControllerPeer {
	var peers []ControllerPeer
	for _, entry := range c.Peers {
		if peer, ok := parseControllerPeer(entry); ok {
			peers = append(peers, peer)
		}
	}
	return peers
}

// Self returns this controller's ID and its address in Peers. Without an entry the address is empty, and
// others use the bound address of PeerListen.
func (c *Controller) Self() ControllerPeer {
	for _, peer := range c.Voters() {
		if peer.ID == c.ID {
			return peer
		}
	}
	return ControllerPeer{ID: cmp.Or(c.ID, soleControllerID)}
}

// AdminAddress returns the address given to admin tools if the admin port is bound to listen.
func (c *Controller) AdminAddress(listen string) string {
	host, port, _ := net.SplitHostPort(listen)
	if peerHost, _, err := net.SplitHostPort(c.Self().Address); err == nil && unspecified(host) {
		listen = net.JoinHostPort(peerHost, port)
	}
	return cmp.Or(c.Advertise, listen)
}

func (c *Controller) peerAddresses() []string {
	var addresses []string
	for _, peer := range c.Voters() {
		addresses = append(addresses, peer.Address)
	}
	return addresses
}
