package configs

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/internal/net/listen"
)

// defaultControllers returns the controllers of a replica that lists none. Port 0 means the bound port of
// this process's own controller.
func (c *Config) defaultControllers() []string {
	if len(c.Controller.Peers) == 0 && c.Has(RoleController) {
		return []string{c.Controller.PeerListen}
	}
	return c.Controller.peerAddresses()
}

// autoReplication rejects the settings under which an election could lose acknowledged messages, or has no effect.
func (k *checker) autoReplication(role string, r Replication) {
	at := role + ".replication"
	reject := func(key, text string) { k.clash(key, at+".role", "%s", text) }
	if r.Ack == AckAsync {
		reject(at+".ack", "is async, so no slave is known to have every acknowledged message, and role: auto could elect none; set ack: sync")
	}
	if k.c.flushMode(role) == FlushAsync {
		reject(role+".flush", "is async, so a replica can lose acknowledged messages in a power cut and still be elected under role: auto; "+
			"set "+role+".flush: sync, and send in batches if flushes must be rarer")
	}
	if r.Master != "" {
		reject(at+".master", "cannot be used with role: auto, where the controllers name the master; remove it")
	}
	if role == RoleBroker {
		const apache = "cannot be used with role: auto, because Apache RocketMQ's brokers take no part in Sluice's elections; use role: master or slave until they are gone"
		if r.Protocol == ProtocolRocketMQ {
			reject(at+".protocol", r.Protocol+" "+apache)
		}
		if len(r.ClassicAllow) > 0 {
			reject(at+".classic_allow", apache)
		}
		if r.ID == 0 {
			reject(at+".id", "role: auto needs an ID above 0, because only the elected master is broker 0; give each broker of the group its own")
		}
	}
	k.replicaControllers(role, r)
}

func (k *checker) replicaControllers(role string, r Replication) {
	at := role + ".replication"
	key, listed := at+".controllers", k.c.replication(role).Controllers
	before := len(k.problems)
	k.addresses(key, listed)
	if len(r.Controllers)+len(k.c.Controller.Peers) == 0 {
		k.clash(key, at+".role", "must be given: role: auto needs the peer addresses of all controllers; for one host, add controller to roles instead")
	}
	if len(k.problems) > before {
		return
	}
	if k.c.Has(RoleController) {
		k.ownController(key, r.Controllers)
	}
	remote := slices.IndexFunc(r.Controllers, func(address string) bool { return badAddress(address) == "" && isRemote(address) })
	if remote < 0 {
		return
	}
	if advertised := cmp.Or(r.Advertise, r.Listen); isLoopback(advertised) {
		k.clash(at+".listen", key, "gives other nodes the loopback address %s, but the controller %s is on another host, "+
			"so slaves there could not follow this node; listen on this host's address", advertised, r.Controllers[remote])
	}
	k.requirePeerSecret(key, r.Controllers[remote])
}

// ownController checks a replica's controllers against the controller in its process.
func (k *checker) ownController(key string, controllers []string) {
	if len(k.c.Controller.Peers) == 0 && len(controllers) > 1 {
		k.clash("controller.peers", key, "must be given: %s lists %d controllers, but without peers this one is a cluster of its own and could elect a second master",
			key, len(controllers))
	}
	for _, peer := range k.c.Controller.Voters() {
		if !slices.Contains(controllers, peer.Address) {
			k.failf(key, "omits %s (%s in controller.peers), which would not see this replica while it is the Raft leader; add it, or leave the key out", peer.Address, peer.ID)
		}
	}
}

// warnOfAuto adds notes on what a fail-over does not cover.
func (c *Config) warnOfAuto(role string, r Replication) {
	at := role + ".replication."
	if len(r.Controllers) == 1 && !c.Has(RoleController) {
		c.note(at+"controllers", at+"role", "has one controller, so there is no fail-over while it is down; list all of 3 or 5 voters in production")
	}
	if role != RoleSidecar {
		return
	}
	for i, s := range c.Sidecar.Streams {
		if s.Ack == "memory" || s.Ack == "written" {
			c.note(fmt.Sprintf("sidecar.streams[%d].ack", i), at+"role", "is "+s.Ack+", which waits for no slave, so a fail-over can lose acknowledged messages of the stream "+s.Name)
		}
	}
	for _, l := range listen.Inputs(c) {
		if l.Network.IsUnix() {
			c.note(l.Key(), at+"role", "does not fail over: while this node is a slave, nothing sent to "+l.Path()+" is stored")
		}
	}
	if len(c.Sidecar.Doors.Tail.Files) > 0 {
		c.note("sidecar.inputs.tail.files", at+"role", "does not fail over: this host's files are read only while this node is the master")
	}
}
