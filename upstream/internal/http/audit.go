package http

import (
	"context"
	"time"

	"github.com/sluicemq/sluice/internal/forward"
	"github.com/sluicemq/sluice/internal/wake"
)

// An input can lose acknowledged messages only across a restart. A source that sends finds that out by its stale
// ticket. This file checks the idle ones, once any request has shown a new process.

const (
	// watchInterval is below maxIdle, so that watching needs no new connection.
	watchInterval = 45 * time.Second
	watchProbes   = 6
)

// watchAfterSends probes the input for some minutes after the last message, when a power cut there can still lose it.
// Later probes are verifyInterval apart.
func (d *Driver) watchAfterSends(ctx context.Context) {
	for d.moved.Wait(ctx) {
		for left := watchProbes; left > 0; left-- {
			select {
			case <-time.After(watchInterval):
				_ = d.probe(ctx) // Verify reports its result
			case <-d.moved:
				left = watchProbes + 1
			case <-ctx.Done():
				return
			}
		}
	}
}

// runAudits checks cursors until ctx ends.
func (d *Driver) runAudits(ctx context.Context) {
	backoff := wake.Backoff{Min: time.Second, Max: verifyInterval}
	for d.audit.Wait(ctx) {
		for failures := 0; ctx.Err() == nil && d.Ledger().Repairs() && !d.checkIdle(ctx); failures++ {
			if wake.SleepOr(ctx, backoff.Delay(failures), d.audit) {
				failures = 0
			}
		}
	}
}

// checkIdle checks the cursors that the input's current process has not confirmed, and reports whether none is left.
func (d *Driver) checkIdle(ctx context.Context) (done bool) {
	d.input.mu.Lock()
	boot := d.input.boot
	d.input.mu.Unlock()
	done = true
	for st := range d.Ledger().AllStates() {
		st.Lock()
		var err error
		if st.Site.Broker == siteName && st.Site.Boot != boot {
			done = done && st.InFlight() == 0
			err = d.check(ctx, st)
		}
		if st.Unlock(); err != nil {
			return false
		}
	}
	return done
}

// check compares the cursor of a locked source with what the input has acknowledged, if the source is idle.
func (d *Driver) check(ctx context.Context, st *forward.State) error {
	if !st.Idle() || st.Site.Broker != siteName || !d.mayKeepCursors() {
		return nil
	}
	st.Ticket = 0
	c, err := d.openCursor(ctx, d.Ledger().SourceName(&st.Note))
	if err == nil {
		err = d.Ledger().AfterClaim()
	}
	if err != nil {
		return err
	}
	if st.Site.Continues(d.cluster(), siteName, &c) && !st.CheckLoss(&c) {
		st.Landed = c.Next
		st.Adopt(&c)
	}
	st.Site.Boot = c.Boot
	return nil
}

// CheckCursor implements forward.CursorChecker.
func (d *Driver) CheckCursor(ctx context.Context, st *forward.State) {
	st.Lock()
	defer st.Unlock()
	_ = d.check(ctx, st)
}
