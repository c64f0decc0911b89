package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/memfs"
	"github.com/sluicemq/sluice/spool"
)

const (
	groupName    = "g"
	storeDir     = "/data"
	segmentBytes = 16 << 10
	port         = 7000
	voters       = 3
)

// A scope says which nodes the faults of a seed may hit.
type scope string

// Only faults of the first scope may cause an election.
const (
	anyNode         scope = "any node"
	onlySlaves      scope = "slaves"
	onlyControllers scope = "controllers"
)

// A layout is the deployment that a seed tests.
type layout struct {
	Replicas, MinInSync int
	// Beside puts each replica on the machine of a controller.
	Beside bool
	// Timeout is controller.timeout, and MaxLag replication.max_lag.
	Timeout, MaxLag time.Duration
	Latency         time.Duration
	Scope           scope
	// Amnesia makes a wipe hit all controllers at once, and no replica.
	Amnesia bool
	// Bootstrap lets the controllers form and repair their cluster without an operator.
	Bootstrap bool
}

func newLayout(rng *rand.Rand) layout {
	l := layout{
		Replicas: oneOf(rng, 2, 2, 2, 2, 3, 3, 3, 3, 3, 3, 4, 5), MinInSync: 1 + rng.IntN(2), Scope: anyNode,
		Timeout: oneOf(rng, 2*time.Second, 3*time.Second), MaxLag: oneOf(rng, time.Second, 3*time.Second),
		Latency: oneOf(rng, time.Millisecond, 5*time.Millisecond, 25*time.Millisecond),
	}
	if rng.IntN(8) == 0 {
		l.Scope = oneOf(rng, onlySlaves, onlyControllers)
	}
	l.Beside = l.Scope == anyNode && rng.IntN(2) == 0
	l.Amnesia = l.Scope == anyNode && rng.IntN(8) == 0
	return l
}

func oneOf[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func (n *node) address() string { return netip.AddrPortFrom(n.ip, port).String() }

func (s *simulation) addNodes() {
	add := func(kind string, id, machine int) *node {
		n := &node{
			sim: s, name: fmt.Sprint(kind, id), id: int64(id), machine: machine,
			ip: netip.AddrFrom4([4]byte{127, 0, 0, byte(1 + len(s.nodes))}), disk: memfs.New(), released: wake.NewSignal(),
		}
		s.nodes = append(s.nodes, n)
		return n
	}
	for id := 1; id <= s.Replicas; id++ {
		n := add("replica", id, id)
		n.open, s.replicas = n.openReplica, append(s.replicas, n)
	}
	for id := 1; id <= voters; id++ {
		n := add("controller", id, id)
		if !s.Beside {
			n.machine += s.Replicas
		}
		n.open, n.raft, s.controllers = n.openController, new(controller.MemoryState), append(s.controllers, n)
	}
}

func (n *node) openReplica(p *process) (func(context.Context) error, error) {
	s, log := n.sim, n.sim.log.With("node", n.name)
	o := replica.Options{
		Settings: replica.Settings{Role: replica.Auto, MinInSync: s.MinInSync},
		Group:    groupName, ID: n.id, Listen: n.address(), MaxLag: s.MaxLag, Network: p.network, Logger: log,
		Store:      spool.Options{Dir: storeDir, FS: p.fs, SegmentBytes: segmentBytes, QueueFileEntries: 200, Logger: log},
		NewService: func(store replica.Store) (replica.Service, error) { return newService(n, store) },
		NewStandby: func(store replica.Store) (replica.Standby, error) {
			n.locked(func() { p.spool = store.Spool })
			return &standby{reader{node: n, spool: store.Spool}}, nil
		},
	}
	for _, c := range s.controllers {
		o.Controllers = append(o.Controllers, c.address())
	}
	s.retention.limit(n, p, &o.Store)
	r, err := replica.Open(o)
	if err != nil {
		return nil, err
	}
	n.locked(func() { p.replica = r })
	return r.Run, nil
}

func (n *node) openController(p *process) (func(context.Context) error, error) {
	s := n.sim
	o := controller.Options{
		ID: n.name, Listen: n.address(), Timeout: s.Timeout, Bootstrap: s.Bootstrap, Memory: p.raft, Network: p.network, Logger: s.log.With("node", n.name),
	}
	for _, c := range s.controllers {
		o.Peers = append(o.Peers, controller.Peer{ID: c.name, Address: c.address()})
	}
	c, err := controller.Open(o)
	if err != nil {
		return nil, err
	}
	n.locked(func() { p.controller = c })
	return func(ctx context.Context) error {
		defer s.noteRecord(c)
		return errors.Join(c.Run(ctx), c.Close())
	}, nil
}

// hasCopy reports whether a replica's present disk is a certain copy.
func (n *node) hasCopy(c election.Copy) bool {
	return bytes.Contains(n.meta(), []byte(c.Store))
}

// meta returns the content of replica.json, or of its backup while it is being replaced.
func (n *node) meta() []byte {
	const path = storeDir + "/replica.json"
	if text := n.currentDisk().ReadFile(path); text != nil {
		return text
	}
	return n.currentDisk().ReadFile(path + ".bak")
}

// noteRecord keeps a controller's record of the group if it is the newest so far.
func (s *simulation) noteRecord(c *controller.Controller) {
	g, _ := c.Elector().Group(groupName)
	s.mu.Lock()
	defer s.mu.Unlock()
	if g.Term > s.newest.Term || g.Term == s.newest.Term && g.SetVersion >= s.newest.SetVersion {
		s.newest = g
	}
}

func (s *simulation) forgetRecord() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newest = election.GroupStatus{}
}

