package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica/mirror"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// successorTimeout is how long a stopping master waits for the next election, which may need its own controller.
const successorTimeout = time.Second

var errNoElection = errors.New("no controller has named a master")

// elections connect a replica with the role Auto to its controllers, and carry out what they decide.
type elections struct {
	r      *Replica
	client *election.Client
	// adopted says that the store had state files before it had a term.
	adopted bool
	// elected is notified after each election.
	elected  wake.Signal
	stopping atomic.Bool
	// steadySince is when the controllers last gained or lost their leader, or began an election.
	steadySince atomic.Pointer[time.Time]
	// clockRightAt is when a report last found no fault with the clock.
	clockRightAt atomic.Pointer[time.Time]

	// set belongs to the last term that this replica won.
	set atomic.Pointer[controllerSet]

	claiming longlock.Mutex // held during claimOffice
	claims   int64
	claim    atomic.Pointer[election.Claim]
}

func newElections(r *Replica) (*elections, error) {
	if len(r.o.Controllers) == 0 || r.o.Async {
		return nil, errors.New("the role auto needs controllers and synchronous acknowledgements")
	}
	hasState, err := mirror.HasState(r.o.Store.FS, r.o.Store.Dir)
	e := &elections{r: r, adopted: hasState && r.meta.get().Term == 0, elected: wake.NewSignal()}
	e.steadySince.Store(new(time.Now()))
	e.client = election.NewClient(election.ClientOptions{Controllers: r.o.Controllers, Dial: e.dial, Report: e.report, Logger: r.log})
	return e, err
}

func (e *elections) dial(ctx context.Context, address string) (net.Conn, error) {
	return e.r.security.DialController(ctx, e.r.o.Network, address)
}

// PromotedByHand reports whether a replica with the role Auto was last a master without controllers, and has heard
// of no election since.
func (r *Replica) PromotedByHand() bool {
	saved := r.meta.get()
	return r.elections != nil && saved.ManualTerm > 0 && saved.ManualTerm == saved.LatestTerm
}

// reportChange tells the controllers, if there are any, that the replica's report has changed.
func (r *Replica) reportChange() {
	if r.elections != nil {
		r.elections.client.Notify()
	}
}

// run reports and obeys until ctx ends. The replica is stopping once running has ended.
func (e *elections) run(ctx, running context.Context) {
	defer context.AfterFunc(running, func() {
		e.stopping.Store(true)
		e.client.Notify()
	})()
	var reports sync.WaitGroup
	defer reports.Wait()
	reports.Go(func() { e.client.Run(ctx) })
	var known election.View
	_, _ = e.client.Await(ctx, func(v election.View) bool {
		news := v.Record.Term > known.Record.Term || v.Record.Fence > known.Record.Fence
		if news || v.Leader != known.Leader {
			e.steadySince.Store(new(time.Now()))
		}
		known = v
		if news {
			e.learn(&v.Record)
		}
		e.passHandOver()
		return false
	})
}

// passHandOver tells the running epoch, if there is one, that the controllers ask for the master's role.
func (e *elections) passHandOver() {
	if m, v := e.r.master.Load(), e.client.View(); m != nil && v.HandOver && v.Record.Term == e.r.meta.get().Term {
		m.takeOver.Notify()
	}
}

// learn acts on an election.
func (e *elections) learn(record *election.Record) {
	e.r.advanceTerm(record.LatestTerm(), nil, "another election is held", nil)
	e.elected.Notify()
	e.client.Notify()
}

// takeOffice makes this slave the master if it has been elected, and reports whether it did. The slave has
// stopped following, so the previous master can commit nothing more.
func (e *elections) takeOffice() bool {
	r, record := e.r, e.client.View().Record
	won := func(m *meta) bool {
		return record.Master == election.Copy{ID: r.o.ID, Store: m.Store} && record.Term > m.Term && record.Term >= m.LatestTerm && !m.Incomplete
	}
	store := r.store.Load()
	// A log that has lost its end since the report may lack records that other members had flushed.
	if saved := r.meta.get(); !won(&saved) || record.Incarnation != "" && record.Incarnation != store.incarnation {
		return false
	}
	if _, err := store.spool.FlushLocal(context.Background()); err != nil {
		r.log.Error("elected, but cannot flush the log", "err", err)
		return false
	}
	set := newControllerSet(r, e.client, &record)
	e.set.Store(set)
	err := r.meta.update(func(m *meta) {
		if !won(m) {
			return
		}
		m.Role, m.Term, m.LatestTerm, m.InSync = Master, record.Term, record.Term, idsOf(set.rosters[0].slaves)
		for _, member := range record.Members {
			if member.ID != r.o.ID && member.Address != "" {
				m.addPeer(wire.Peer{ID: member.ID, Address: member.Address})
			}
		}
	})
	e.client.Notify()
	if err != nil {
		r.log.Error("elected, but cannot save the master's role", "err", err)
	}
	if r.meta.get().Role != Master {
		return false
	}
	r.log.Warn("elected as master", "term", record.Term)
	return true
}

// masterAddresses returns where a slave looks for its master. Without current news it tries all peers.
func (e *elections) masterAddresses() (addresses []string) {
	view := e.client.View()
	if master := view.Record.Member(view.Record.Master); master.Address != "" && master.ID != e.r.o.ID {
		addresses = append(addresses, master.Address)
	}
	if view.Leader && view.Record.Term >= e.r.meta.get().LatestTerm {
		return addresses
	}
	return append(addresses, slices.DeleteFunc(e.r.addresses(), func(a string) bool { return slices.Contains(addresses, a) })...)
}

// awaitSuccessor lets a master that has stopped wait for the next election, if one is possible.
func (e *elections) awaitSuccessor() {
	saved := e.r.meta.get()
	if saved.Role != Master {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), successorTimeout)
	defer cancel()
	view, _ := e.client.Await(ctx, func(v election.View) bool { return v.Record.Term > saved.Term || !v.Leader || v.Problem != "" })
	if view.Record.Term > saved.Term {
		e.r.log.Info("handed the master's role over", "master", view.Record.Master.ID)
	}
}

// claimOffice asks the controllers to elect this replica, and waits until it is the master.
func (e *elections) claimOffice(ctx context.Context, force bool) error {
	e.claiming.Lock()
	defer e.claiming.Unlock()
	r, saved := e.r, e.r.meta.get() // so the claim does not depose a master that is elected during the wait
	before := e.client.AwaitLeader(ctx, election.ReconnectTime)
	if !before.Leader {
		return fmt.Errorf("no election is possible: %w, or they are not initialized; see 'sluice controller status'", errNoQuorum)
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	e.claims++
	e.claim.Store(&election.Claim{Number: e.claims, Term: saved.LatestTerm, Force: force})
	e.client.Notify()
	defer e.client.Notify()
	defer e.claim.Store(nil)
	for self := (election.Copy{ID: r.o.ID, Store: saved.Store}); ; {
		switch view, now := e.client.View(), r.meta.get(); {
		// A master that the controllers have forgotten needs a new term.
		case now.Role == Master && now.Term == view.Record.Term && (before.Problem == "" || now.Term > saved.Term):
			return nil
		case view.Refused == e.claims:
			return errors.New(view.Refusal)
		case view.Record.Term > saved.LatestTerm && view.Record.Master != self:
			return fmt.Errorf("replica %d has been elected meanwhile", view.Record.Master.ID)
		case !wake.Sleep(ctx, 10*time.Millisecond):
			return fmt.Errorf("not elected yet; see 'sluice controller status': %w", ctx.Err())
		}
	}
}
