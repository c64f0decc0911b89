package controller

import (
	"context"
	"fmt"
	"slices"
)

// leaveLostCluster erases this voter's state if an operator has promoted this host by hand, and all other voters
// have lost theirs. No quorum of that cluster can form again, and its record of the group is out of date. The voters
// then found a new cluster, whose first election prefers the promoted replica for its higher term.
//
// Empty voters alone are no reason: their disks may only be unmounted, and this host may be behind them.
//
// It runs before Raft starts, and waits until another voter has state or all have none. Raft would have no quorum
// meanwhile either. A power cut leaves the old state or the empty one.
func (c *Controller) leaveLostCluster(ctx context.Context) error {
	if !c.o.Bootstrap || c.o.PromotedByHand == nil || !c.o.PromotedByHand() || c.clusterID() == "" || len(c.o.Peers) < 2 {
		return nil
	}
	var allEmpty bool
	c.poll(ctx, func() bool {
		var empty int
		for i, p := range c.lastProbes() {
			switch id := c.o.Peers[i].ID; {
			case id == c.o.ID, p.failure(id) != nil:
			case p.Cluster != "":
				return true
			case p.Fault == "" && slices.Equal(p.Peers, c.o.Peers):
				empty++
			}
		}
		allEmpty = empty == len(c.o.Peers)-1
		return allEmpty
	})
	if !allEmpty {
		return nil
	}

	c.admitting.Lock()
	defer c.admitting.Unlock()
	unadmitted := *c.identity.Load()
	unadmitted.Cluster = ""
	if err := c.storage.erase(unadmitted); err != nil {
		return fmt.Errorf("cannot erase the state of the lost cluster: %w", err)
	}
	c.o.Logger.Warn("this host was promoted by hand, and all other voters have lost their state; forming a new cluster")
	c.identity.Store(&unadmitted)
	c.admitted = make(chan struct{})
	c.monitor.refresh.Notify()
	return nil
}
