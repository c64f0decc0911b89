package controller

import (
	"context"
	"log/slog"
	"slices"
)

// reconcile makes the cluster match Options.Peers, after each pass of the monitor, until ctx ends. It only does
// what an operator would do with Init and Replace, so it passes their checks, and works with a leader of any version.
func (c *Controller) reconcile(ctx context.Context) {
	for c.monitor.updated.Wait(ctx) {
		if len(c.o.Peers) == 0 || c.diskFault() != "" || c.twinAddress() != "" {
			continue
		}
		changing, cancel := context.WithTimeout(ctx, c.o.changeTimeout())
		err := c.reconcileOnce(changing)
		cancel()
		if err != nil && ctx.Err() == nil {
			const message = "cannot update the controllers' voters; retrying"
			c.o.Logger.Log(ctx, c.quiet.level(slog.LevelInfo, message), message, "err", err)
		}
	}
}

func (c *Controller) reconcileOnce(ctx context.Context) error {
	probes := c.lastProbes()
	if c.o.Bootstrap && c.clusterID() == "" {
		if founders, err := c.findFounders(probes); err == nil {
			return c.found(ctx, founders)
		}
	}
	cluster := c.clusterID()
	at := slices.IndexFunc(probes, func(p probe) bool { return p.leads() && (cluster == "" || p.Cluster == cluster) })
	if at < 0 {
		return nil
	}
	leader := &probes[at].description
	for _, peer := range c.o.Peers {
		// Both the voter and the leader ask, because either may be of a version that does not.
		if (peer.ID == c.o.ID || leader.ID == c.o.ID) && c.needsReplace(leader, peer) {
			_, err := c.call(ctx, c.o.Peers[at].Address, request{Operation: opReplace, Voter: peer})
			return err
		}
	}
	return nil
}

// lastProbes returns the monitor's descriptions of Options.Peers, with a current one of this controller.
func (c *Controller) lastProbes() []probe {
	probes := make([]probe, len(c.o.Peers))
	for i, peer := range c.o.Peers {
		if peer.ID == c.o.ID {
			probes[i].description = c.description()
		} else {
			probes[i] = c.monitor.get(peer.Address)
		}
	}
	return probes
}

// needsReplace reports whether the controller at a configured address should take the place of the voter with its
// id: it is that voter and has moved, or, with Options.Bootstrap, that voter has lost its state. Its own
// configuration must have the same address, so that controllers whose Peers differ do not undo each other's changes.
func (c *Controller) needsReplace(leader *description, peer Peer) bool {
	p, stored := c.monitor.get(peer.Address), leader.Servers.withID(peer.ID)
	switch {
	case p.failure(peer.ID) != nil, p.Fault != "", !slices.Contains(p.Peers, peer), len(stored) == 0:
		return false
	case p.Cluster != "" && p.Cluster != leader.Cluster:
		return false
	case len(stored) == 1 && stored.hasVoter(p.Store) && p.Cluster != "":
		return stored[0].Address != peer.Address
	}
	return c.o.Bootstrap
}

// addressOf returns where to call a server: at its configured address, unless it responds at the stored one.
func (c *Controller) addressOf(s server) string {
	configured := c.o.peerAddress(s.ID)
	if p := c.monitor.get(s.Address); configured == "" || p.err == nil && p.Store == s.Store {
		return s.Address
	}
	return configured
}
