package forward

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
)

// This file has the loop that finds the losses of idle sources. A source that sends finds its own. A server can lose
// acknowledged messages only across a restart, so a pass sends nothing while the driver knows of none.

// An Auditor is a Driver whose receivers can show that they have lost messages.
type Auditor interface {
	// Questions is called once, by New.
	Questions() Questions
}

// Questions are what the Core asks a driver in order to find losses. Each group of fields may be zero.
type Questions struct {
	// Inspect looks for a restart that no connection has shown. NextInspection returns when that is due, or the zero
	// time, from the times of the last inspection and the last acknowledgement.
	Inspect        func(ctx context.Context)
	NextInspection func(last, acknowledged time.Time) time.Time

	// FindCursor returns nil if the cursor is not this driver's, or the receiver's current process has confirmed it.
	FindCursor func(ctx context.Context, q *CursorQuery) (ReadCursor, error)
	// OneReceiver means that a cluster has a single store. One that takes its place is therefore owed all that its
	// cursors lack, also what went to an earlier cluster, whose backup it may be.
	OneReceiver bool

	// Doubts reports, from memory and with only leaf locks, whether a log may have lost its tail since it was checked.
	Doubts  func(LogID, *Tail) bool
	ReadEnd func(ctx context.Context, log LogID, known *Tail) (LogEnd, error)
	// Queued reports whether a message is stored in the RocketMQ queue that it is sent to.
	Queued func(*message.Message) bool
	// Cluster identifies a cluster with partitions.
	Cluster func(ctx context.Context) (ClusterID, error)

	// Parallel is how many cursors or logs may be read at once; default 1.
	Parallel int
}

const (
	// AuditInterval is the usual time between passes.
	AuditInterval = 30 * time.Second
	minAuditPause = time.Second
	// maxAuditPause bounds the time between passes that keep failing, as for a server that is gone.
	maxAuditPause = time.Hour
)

// auditSignals tell the loop what has happened since its last pass.
type auditSignals struct {
	wake         wake.Signal
	suspected    atomic.Bool
	acknowledged atomic.Pointer[time.Time]
}

// SuspectLoss says that a server may have restarted. A pass follows within AuditInterval.
func (c *Core) SuspectLoss() { c.audit.suspected.Store(true) }

// AuditNow is SuspectLoss for a server that can probably be reached.
func (c *Core) AuditNow() {
	c.SuspectLoss()
	c.audit.wake.Notify()
}

// runAudits makes passes until ctx ends. They follow an event closely, because they skip the sources that are busy.
// While each pass has to ask again, the pause grows to a quarter of the time since the last one that did not.
func (c *Core) runAudits(ctx context.Context) {
	backoff := wake.Backoff{Min: minAuditPause, Max: AuditInterval}
	inspected, settled := time.Now(), time.Now()
	var passed, retryAt time.Time
	var handovers uint64
	for unfinished := true; wake.Sleep(ctx, minAuditPause); {
		if c.untilInspection(inspected) <= 0 {
			c.questions.Inspect(ctx)
			if !unfinished { // only passes that have to ask again keep their pause
				retryAt = time.Time{}
			}
			inspected, unfinished = time.Now(), true
		}
		if now := c.ledger.Handovers(); c.audit.suspected.Swap(false) || now != handovers {
			handovers, settled, retryAt, unfinished = now, time.Now(), time.Time{}, true
		}
		if !time.Now().Before(retryAt) {
			withSources := unfinished || !c.audit.acknowledged.Load().Before(passed)
			passed = time.Now()
			r := c.pass(ctx, withSources)
			if !r.unconfirmed && r.err == nil {
				settled = time.Now()
			}
			if r.err != nil { // its own failures must not end the pause
				c.audit.wake.Clear()
			}
			unfinished = r.unconfirmed || r.skipped || r.err != nil
			retryAt = time.Now().Add(max(backoff.Next(), min(time.Since(settled)/4, maxAuditPause)))
		}
		pause := min(time.Until(retryAt), c.untilInspection(inspected), AuditInterval)
		if wake.SleepOr(ctx, pause-minAuditPause, c.audit.wake) {
			backoff.Reset()
		}
	}
}

// Audit inspects the receivers and makes a pass at once. It fails until a pass finds nothing to read or to repair.
// The driver must have Questions.Inspect.
func (c *Core) Audit(ctx context.Context) error {
	c.questions.Inspect(ctx)
	r := c.pass(ctx, true)
	if r.err == nil && r.unconfirmed {
		return errors.New("a cursor has to be read again")
	}
	for st := range c.ledger.allStates() {
		if st.snapshot().LostTo > 0 {
			return ErrRestart
		}
	}
	return r.err
}

func (c *Core) untilInspection(last time.Time) time.Duration {
	if next := c.questions.NextInspection; next != nil {
		if due := next(last, *c.audit.acknowledged.Load()); !due.IsZero() {
			return time.Until(due)
		}
	}
	return wake.Forever
}

// pass checks the logs that are in doubt, and then the cursors. It unpacks all sources only if asked to.
func (c *Core) pass(ctx context.Context, withSources bool) *round {
	r := c.newRound()
	if err := c.loadPartitions(ctx); err != nil {
		r.record("", err)
		return r
	}
	if c.questions.Doubts != nil {
		c.checkLogs(ctx, r, c.ledger.tails.Select(c.questions.Doubts), maxIntactChecks)
	}
	if c.questions.FindCursor != nil && (withSources || r.unconfirmed) {
		for st := range c.auditedStates() {
			if ctx.Err() == nil {
				c.checkSource(ctx, r, st)
			}
		}
	}
	r.wait()
	return r
}

// A round asks servers questions. The first one for each server goes alone, because its answer may settle the others,
// and none follows a failure. One goroutine calls its methods.
type round struct {
	group       errgroup.Group
	unconfirmed bool // it has read a cursor or found a loss, so the next pass must look again
	skipped     bool // a source or a log had to wait

	mu     sync.Mutex
	failed map[string]bool // has each server that has been asked
	err    error           // of a failed question
}

func (c *Core) newRound() *round {
	r := &round{failed: map[string]bool{}}
	r.group.SetLimit(max(c.questions.Parallel, 1))
	return r
}

func (r *round) outcome(server string) (failed, asked bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	failed, asked = r.failed[server]
	return failed, asked
}

func (r *round) record(server string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed[server], r.err = r.failed[server] || err != nil, cmp.Or(r.err, err)
}

func (r *round) ask(server string, question func() error) {
	switch failed, asked := r.outcome(server); {
	case !asked:
		r.record(server, question())
	case !failed:
		r.group.Go(func() error { r.record(server, question()); return nil })
	}
}

// wait returns when all questions have been answered.
func (r *round) wait() { _ = r.group.Wait() }
