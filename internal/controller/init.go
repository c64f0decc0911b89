package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// startOver is the remedy for a cluster that cannot be repaired. The replicas then elect as a new group does.
const startOver = "stop all controllers, remove their state directories, start them and run 'sluice controller init'"

// Init forms a cluster of Options.Peers, and returns once it has a Raft leader. All must be reachable and without
// state. It completes an earlier Init that failed half-way, and may run on several voters at once.
func (c *Controller) Init(ctx context.Context) error {
	if len(c.o.Peers) == 0 {
		return errors.New("the cluster exists already: a controller without controller.peers initializes itself")
	}
	ctx, cancel := context.WithTimeout(ctx, c.o.changeTimeout())
	defer cancel()
	founders, err := c.findFounders(ctx)
	if err != nil {
		return err
	}
	// Every Init takes the voters in the same order, so the first one decides between two that differ.
	for _, s := range founders {
		if _, err := c.call(ctx, s.Address, request{Operation: opAdmit, Cluster: founders.clusterID(), Store: s.Store, Founders: founders}); err != nil {
			return fmt.Errorf("cannot initialize %q at %s: %w; run 'sluice controller init' again", s.ID, s.Address, err)
		}
	}
	if !c.poll(ctx, func() bool { return c.description().Leader != "" }) {
		return errors.New("all voters are initialized, but they have no Raft leader yet; see 'sluice controller status'")
	}
	c.refreshPeers(ctx)
	return nil
}

// findFounders returns the first configuration, if the peers can form a new cluster.
func (c *Controller) findFounders(ctx context.Context) (configuration, error) {
	probes := c.probeAll(ctx, c.o.Peers)
	var founders configuration
	for i, p := range c.o.Peers {
		if err := probes[i].failure(p.ID); err != nil {
			return nil, fmt.Errorf("init needs every voter, and cannot reach %q at %s: %w", p.ID, p.Address, err)
		}
		if !slices.Equal(probes[i].Peers, c.o.Peers) {
			return nil, fmt.Errorf("controller.peers must be the same on every voter: %q has %q, and this one has %q", p.ID, probes[i].Peers, c.o.Peers)
		}
		founders = append(founders, server{ID: p.ID, Store: probes[i].Store, Address: p.Address})
	}
	empty := slices.IndexFunc(probes, func(p probe) bool { return p.Cluster == "" })
	other := slices.IndexFunc(probes, func(p probe) bool { return p.Cluster != "" && p.Cluster != founders.clusterID() })
	switch {
	case empty < 0:
		return nil, errors.New("the cluster exists already, and every voter has state; see 'sluice controller status'")
	case other < 0:
		return founders, nil
	case len(probes[other].Servers) > 0 && len(probes[other].Servers.withID(probes[empty].ID)) == 0:
		return nil, fmt.Errorf("a cluster of %q exists already; to change the set of voters, %s", probes[other].Servers.peers(), startOver)
	}
	return nil, fmt.Errorf("a cluster exists already on %q; run 'sluice controller replace' for %q, which has no state. If a majority of the voters have lost their state, %s",
		probes[other].ID, probes[empty].ID, startOver)
}

// admit makes this controller a member of a cluster, durably. Without founders, it waits for the Raft leader's log.
func (c *Controller) admit(cluster string, founders configuration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case cluster == "":
		return errors.New("the request names no cluster")
	case c.identity.Cluster == cluster:
		return nil
	case c.identity.Cluster != "":
		return fmt.Errorf("controller %q belongs to another cluster", c.o.ID)
	}
	admitted := c.identity
	admitted.Cluster = cluster
	err := c.bootstrap(founders)
	if err == nil {
		err = admitted.save(c.storage)
	}
	if err != nil {
		return fmt.Errorf("cannot write the state of controller %q: %w", c.o.ID, err)
	}
	c.identity = admitted
	close(c.admitted)
	c.monitor.refresh.Notify()
	return nil
}

// bootstrap writes Raft's first entry. It first removes what an interrupted admission left, which Raft has never seen.
func (c *Controller) bootstrap(founders configuration) error {
	if err := c.storage.DeleteRange(1, 1); err != nil {
		return err
	}
	if err := c.storage.SetUint64([]byte(termKey), 0); err != nil || len(founders) == 0 {
		return err
	}
	return raft.BootstrapCluster(c.raftConfig(), c.storage, c.storage, &snapshotStore{stable: c.storage}, nil, founders.raft())
}
