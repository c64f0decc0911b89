package simulation

import (
	"slices"
	"time"
)

// machineOf returns a node and those beside it.
func (s *simulation) machineOf(n *node) []*node {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(o *node) bool { return o.machine != n.machine })
}

// block holds back all that one side sends to the other.
func (f *fault) block(from, to []*node) (heal []func()) {
	f.logf("blocking %v -> %v", from, to)
	for _, a := range from {
		for _, b := range to {
			heal = append(heal, f.sim.site.Block(a.ip, b.ip))
		}
	}
	return heal
}

// partition blocks both directions, or either one.
func (f *fault) partition(a, b []*node) (heal []func()) {
	switch f.rng.IntN(4) {
	case 0:
		return f.block(a, b)
	case 1:
		return f.block(b, a)
	}
	return append(f.block(a, b), f.block(b, a)...)
}

// somePeers returns the other replicas, the other controllers, or a random choice of both.
func (f *fault) somePeers() []*node {
	peers := without(oneOf(f.rng, f.sim.replicas, f.sim.controllers, f.sim.nodes, f.sim.nodes), f.victim)
	f.rng.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	return peers[:oneOf(f.rng, len(peers), 1+f.rng.IntN(len(peers)))]
}

func (f *fault) isolate() {
	inside := f.sim.machineOf(f.victim)
	f.endAfter(f.partition(inside, without(f.sim.nodes, inside...))...)
}

func (f *fault) cutLinks() { f.endAfter(f.partition([]*node{f.victim}, f.somePeers())...) }

// split puts the victim and about half of the others on one side.
func (f *fault) split() {
	side := slices.DeleteFunc(slices.Clone(f.sim.nodes), func(n *node) bool { return n != f.victim && f.rng.IntN(2) == 0 })
	f.endAfter(f.partition(side, without(f.sim.nodes, side...))...)
}

// loseResponses lets the victim's requests arrive, and drops what comes back.
func (f *fault) loseResponses() {
	peers := f.somePeers()
	f.endAfter(append([]func(){func() { f.reset(peers) }}, f.block(peers, []*node{f.victim})...)...)
}

func (f *fault) resetConnections() { f.reset(f.somePeers()) }

func (f *fault) reset(peers []*node) {
	f.logf("resetting connections to %v", peers)
	for _, peer := range peers {
		f.sim.site.Reset(f.victim.ip, peer.ip)
	}
}

func (f *fault) delay() {
	var heal []func()
	for _, peer := range f.somePeers() {
		limit := oneOf(f.rng, 100*time.Millisecond, time.Second, 2*time.Second)
		out, in := upTo(f.rng, limit), upTo(f.rng, limit)
		f.logf("%s to %s, and %s back", out, peer, in)
		heal = append(heal, f.sim.site.Delay(f.victim.ip, peer.ip, out), f.sim.site.Delay(peer.ip, f.victim.ip, in))
	}
	f.endAfter(heal...)
}

func (f *fault) pause() {
	if p := f.victim.running(); p.network != nil {
		f.endAfter(p.network.Pause())
	}
}
