package configs

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"time"
)

// replication checks the section of the replicated store. The sections of other stores have no effect.
func (k *checker) replication() {
	role, r, ok := k.c.Replicated()
	if !ok {
		return
	}
	if role == RoleBroker && k.c.Has(RoleSidecar) && k.c.Sidecar.Replication.enabled() {
		k.failf("sidecar.replication.role", "a process replicates at most one store, and the broker's is replicated (%s); run the sidecar in its own process",
			k.c.Origin("broker.replication.role"))
	}
	at := role + ".replication"
	if k.c.replication(role).Group != "" {
		k.brokerName(at+".group", r.Group)
	}
	if k.c.replication(role).ID < 0 {
		k.failf(at+".id", "want 0 or a positive number, have %d", r.ID)
	}
	if r.Ack == AckAsync && r.MinInSync > 1 {
		k.clash(at+".min_in_sync", at+".ack", "cannot be reached with ack: async, where no slave counts as in sync; set ack: sync or min_in_sync: 1")
	}
	if k.peerAddresses(at, r) {
		k.peerSecret(at, r)
	}
	if role == RoleBroker {
		k.brokerReplication(at, r)
	} else {
		k.sidecarReplication(at, r)
	}
	if r.Role == ReplicationAuto {
		k.autoReplication(role, r)
	}
}

// peerAddresses checks the form of the section's addresses and reports whether they are valid.
func (k *checker) peerAddresses(at string, r Replication) bool {
	before := len(k.problems)
	k.listen(at+".listen", r.Listen)
	if host, _, _ := net.SplitHostPort(r.Listen); r.Advertise == "" && unspecified(host) {
		k.clash(at+".advertise", at+".listen", "must be given: other nodes cannot dial the listen address %s", r.Listen)
	}
	if k.c.given(at+".advertise") && r.Advertise != "" {
		k.addresses(at+".advertise", []string{r.Advertise})
	}
	if r.Master != "" {
		k.addresses(at+".master", []string{r.Master})
	}
	if r.Role == ReplicationSlave && r.Master != "" && (r.Master == r.Listen || r.Master == r.Advertise) {
		k.failf(at+".master", "%s is this node's own address; give the master's, or another listen address if both run on one host", r.Master)
	}
	return len(k.problems) == before
}

// peerSecret requires the secret where the Sluice protocol would leave this host. A listener for
// Apache slaves and a node that follows an Apache master need none. That holds for either role, so
// that a reload can promote such a node.
func (k *checker) peerSecret(at string, r Replication) {
	if r.Protocol == ProtocolRocketMQ {
		return
	}
	for _, a := range []struct{ key, address string }{{"master", r.Master}, {"listen", r.Listen}, {"advertise", r.Advertise}} {
		if a.address == "" || isLoopback(a.address) || a.key != "master" && len(r.ClassicAllow) > 0 {
			continue
		}
		k.requirePeerSecret(at+"."+a.key, a.address)
	}
}

// requirePeerSecret reports a missing secret, once, because key has an address beyond loopback.
func (k *checker) requirePeerSecret(key, address string) {
	const secret = "access.peer_secret_file"
	if k.c.Access.PeerSecretFile == "" && !k.problems.concern(secret) {
		k.clash(secret, key, "must be given: %s is %s, and replication beyond loopback is authenticated and encrypted; "+
			"create the file with 'openssl rand -hex 32' and copy it to every replica and controller", key, address)
	}
}

func (k *checker) brokerReplication(at string, r Replication) {
	if r.Role == ReplicationSlave && r.ID == 0 {
		k.clash(at+".id", at+".role", "a slave needs an ID above 0, because clients send to broker 0; set it or broker.id (brokerId)")
	}
	if r.Role == ReplicationSlave && r.Master == "" && len(k.c.Broker.Namesrv) == 0 {
		k.clash(at+".master", at+".role", "must be given: a slave without broker.namesrv cannot look up its master")
	}
	for _, entry := range r.ClassicAllow {
		if _, err := parseAddressRange(entry); err != nil {
			k.failf(at+".classic_allow", "%q is not an IP address or a range such as 10.0.0.0/24", entry)
		}
	}
}

func (k *checker) sidecarReplication(at string, r Replication) {
	if r.Role == ReplicationSlave && r.Master == "" {
		k.clash(at+".master", at+".role", "must be given: a sidecar has no name server at which to look up its master")
	}
	const brokersOnly = "is for brokers only: Apache RocketMQ cannot replicate a sidecar's store"
	if r.Protocol == ProtocolRocketMQ {
		k.failf(at+".protocol", "%s %s", r.Protocol, brokersOnly)
	}
	if len(r.ClassicAllow) > 0 {
		k.failf(at+".classic_allow", brokersOnly)
	}
}

// note adds a warning about key. If key has its default, the warning points to where cause was set.
func (c *Config) note(key, cause, text string) {
	origin := c.Origin(key)
	if !c.given(key) {
		origin = c.Origin(cause)
	}
	c.notes = append(c.notes, Problem{key, origin, text}.String())
}

// warnOfReplication adds notes on settings that are legal but weaken or prevent replication.
func (c *Config) warnOfReplication() {
	role, r, ok := c.Replicated()
	if !ok {
		return
	}
	at := role + ".replication."
	note := func(name, text string) { c.note(at+name, at+"role", text) }
	if r.Role == ReplicationAuto {
		c.warnOfAuto(role, r)
	} else if len(r.Controllers) > 0 {
		note("controllers", "has no effect without role: auto")
	}
	switch {
	case r.Role != ReplicationMaster:
	case r.Ack == AckAsync:
		note("ack", "is async, so a promotion after a failure of this master can lose acknowledged messages")
	case c.flushMode(role) == FlushAsync:
		note("ack", "is sync, but "+role+".flush is async, so a power cut can lose acknowledged messages")
	}
	if r.Role == ReplicationMaster && r.Ack == AckSync && r.MinInSync == 1 {
		note("min_in_sync", "is 1, so without an in-sync slave this master acknowledges messages that have no second copy; 2 rejects them instead")
	}
	if role == RoleSidecar && r.Role != ReplicationMaster && r.ID == 0 && !c.given(at+"id") {
		note("id", "is 0 by default, as on every other node; give each node of the group its own")
	}
	if time.Duration(r.MaxLag) < time.Second {
		note("max_lag", "is below 1s, so one slow flush can remove a healthy slave from the in-sync set")
	}
	if slices.ContainsFunc(r.ClassicPrefixes(), func(p netip.Prefix) bool { return p.Bits() == 0 }) {
		note("classic_allow", "lets every host read all messages and acknowledge them as a slave; list only the Apache slaves")
	}
	advertised, noSecret := cmp.Or(r.Advertise, r.Listen), c.Access.PeerSecretFile == ""
	remoteNamesrv := role == RoleBroker && slices.ContainsFunc(c.Broker.Namesrv, isRemote)
	switch {
	case noSecret && !isLoopback(advertised):
		note("listen", "rejects Sluice nodes on other hosts, because access.peer_secret_file is not set")
	case isLoopback(advertised) && (remoteNamesrv || r.Master != "" && !isLoopback(r.Master)):
		note("listen", "gives other nodes the loopback address "+advertised+", so slaves on other hosts cannot follow this node")
	}
	if noSecret && remoteNamesrv && r.Role == ReplicationSlave && r.Master == "" && r.Protocol == ProtocolSluice {
		note("master", "is looked up at the name server, but a master on another host needs access.peer_secret_file")
	}
}
