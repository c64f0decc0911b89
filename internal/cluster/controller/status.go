package controller

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sluicemq/sluice/internal/cluster/election"
)

// The values of Status.State.
const (
	Uninitialized = "uninitialized"
	Follower      = "follower"
	Candidate     = "candidate"
	Leader        = "leader"
)

// Status is one controller's view of the cluster. Its texts may come from other hosts.
type Status struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	State   string `json:"state"`
	// Leader is the id of the Raft leader, and LeaderAdmin the address of its admin port.
	Leader      string `json:"leader,omitempty"`
	LeaderAdmin string `json:"leader_admin,omitempty"`
	// Voters are sorted by id. Before the controller is initialized, they are the configured ones.
	Voters []Voter                `json:"voters"`
	Groups []election.GroupStatus `json:"groups"`
	// Problem says what an operator must do. A minority of unreachable voters shows only in Voters.
	Problem string `json:"problem,omitempty"`
}

// ReachableVoters returns the number of voters that are Reachable.
func (s *Status) ReachableVoters() (n int) {
	for _, v := range s.Voters {
		if v.Reachable {
			n++
		}
	}
	return n
}

// A Voter is one controller's view of another, or of itself.
type Voter struct {
	ID           string `json:"id"`
	Address      string `json:"address"`
	AdminAddress string `json:"admin_address,omitempty"`
	Leader       bool   `json:"leader"`
	// Reachable is true if the voter responded to the last request, has its state and can write it. Otherwise, Problem says why not.
	Reachable bool   `json:"reachable"`
	Problem   string `json:"problem,omitempty"`
}

// Status returns at once. What it says about other voters is at most a sixth of Options.Timeout old, or half
// of it while one is silent.
func (c *Controller) Status() Status {
	s := c.clusterStatus()
	s.Groups = c.elector.Groups()
	return s
}

// clusterStatus is Status without the groups.
func (c *Controller) clusterStatus() Status {
	own := c.description()
	s := Status{ID: c.o.ID, Address: c.self.Address, State: c.state(&own), Leader: own.Leader}
	var repair string
	for _, server := range c.knownServers(own.Servers) {
		p := probe{description: own}
		if server.ID == c.o.ID {
			server.Address = c.self.Address
		} else {
			server.Address = c.addressOf(server)
			p = c.monitor.get(server.Address)
		}
		v := Voter{ID: server.ID, Address: server.Address, Leader: server.ID == own.Leader}
		if err := p.failure(server.ID); err != nil {
			v.Problem = err.Error()
		} else {
			v.AdminAddress, v.Problem = p.Admin, c.membershipProblem(&own, server, &p.description)
			repair = cmp.Or(repair, v.Problem)
		}
		if v.Reachable = v.Problem == ""; v.Leader {
			s.LeaderAdmin = v.AdminAddress
		}
		s.Voters = append(s.Voters, v)
	}
	s.Problem = cmp.Or(c.ownProblem(&own), c.quorumProblem(&s), repair, c.peersProblem(own.Servers))
	return s
}

func (c *Controller) state(own *description) string {
	switch m := c.member.Load(); {
	case own.Cluster == "":
		return Uninitialized
	case own.leads():
		return Leader
	case m != nil && (m.raft.State() == raft.Candidate || m.raft.State() == raft.Leader):
		return Candidate
	}
	return Follower
}

// knownServers returns the stored voters, or else the configured ones, which have no store.
func (c *Controller) knownServers(stored configuration) configuration {
	if len(stored) > 0 {
		return stored.latest()
	}
	if len(c.o.Peers) == 0 {
		return configuration{c.self}
	}
	var servers configuration
	for _, p := range c.o.Peers {
		servers = append(servers, server{ID: p.ID, Address: p.Address})
	}
	return servers
}

// membershipProblem says why the controller that responds at a server's address does not vote.
func (c *Controller) membershipProblem(own *description, s server, d *description) string {
	switch {
	case d.Fault != "":
		return fmt.Sprintf("voter %q cannot use its state: %s", s.ID, d.Fault)
	case s.Store == "":
		return ""
	case d.Cluster != "" && d.Cluster != own.Cluster:
		return fmt.Sprintf("voter %q belongs to another cluster: check its controller.peers, and restart it without its state directory", s.ID)
	case d.Store != s.Store:
		return fmt.Sprintf("voter %q has lost its state: %s", s.ID, c.readmission(s.ID))
	case d.Cluster == "" && !c.o.Bootstrap:
		return fmt.Sprintf("voter %q is not initialized: run 'sluice controller init' again", s.ID)
	case d.Cluster == "" || s.Joining:
		return fmt.Sprintf("the admission of voter %q is incomplete: %s", s.ID, c.readmission(s.ID))
	}
	return ""
}

