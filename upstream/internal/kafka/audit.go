package kafka

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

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

// audit makes a pass after each interval and each broken connection. While passes fail, the pause grows to
// shortPause, and then to a quarter of the time since the last clean one.
func (d *Driver) audit(ctx context.Context) {
	for pause, cleanAt, stored := firstPause, time.Now(), uint64(0); wake.Sleep(ctx, pause); {
		if !d.pass(ctx) {
			pause = max(min(2*pause, shortPause), min(time.Since(cleanAt)/4, longestPause))
			continue
		}
		select {
		case <-ctx.Done():
		case <-d.cluster.broken:
		case <-wake.Tick(auditInterval):
			if now := d.Stats().Stored; now != stored && d.fallback.Load() != nil {
				stored = now
				d.retryTransactions(ctx)
			}
			d.cluster.breaks.Add(1)
		}
		pause, cleanAt = firstPause, time.Now()
	}
}

// pass checks the ends of partitions and the cursors of idle sources. It reports whether it has left nothing out.
func (d *Driver) pass(ctx context.Context) (clean bool) {
	clean = d.checkTails(ctx, false)
	var checks errgroup.Group
	var incomplete atomic.Bool
	checks.SetLimit(auditRequests)
	for st := range d.Ledger().AllStates() {
		if ctx.Err() != nil || incomplete.Load() {
			break
		}
		if !st.TryLock() {
			clean = false
			continue
		}
		checks.Go(func() error {
			defer st.Unlock()
			if d.checkSource(ctx, st) != nil {
				incomplete.Store(true)
			}
			return nil
		})
	}
	_ = checks.Wait()
	return clean && !incomplete.Load()
}

// checkSource looks for a loss of a locked source. A cursor that seems to be behind may only lack its marker yet.
func (d *Driver) checkSource(ctx context.Context, st *forward.State) error {
	if st.InFlight() > 0 {
		return forward.ErrRestart
	}
	if st.Idle() && st.Site.Broker == siteName && d.fallback.Load() == nil {
		table, err := d.table(ctx)
		if err == nil {
			name := d.nameOf(st)
			cursor, _ := table.get(name)
			continues := st.Site.Continues(d.site.Cluster, siteName, &forward.Cursor{Store: table.store, Cursor: name})
			if continues && (st.Unchecked() || cursor.next < st.Landed) {
				err = d.open(ctx, st, max(st.Acked, st.First))
			}
		}
		if err != nil && d.forbidden(ctx, err, true) == nil {
			return err
		}
	}
	st.LoseBehindCursor(d.tails.takeLoss(st.Source))
	return nil
}

// table returns the cursors. After their partition has lost records, it first checks all others.
func (d *Driver) table(ctx context.Context) (*cursorTable, error) {
	table, err := d.cursors.current(ctx, d.Ledger().Edge())
	if err == nil && d.lastTable.Load() != table {
		d.checkTails(ctx, true)
		d.lastTable.Store(table)
		d.cluster.broken.Notify()
	}
	return table, err
}

// checkTails compares the ends of the partitions that are due with their acknowledged offsets, and reports whether all
// have responded.
func (d *Driver) checkTails(ctx context.Context, all bool) (complete bool) {
	var checks errgroup.Group
	checks.SetLimit(auditRequests)
	breaks := d.cluster.breaks.Load()
	due := d.tails.due(breaks, all)
	if len(due) > 0 {
		if _, err := d.cluster.anyBroker(ctx); err != nil {
			return false
		}
	}
	for p, expected := range due {
		checks.Go(func() error {
			end, err := d.cluster.offset(ctx, p, latest)
			// A deleted topic is its operator's decision. If it returns, its next record shows the loss.
			if _, missing := errors.AsType[*missingError](err); err != nil && !missing {
				return err
			} else if !missing {
				d.tails.cut(p, expected, end)
			}
			d.tails.checked(p, breaks)
			return nil
		})
	}
	return checks.Wait() == nil
}