// initialize runs the operator's command if one is needed, and reports whether all controllers belong to a cluster afterwards.
func (s *simulation) initialize() bool {
	if c := s.controllers[0].running().controller; c != nil && !s.Bootstrap {
		s.log.Info("initializing the controllers", "err", c.Init(context.Background()))
	}
	return !slices.ContainsFunc(s.controllers, func(n *node) bool {
		c := n.running().controller
		return c == nil || c.Status().State == controller.Uninitialized
	})
}

// allVote reports whether each controller knows a Raft leader, and sees that all have their votes.
func (s *simulation) allVote() bool {
	all := true
	for _, n := range s.controllers {
		var st controller.Status
		if c := n.running().controller; c != nil {
			st = c.Status()
		}
		if slices.ContainsFunc(st.Voters, func(v controller.Voter) bool { return strings.Contains(v.Problem, "another cluster") }) {
			s.failf("two clusters: %s sees the voters %+v", n, st.Voters)
		}
		all = all && st.Leader != "" && st.ReachableVoters() == voters
	}
	return all
}

// record returns the newest record that any controller has applied. That may be one that has been killed since.
func (s *simulation) record() election.GroupStatus {
	for _, n := range s.controllers {
		if p := n.lastProcess(); p.controller != nil && !closed(p.exited) {
			s.noteRecord(p.controller)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

// inSync returns the replicas whose present disks are in the record's in-sync set.
func (s *simulation) inSync(record election.GroupStatus) (members []*node) {
	for _, r := range record.Replicas {
		if n := s.replicas[r.ID-1]; r.InSync && n.hasCopy(r.Copy) && !n.isRestored() {
			members = append(members, n)
		}
	}
	return members
}

// raftLeader returns a controller that believes that it leads, or nil.
func (s *simulation) raftLeader() *node {
	for _, n := range s.controllers {
		if c := n.running().controller; c != nil && c.Status().State == controller.Leader {
			return n
		}
	}
	return nil
}

// healthy reports whether the record's master serves, and all other replicas follow it and are in sync.
func (s *simulation) healthy() bool {
	record := s.record()
	return len(s.inSync(record)) == s.Replicas && !slices.ContainsFunc(s.replicas, func(n *node) bool {
		r := n.running().replica
		if r == nil {
			return true
		}
		st := r.Status()
		if n == s.history.masterOf(record.Term) {
			return st.Term != record.Term || st.State != replica.Serving || st.InSyncReplicas != s.Replicas
		}
		return st.Term != record.Term || st.State != replica.Following || !st.InSync
	})
}
