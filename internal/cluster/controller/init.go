package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// startOver returns the remedy for a cluster that cannot be repaired. The replicas then elect as a new group does.
func (c *Controller) startOver() string {
	const risk = " (that forgets which replicas are in sync, and loses messages if only an outdated one has data)"
	if c.o.Bootstrap {
		return "stop all controllers, remove their state directories and start them" + risk
	}
	return "stop all controllers, remove their state directories, start them and run 'sluice controller init'" + risk
}

// Init forms a cluster of Options.Peers, and returns once it has a Raft leader. All must be reachable and without
// state. It completes an earlier Init that failed half-way, and may run on several voters at once.
func (c *Controller) Init(ctx context.Context) error {
	if len(c.o.Peers) == 0 {
		return errors.New("the cluster exists already: a controller without controller.peers initializes itself")
	}
	ctx, cancel := context.WithTimeout(ctx, c.o.changeTimeout())
	defer cancel()
	founders, err := c.findFounders(c.probeAll(ctx, c.o.Peers))
	if err != nil {
		return err
	}
	if err := c.found(ctx, founders); err != nil {
		return fmt.Errorf("%w; run 'sluice controller init' again", err)
	}
	if !c.poll(ctx, func() bool { return c.description().Leader != "" }) {
		return errors.New("all voters are initialized, but they have no Raft leader yet; see 'sluice controller status'")
	}
	c.refreshPeers(ctx)
	return nil
}

// found admits the founders. Every caller takes them in the same order, so the first one decides between two that differ.
func (c *Controller) found(ctx context.Context, founders configuration) error {
	for _, s := range founders {
		if _, err := c.call(ctx, s.Address, request{Operation: opAdmit, Cluster: founders.clusterID(), Store: s.Store, Founders: founders}); err != nil {
			return fmt.Errorf("cannot initialize %q at %s: %w", s.ID, s.Address, err)
		}
	}
	return nil
}

// foundAlone initializes a controller that has no peers, if that has not been done.
func (c *Controller) foundAlone() error {
	if len(c.o.Peers) > 0 || c.clusterID() != "" {
		return nil
	}
	alone := configuration{c.self}
	return c.admit(alone.clusterID(), alone)
}

// findFounders returns the first configuration, if the probes of Options.Peers show that they can form a new cluster.
// That needs all of them: any one that is silent, or has the state of another cluster, may be the last with the records.
func (c *Controller) findFounders(probes []probe) (configuration, error) {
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
		return nil, fmt.Errorf("a cluster of %q exists already; to change the set of voters, %s", probes[other].Servers.peers(), c.startOver())
	}
	return nil, fmt.Errorf("a cluster exists already on %q; run 'sluice controller replace' for %q, which has no state. If a majority of the voters have lost their state, %s",
		probes[other].ID, probes[empty].ID, c.startOver())
}

// admit makes this controller a member of a cluster, durably. Without founders, it waits for the Raft leader's log.
func (c *Controller) admit(cluster string, founders configuration) error {
	c.admitting.Lock()
	defer c.admitting.Unlock()
	admitted := *c.identity.Load()
	switch {
	case cluster == "":
		return errors.New("the request names no cluster")
	case admitted.Cluster == cluster:
		return nil
	case admitted.Cluster != "":
		return fmt.Errorf("controller %q belongs to another cluster", c.o.ID)
	}
	admitted.Cluster = cluster
	err := c.bootstrap(founders)
	if err == nil {
		err = admitted.save(c.storage)
	}
	if err != nil {
		return fmt.Errorf("cannot write the state of controller %q: %w", c.o.ID, err)
	}
	c.identity.Store(&admitted)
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
