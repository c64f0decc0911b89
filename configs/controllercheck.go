package configs

import (
	"net"
	"slices"
	"time"
)

const (
	minControllerTimeout = Duration(1500 * time.Millisecond) // three reports of a replica
	maxVoters            = 5
)

// controller checks the section of the controller role. Without that role only peers can have an effect, as the
// default of replication.controllers.
func (k *checker) controller() {
	c := &k.c.Controller
	if !k.c.Has(RoleController) {
		if role, r, _ := k.c.Replicated(); r.Role == ReplicationAuto && len(k.c.replication(role).Controllers) == 0 {
			k.controllerPeers(c)
		}
		return
	}
	if c.Listen != "" {
		k.listen("controller.listen", c.Listen)
		k.advertise("controller", c.AdminAddress(c.Listen), c.Advertise)
	}
	if k.c.UsesAuthority() {
		k.coreTLS("controller.tls", c.TLS)
	} else {
		k.tls("controller.tls", c.TLS)
	}
	if c.Timeout < minControllerTimeout {
		k.failf("controller.timeout", "want at least %s, have %s: replicas report every 500ms, and a late report must not count as a failure",
			minControllerTimeout, c.Timeout)
	}
	before := len(k.problems)
	k.listen("controller.peer_listen", c.PeerListen)
	k.controllerPeers(c)
	k.controllerID(c)
	if len(k.problems) == before {
		k.peerPort(c)
	}
}

func (k *checker) controllerPeers(c *Controller) {
	const key = "controller.peers"
	before := len(k.problems)
	var ids []string
	for _, entry := range c.Peers {
		peer, ok := parseControllerPeer(entry)
		switch {
		case !ok:
			k.failf(key, "%q is not id=host:port, such as a=10.0.0.1:9879", entry)
		case slices.Contains(ids, peer.ID):
			k.failf(key, "the ID %s is given twice", peer.ID)
		default:
			k.word(key, peer.ID)
		}
		ids = append(ids, peer.ID)
	}
	addresses := c.peerAddresses()
	k.addresses(key, addresses)
	local, remote := slices.IndexFunc(addresses, isLoopback), slices.IndexFunc(addresses, isRemote)
	switch n := len(addresses); {
	case len(k.problems) > before:
	case n > maxVoters:
		k.failf(key, "has %d voters; want at most %d, because every election and every change of an in-sync set waits for a majority", n, maxVoters)
	case n > 0 && n%2 == 0:
		k.failf(key, "has %d voters, which survive no more failures than %d, because a majority must be up; add one, on a host that may run only the controller role", n, n-1)
	case local >= 0 && remote >= 0:
		k.failf(key, "mixes the loopback address %s with %s, whose controller cannot reach it; give every voter's address on the network", addresses[local], addresses[remote])
	}
}

func (k *checker) controllerID(c *Controller) {
	const key = "controller.id"
	switch voters := c.Voters(); {
	case len(voters) == 0 && c.ID != "":
		k.word(key, c.ID)
	case len(voters) == 0:
	case c.ID == "":
		k.clash(key, "controller.peers", "must be given: this controller's ID in controller.peers, such as %s", voters[0].ID)
	case !slices.ContainsFunc(voters, func(p ControllerPeer) bool { return p.ID == c.ID }):
		k.failf(key, "%q is not in controller.peers, which must list all voters, including this one", c.ID)
	}
}

// peerPort checks that the other controllers and the replicas can reach the peer port, and securely.
func (k *checker) peerPort(c *Controller) {
	const key = "controller.peer_listen"
	self := c.Self()
	host, port, _ := net.SplitHostPort(c.PeerListen)
	switch {
	case self.Address == "" && unspecified(host):
		k.clash("controller.peers", key, "must be given: replicas cannot dial the listen address %s; list this controller as %s=HOST:%s", c.PeerListen, self.ID, port)
	case self.Address != "" && isRemote(self.Address) && isLoopback(c.PeerListen):
		k.clash(key, "controller.peers", "is the loopback address %s, but the others dial %s; listen there or on 0.0.0.0", c.PeerListen, self.Address)
	case isRemote(c.PeerListen):
		k.requirePeerSecret(key, c.PeerListen)
	}
}

// warnOfController adds notes on controller settings that are legal but weaken or prevent fail-over.
func (c *Config) warnOfController() {
	if !c.Has(RoleController) {
		return
	}
	if len(c.Controller.Peers) <= 1 {
		c.note("controller.peers", "roles", "names no other voter, so there is no fail-over while this controller is down; use 3 or 5 voters in production")
	}
	own := c.Controller.Self().Address
	_, dialled, err := net.SplitHostPort(own)
	if _, bound, _ := net.SplitHostPort(c.Controller.PeerListen); err == nil && dialled != bound {
		c.note("controller.peer_listen", "controller.peers", "has the port "+bound+", but the others dial "+own+"; make them equal unless the port is forwarded")
	}
}
