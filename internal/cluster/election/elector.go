package election

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// leadershipInterval is the pause between two looks at the Raft cluster.
const leadershipInterval = 100 * time.Millisecond

// progressInterval is the shortest time between two versions of a record that differ only in the progress within a term.
const progressInterval = 10 * time.Second

// maxCommits bounds the calls of Commit that run at once. Each takes a goroutine, and one more for each replica that
// is told of the result. Raft stores the records of concurrent calls with one flush.
const maxCommits = 64

// Options configure an Elector.
type Options struct {
	Table *Table
	// Commit replicates a Table.Put. It returns nil once that has succeeded in Table.
	Commit func(Record) error
	// Cluster returns the number of voters, and whether this controller leads them and has applied all earlier
	// entries. It must not block.
	Cluster func() (voters int, leader bool)
	// Fault, if not nil, returns View.Fault. It must not block.
	Fault func() string
	// Timeout is the silence after which a replica counts as down.
	Timeout time.Duration
	Logger  *slog.Logger // nil discards the log
}

// An Elector is one controller's part in elections. Its methods may be called concurrently.
type Elector struct {
	o       Options
	created time.Time
	clock   *clock.Clock
	hearing chan struct{} // a semaphore of maxHearing

	mu       sync.Mutex
	groups   map[string]*group // those with a connected replica
	sessions int
	commits  int      // running
	deferred []*group // those that wait for a commit to end, oldest first
	// current is the result of situation, which each heartbeat asks for.
	current situation
	// background has the commits and the writes of views. None starts once stopped is set.
	background sync.WaitGroup
	stopped    bool
}

// A group is the state of a group that is not stored.
type group struct {
	name     string
	sessions []*session // sorted by id
	// term and fence are the record's, which this controller has known since termSince.
	term, fence int64
	termSince   time.Time
	// lastJoin is when a replica last connected, and lastCommit when this controller last changed the record.
	lastJoin, lastCommit time.Time

	committing bool // also while deferred
	request    *request
	problem    string // the last one logged
}

// A request is a call of Elect.
type request struct {
	id   int64
	done chan error
}

// NewElector returns an Elector that knows of no live replica.
func NewElector(o Options) *Elector {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return &Elector{
		o: o, created: time.Now(), clock: clock.New(clock.Options{}),
		hearing: make(chan struct{}, maxHearing), groups: map[string]*group{},
	}
}

// Run follows changes of the Raft leadership until ctx ends. It then waits for the calls of Commit.
func (e *Elector) Run(ctx context.Context) {
	for led := false; wake.Sleep(ctx, leadershipInterval); {
		if _, leader := e.o.Cluster(); leader != led {
			led = leader
			e.mu.Lock()
			for _, g := range e.groups {
				e.review(g)
			}
			e.mu.Unlock()
		}
	}
	e.mu.Lock()
	e.stopped = true
	e.mu.Unlock()
	e.background.Wait()
}

// Changed reports that the record of a group has changed. It waits for no I/O.
func (e *Elector) Changed(name string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if g := e.groups[name]; g != nil {
		e.review(g)
	}
}

// situation gathers what is known about a group. The caller holds the mutex. The result is valid until the next call.
func (e *Elector) situation(g *group) *situation {
	now := time.Now()
	s := &e.current
	*s = situation{record: e.o.Table.Get(g.name), alive: s.alive[:0], young: now.Sub(e.created) < e.o.Timeout}
	if g.term != s.record.Term || g.fence != s.record.Fence {
		g.term, g.fence, g.termSince = s.record.Term, s.record.Fence, now
	}
	s.gathering, s.progressDue = now.Sub(g.lastJoin) < e.o.Timeout, now.Sub(g.lastCommit) >= progressInterval
	s.overdue = now.Sub(g.termSince) > 2*e.o.Timeout
	for _, c := range g.sessions {
		s.alive = append(s.alive, c.report)
		if claim := c.report.Claim; claim != nil && claim.Term >= s.record.Term && s.wanted == nil {
			s.wanted = &wish{c.report.ID, claim.Force}
		}
	}
	if g.request != nil {
		s.wanted = &wish{id: g.request.id}
	}
	if s.unfounded() && slices.ContainsFunc(s.alive, func(r Report) bool { return r.Declared }) {
		s.split = e.findSplit(g)
	}
	return s
}

// findSplit describes a member of the declared cluster that uses another group, or returns "". A second group would
// get a second master. The caller holds the mutex.
func (e *Elector) findSplit(g *group) string {
	for _, name := range slices.Sorted(maps.Keys(e.groups)) {
		for _, c := range e.groups[name].sessions {
			if name != g.name && c.report.Declared {
				return fmt.Sprintf("replica %d at %s is in the group %q instead of %q; give all members the same edge_id, broker.name and replication.group",
					c.report.ID, c.report.Address, name, g.name)
			}
		}
	}
	return ""
}