// readmission says how a controller gets the vote of its id.
func (c *Controller) readmission(id string) string {
	if c.o.Bootstrap {
		return "the Raft leader admits it, which needs a majority of the voters; if a majority has lost its state, " + c.startOver()
	}
	return fmt.Sprintf("run 'sluice controller replace' for %q", id)
}

// ownProblem says why this controller takes no part in Raft, or may soon be unable to.
func (c *Controller) ownProblem(own *description) string {
	if own.Fault != "" {
		return "this voter cannot use its state, and keeps trying: " + own.Fault
	}
	if problem := c.exclusionProblem(own); problem != "" || own.Cluster != "" {
		return problem
	}
	if !c.o.Bootstrap {
		return "not initialized: run 'sluice controller init' on one voter once all have started"
	}
	if _, err := c.findFounders(c.lastProbes()); err != nil {
		return fmt.Sprintf("not initialized yet: %v", err)
	}
	return "not initialized yet: the voters are forming their cluster"
}

// exclusionProblem says why this controller has no vote in a cluster that exists.
func (c *Controller) exclusionProblem(own *description) string {
	if address := c.twinAddress(); address != "" {
		return fmt.Sprintf("another process runs as voter %q at %s: stop one of the two", c.o.ID, address)
	}
	for _, peer := range c.otherPeers() {
		p := c.monitor.get(peer.Address)
		switch stored := p.Servers.withID(c.o.ID); {
		case own.Leader != "" || len(p.Servers) == 0 || stored.hasVoter(c.self.Store):
		case own.Cluster == "" && len(stored) == 0:
			return fmt.Sprintf("not initialized, and %q belongs to a cluster without this voter: to change the set of voters, %s", p.ID, c.startOver())
		case own.Cluster == "":
			return "not initialized, and a cluster exists: " + c.readmission(c.o.ID)
		case own.Cluster == p.Cluster && p.Leader != "":
			return "this controller has no vote in its cluster: if another has replaced it, stop it; otherwise " + c.readmission(c.o.ID)
		case p.Leader != "":
			return fmt.Sprintf("this controller and %q belong to different clusters: check controller.peers, and restart this one without its state directory", p.ID)
		}
	}
	return ""
}

func (c *Controller) quorumProblem(s *Status) string {
	if s.Leader != "" {
		return ""
	}
	var missing []string
	for _, v := range s.Voters {
		if !v.Reachable {
			missing = append(missing, fmt.Sprintf("%q", v.ID))
		}
	}
	if 2*len(missing) < len(s.Voters) {
		return "no quorum yet: the voters are electing a Raft leader"
	}
	return fmt.Sprintf("no quorum: voters %s are missing, so no master can be elected. Start them, and check the links and the shared secret; if a majority has lost its state, %s", strings.Join(missing, ", "), c.startOver())
}

// peersProblem says how controller.peers differs from the stored voters. A difference of addresses lasts
// only if a voter is not at its configured one.
func (c *Controller) peersProblem(servers configuration) string {
	stored, configured := servers.peers(), c.o.Peers
	switch {
	case len(stored) == 0, len(stored) == 1 && len(configured) <= 1, slices.Equal(stored, configured):
		return ""
	case slices.EqualFunc(stored, configured, func(a, b Peer) bool { return a.ID == b.ID }):
		return fmt.Sprintf("controller.peers is %q, but the cluster uses %q: give all voters the same list, with the addresses at which they run", configured, stored)
	}
	return fmt.Sprintf("controller.peers is %q, but the cluster consists of %q: correct it; to change the set of voters, %s", configured, stored, c.startOver())
}

// A statusLog logs each new Raft leader, and each problem that lasts for delay.
type statusLog struct {
	log   *slog.Logger
	delay time.Duration

	leader          string
	problem, logged string
	since           time.Time // of problem
}

func (l *statusLog) update(s Status) {
	if s.Leader != l.leader && s.Leader != "" {
		l.log.Info("the controllers have a Raft leader", "leader", s.Leader)
	}
	if l.leader = s.Leader; s.Problem != l.problem {
		l.problem, l.since = s.Problem, time.Now()
	}
	if l.problem != l.logged && time.Since(l.since) >= l.delay {
		if l.logged = l.problem; l.problem != "" {
			l.log.Warn("the controller needs attention", "problem", l.problem)
		}
	}
}
