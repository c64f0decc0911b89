package kafka

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/forward"
	"github.com/sluicemq/sluice/internal/wake"
)

// This file finds losses while no source sends.

const (
	// auditInterval also keeps one connection open. A broker closes those that are idle for ten minutes.
	auditInterval = 4 * time.Minute
	firstPause    = time.Second
	shortPause    = 20 * time.Second
	longestPause  = time.Hour
	auditRequests = 16
)

// audit makes a pass after each interval and each broken connection, and soon after one that has met a busy source.
// While passes fail, the pause grows to shortPause, and then to a quarter of the time since the last good one.
func (d *Driver) audit(ctx context.Context) {
	var stored uint64 // at the last retry of transactions
	backoff := wake.Backoff{Min: firstPause, Max: shortPause}
	for pause, goodAt, dueAt := backoff.Next(), time.Now(), time.Now().Add(auditInterval); wake.Sleep(ctx, pause); {
		if !time.Now().Before(dueAt) {
			dueAt = time.Now().Add(auditInterval)
			d.cluster.breaks.Add(1)
			if now := d.Stats().Stored; now != stored && d.fallback.Load() != nil {
				stored = now
				d.retryTransactions(ctx)
			}
		}
		busy, failed := d.pass(ctx)
		if failed {
			pause = max(backoff.Next(), min(time.Since(goodAt)/4, longestPause))
			continue
		}
		wait := time.Until(dueAt)
		if busy {
			wait = min(wait, shortPause)
		}
		wake.SleepOr(ctx, wait, d.cluster.broken)
		backoff.Reset()
		pause, goodAt = backoff.Next(), time.Now()
	}
}

// pass checks the ends of partitions and the cursors of idle sources.
func (d *Driver) pass(ctx context.Context) (busy, failed bool) {
	if d.loadPositions(ctx) != nil {
		return false, true
	}
	complete := d.checkTails(ctx, d.tails.watched(false)) == nil
	var checks errgroup.Group
	var skipped, unreachable atomic.Bool
	checks.SetLimit(auditRequests)
	for st := range d.Ledger().AllStates() {
		if ctx.Err() != nil || unreachable.Load() {
			break
		}
		checks.Go(func() error {
			if err := d.checkSource(ctx, st); errors.Is(err, errBusy) {
				skipped.Store(true)
			} else if err != nil {
				unreachable.Store(true)
			}
			return nil
		})
	}
	_ = checks.Wait()
	return skipped.Load(), !complete || unreachable.Load()
}

// CheckCursor implements forward.CursorChecker.
func (d *Driver) CheckCursor(ctx context.Context, st *forward.State) { _ = d.checkSource(ctx, st) }

var errBusy = errors.New("the source is being sent")

// checkSource looks for a loss of a source. It holds no State across a network call, where a batch that is canceled
// would have to wait for it.
func (d *Driver) checkSource(ctx context.Context, st *forward.State) error {
	if !st.TryLock() {
		return errBusy
	}
	before, hasCursor, unchecked := st.Note, st.Idle() && st.Site.Broker == siteName, st.Unchecked()
	st.Unlock()
	resume := func(*forward.State, int64) {}
	if hasCursor && d.fallback.Load() == nil {
		table, err := d.table(ctx)
		if name := d.nameOf(&before); err == nil && before.Site.Continues(d.site.Cluster, siteName, &forward.Cursor{Store: table.store, Cursor: name}) {
			// A cursor that is behind may only lack its marker yet.
			s := d.source(before.Source)
			if cursor, _ := table.get(name); unchecked || cursor.next < before.Landed || s.unconfirmed(d.cluster.pool) {
				if err := s.busy.LockContext(ctx); err != nil {
					return err
				}
				defer s.busy.Unlock()
				resume, err = d.open(ctx, s, &before)
			}
		}
		if err != nil && d.forbidden(ctx, err) != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
	if !st.TryLock() {
		return errBusy
	}
	defer st.Unlock()
	if st.InFlight() > 0 || st.Note != before {
		return errBusy
	}
	resume(st, max(st.Acked, st.First))
	d.tails.applyLoss(st, d.hashes())
	return nil
}

// table returns the cursors. After their partition has lost records, it first checks all others.
func (d *Driver) table(ctx context.Context) (*cursorTable, error) {
	table, err := d.cursors.current(ctx, d.Ledger().Edge())
	if err == nil && d.lastTable.Load() != table {
		_ = d.checkTails(ctx, d.tails.watched(true)) // each is checked again before its next record
		d.lastTable.Store(table)
		d.cluster.broken.Notify()
	}
	return table, err
}

// checkTails compares the ends of the partitions that are due with their acknowledged offsets.
func (d *Driver) checkTails(ctx context.Context, partitions []partition) error {
	var checks errgroup.Group
	checks.SetLimit(auditRequests)
	breaks := d.cluster.breaks.Load()
	due := d.tails.due(breaks, partitions)
	if len(due) > 0 {
		if _, err := d.cluster.anyBroker(ctx); err != nil {
			return err
		}
	}
	for p, expected := range due {
		checks.Go(func() error {
			end, err := d.cluster.offset(ctx, p, latest)
			if errors.Is(err, errNoPartition) { // the topic has been created again, with fewer
				end, err = 0, nil
			}
			// A deleted or denied topic is its operator's decision. If it returns, its next record shows the loss.
			if _, missing := errors.AsType[*missingError](err); err == nil {
				d.tails.cut(p, expected, end)
			} else if !missing && !hasCode(err, kerr.TopicAuthorizationFailed) {
				return err
			}
			d.tails.checked(p, breaks)
			return nil
		})
	}
	return checks.Wait()
}