// review acts on a group's situation, and tells its replicas what has changed. The caller holds the mutex.
func (e *Elector) review(g *group) {
	if e.stopped {
		return
	}
	now := e.clock.Read()
	view := View{Revision: Revision, Record: e.o.Table.Get(g.name), Time: now.Time.UnixMilli()}
	if e.o.Fault != nil {
		view.Fault = e.o.Fault()
	}
	var d decision
	var s *situation
	if view.Voters, view.Leader = e.o.Cluster(); view.Leader {
		s = e.situation(g)
		d = s.decide()
		view.Record, view.HandOver, view.Problem = s.record, d.handOver, d.problem
		e.execute(g, d)
	}
	g.settleRequest(s, d)
	for _, c := range g.sessions {
		v := view
		if claim := c.report.Claim; claim != nil && d.refusal != "" && s.wanted.id == c.report.ID {
			v.Refused, v.Refusal = claim.Number, d.refusal
		}
		if c.offer(v, now.Wall) {
			e.background.Go(func() { e.flush(c) })
		}
	}
}

// execute commits a decision's record in the background. After a failure, the next report tries again.
func (e *Elector) execute(g *group, d decision) {
	if d.problem != g.problem {
		if g.problem = d.problem; d.problem != "" {
			e.o.Logger.Warn("group has no master", "group", g.name, "reason", d.problem)
		}
	}
	if d.next == nil || g.committing {
		return
	}
	if g.committing = true; e.commits == maxCommits {
		e.deferred = append(e.deferred, g)
		return
	}
	e.commits++
	g.lastCommit = time.Now()
	old := e.o.Table.Get(g.name)
	e.background.Go(func() {
		err := e.o.Commit(*d.next)
		switch {
		case err != nil:
			e.o.Logger.Debug("cannot commit a group's record", "group", g.name, "err", err)
		case d.next.Fence > old.Fence:
			e.o.Logger.Info("opened an election", "group", g.name, "term", d.next.Fence, "reason", d.cause)
		case d.next.Term > old.Term:
			e.o.Logger.Info("elected a master", "group", g.name, "master", d.next.Master.ID, "term", d.next.Term, "reason", d.cause)
		case !slices.Equal(d.next.InSync.Copies, old.InSync.Copies):
			e.o.Logger.Info("in-sync set changed", "group", g.name, "in_sync", ids(d.next.InSync.Copies))
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		e.commits--
		e.resumeDeferred()
		if g.committing = false; err == nil {
			e.review(g)
		}
	})
}

// resumeDeferred decides again for deferred groups, while commits are free. The caller holds the mutex.
func (e *Elector) resumeDeferred() {
	for len(e.deferred) > 0 && e.commits < maxCommits {
		g := e.deferred[0]
		e.deferred = slices.Delete(e.deferred, 0, 1)
		if g.committing = false; e.groups[g.name] == g {
			e.review(g)
		}
	}
}

// ErrNotLeader means that a controller cannot elect, because it is not the Raft leader.
var ErrNotLeader = errors.New("this controller is not the Raft leader")

// settleRequest ends a call of Elect that has a result. s is nil unless this is the Raft leader.
func (g *group) settleRequest(s *situation, d decision) {
	switch {
	case g.request == nil:
		return
	case s == nil:
		g.request.done <- ErrNotLeader
	case d.refusal != "":
		g.request.done <- errors.New(d.refusal)
	case s.record.Master.ID == g.request.id && d.cause == "" && !d.handOver:
		g.request.done <- nil
	default:
		return
	}
	g.request = nil
}

// Elect makes an in-sync replica the master, and returns once it is elected. A running master hands
// over first. A negative id selects the best slave.
func (e *Elector) Elect(ctx context.Context, name string, id int64) error {
	req := &request{id: id, done: make(chan error, 1)}
	g, err := e.submit(name, req)
	if err != nil {
		return err
	}
	select {
	case err := <-req.done:
		return err
	case <-ctx.Done():
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if g.request == req {
		g.request = nil
	}
	return fmt.Errorf("the master has not handed over yet: %w", ctx.Err())
}

func (e *Elector) submit(name string, req *request) (*group, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	g := e.groups[name]
	switch {
	case g == nil:
		return nil, fmt.Errorf("no replica of the group %q is connected", name)
	case g.request != nil:
		return nil, errors.New("another election of this group is in progress")
	case req.id < 0:
		s := e.situation(g)
		slaves := slices.DeleteFunc(s.ranked(s.members()), func(r Report) bool { return r.Copy == s.record.Master })
		if len(slaves) == 0 {
			return nil, fmt.Errorf("the group %q has no slave that is alive and in sync", name)
		}
		req.id = slaves[0].ID
	}
	g.request = req
	e.review(g)
	return g, nil
}
