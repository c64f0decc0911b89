//go:build soak

package soak

import (
	"github.com/sluicemq/sluice/test/harness/netns"
)

func spoilUplink(q netns.Quality) func(step) {
	return func(st step) {
		here, there := namespaces(st.hosts), namespaces(st.core.hosts)
		st.network.SetBetween(here, there, q)
		st.sleep(2 * st.hold) // often beyond the upstream's timeout
		st.network.SetBetween(here, there, netns.Quality{})
	}
}

func unplug(st step) {
	h := st.victim()
	h.Unplug()
	st.sleep(st.hold)
	h.Plug()
}

// partition cuts a host off from its peers, in one direction or in both. Clients still reach it.
func partition(st step) {
	h := st.victim()
	peers := namespaces(without(st.hosts, h))
	loss := pick(st.rng, []struct{ out, in float64 }{{1, 1}, {1, 0}, {0, 1}})
	for _, peer := range peers {
		st.network.Set(h.Host, peer, netns.Quality{Loss: loss.out})
		st.network.Set(peer, h.Host, netns.Quality{Loss: loss.in})
	}
	st.sleep(st.hold)
	st.network.SetBetween([]*netns.Host{h.Host}, peers, netns.Quality{})
}

func namespaces(hosts []*host) (all []*netns.Host) {
	for _, h := range hosts {
		all = append(all, h.Host)
	}
	return all
}
