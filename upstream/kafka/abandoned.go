package kafka

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"
)

const parallelAborts = 16

// abortAbandoned ends the transactions that were left open at a switch to NoTransactions. They would hold up consumers until
// their timeout. It precedes the first record of any source: a cluster that is restored aborts them again, and their markers
// must not take the offsets of lost records. The caller has locked no State.
func (d *Driver) abortAbandoned(ctx context.Context) error {
	timeout := d.created.Add(time.Duration(d.transactionMillis.Load()) * time.Millisecond)
	if !d.o.NoTransactions || d.aborted.Load() || time.Now().After(timeout) {
		return nil
	}
	return d.aborting.Do(ctx, func() error {
		if d.aborted.Load() {
			return nil
		}
		aborts, ctx := errgroup.WithContext(ctx)
		aborts.SetLimit(parallelAborts)
		for _, n := range d.Ledger().Notes() {
			mayBeOpen := n.Site.Broker == siteName && (n.Uncommitted || n.Sent > n.Acked)
			if mayBeOpen && time.Now().Before(timeout) {
				aborts.Go(func() error { return d.abort(ctx, n.Site.Cursor) })
			}
		}
		err := aborts.Wait()
		d.aborted.Store(err == nil)
		return err
	})
}

// abort ends the open transaction of a transactional id. A coordinator that refuses delays nothing.
func (d *Driver) abort(ctx context.Context, name string) error {
	last := producer{name: name}
	_, err := last.initialize(ctx, d.cluster, d.transactionMillis.Load())
	if isResponse(err) || isDefinite(err) {
		return nil
	}
	return err
}
