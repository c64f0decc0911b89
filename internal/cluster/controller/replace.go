package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sluicemq/sluice/internal/cluster/election"
)

// Replace gives the vote of the lost voter id to the controller that now runs under that id, and returns once
// that one has caught up. An empty address means the known one. For a voter that has moved with its state, it
// only stores the new address. It may run on any controller. A failed call may have taken effect, so a repeat
// succeeds and changes nothing if the controller is that voter already.
func (c *Controller) Replace(ctx context.Context, id, address string) error {
	if id == "" {
		return errors.New("name the voter to replace")
	}
	if _, _, err := net.SplitHostPort(address); err != nil && address != "" {
		return fmt.Errorf("the address %q is not host:port", address)
	}
	if id == c.o.ID {
		address = cmp.Or(address, c.self.Address)
	}
	ctx, cancel := context.WithTimeout(ctx, c.o.changeTimeout()+2*c.o.Timeout)
	defer cancel()
	leader, err := c.findLeader(ctx)
	if err != nil {
		return err
	}
	if _, err := c.call(ctx, leader, request{Operation: opReplace, Voter: Peer{id, address}}); err != nil {
		return fmt.Errorf("cannot replace %q: %w", id, err)
	}
	c.refreshPeers(ctx)
	return nil
}

// findLeader returns the address of the Raft leader. It waits for an election that is in progress.
func (c *Controller) findLeader(ctx context.Context) (address string, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeout)
	defer cancel()
	cluster := c.clusterID()
	found := c.poll(ctx, func() bool {
		peers := append(c.otherPeers(), Peer{c.o.ID, c.self.Address})
		i := slices.IndexFunc(c.probeAll(ctx, peers), func(p probe) bool { return p.leads() && (cluster == "" || p.Cluster == cluster) })
		if i >= 0 {
			address = peers[i].Address
		}
		return i >= 0
	})
	if !found {
		return "", fmt.Errorf("no quorum: replace needs a Raft leader. Start a majority of the voters; if their state is lost, %s", c.startOver())
	}
	return address, nil
}

func (c *Controller) replaceAsLeader(ctx context.Context, voter Peer) error {
	ctx, cancel := context.WithTimeout(ctx, c.o.changeTimeout())
	defer cancel()
	c.replacing.Lock()
	defer c.replacing.Unlock()
	m := c.member.Load()
	if m == nil || !m.leads() {
		return election.ErrNotLeader
	}
	old := m.configuration().withID(voter.ID)
	if len(old) == 0 {
		return fmt.Errorf("the voters are %q; to change the set of voters, %s", m.configuration().peers(), c.startOver())
	}
	voter.Address = cmp.Or(voter.Address, c.addressOf(old[len(old)-1]))
	successor, err := c.findSuccessor(ctx, voter, old)
	if err != nil {
		return err
	}
	if slices.Equal(old, configuration{successor}) && c.hasJoined(ctx, successor) {
		return nil
	}
	if err := c.swap(ctx, m, old, successor); err != nil {
		return fmt.Errorf("%w; run the command again", err)
	}
	c.o.Logger.Info("replaced a voter", "voter", voter.ID, "address", voter.Address)
	c.refreshPeers(ctx)
	return nil
}

// findSuccessor returns the controller that runs as voter, if it may take the place of the old servers.
func (c *Controller) findSuccessor(ctx context.Context, voter Peer, old configuration) (server, error) {
	var p probe
	p.description, p.err = c.describe(ctx, voter.Address)
	if err := p.failure(voter.ID); err != nil {
		return server{}, fmt.Errorf("start a controller with that id and without state at %s first: %w", voter.Address, err)
	}
	if p.Cluster != "" && p.Cluster != c.clusterID() {
		return server{}, fmt.Errorf("the controller at %s belongs to another cluster; check its controller.peers, and restart it without its state directory", voter.Address)
	}
	successor := server{ID: voter.ID, Store: p.Store, Address: voter.Address}
	for _, s := range old {
		if s.Joining || s == successor {
			continue
		}
		// A voter that has moved may still respond at its old address. A copy of it is another instance.
		d, err := c.describe(ctx, s.Address)
		if s.Store == c.self.Store {
			d, err = c.description(), nil
		}
		if err == nil && d.Store == s.Store && (d.Store != p.Store || d.Instance != p.Instance) {
			return server{}, fmt.Errorf("it is alive with its state at %s; stop it first", s.Address)
		}
	}
	return successor, nil
}

// swap changes the configuration. The successor first joins without a vote, so that its id stays known if
// a step fails. It gets the vote last, so that the quorum never depends on it while a lost voter counts too.
func (c *Controller) swap(ctx context.Context, m *member, old configuration, successor server) error {
	if _, err := c.call(ctx, successor.Address, request{Operation: opAdmit, Cluster: c.clusterID(), Store: successor.Store}); err != nil {
		return err
	}
	id, address := successor.raftID(), successor.raftAddress()
	if err := m.await(func(t time.Duration) raft.Future { return m.raft.AddNonvoter(id, address, 0, t) }); err != nil {
		return err
	}
	for _, s := range old {
		if s.Store == successor.Store {
			continue
		}
		if err := m.await(func(t time.Duration) raft.Future { return m.raft.RemoveServer(s.raftID(), 0, t) }); err != nil {
			return err
		}
	}
	if err := m.await(func(t time.Duration) raft.Future { return m.raft.AddVoter(id, address, 0, t) }); err != nil {
		return err
	}
	if !c.poll(ctx, func() bool { return c.hasJoined(ctx, successor) }) {
		return errors.New("the new voter has not received the log yet")
	}
	return nil
}

// hasJoined reports whether a voter has the entry that gives it its vote.
func (c *Controller) hasJoined(ctx context.Context, voter server) bool {
	d, err := c.describe(ctx, voter.Address)
	return err == nil && slices.Contains(d.Servers, voter)
}
