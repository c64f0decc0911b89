package http

import (
	"context"
	"time"

	"github.com/sluicemq/sluice/upstream/forward"
)

// An input can lose acknowledged messages only across a restart, which each response with a cursor shows.

const (
	// watchInterval is below maxIdle, so that watching needs no new connection.
	watchInterval = 45 * time.Second
	// watchTime is how long after the last message a power cut at the input can still lose it. Later probes are
	// verifyInterval apart.
	watchTime = 6 * watchInterval
)

// Questions implements forward.Auditor.
func (d *Driver) Questions() forward.Questions {
	return forward.Questions{
		Inspect:        func(ctx context.Context) { _ = d.probe(ctx) }, // Verify reports its result
		NextInspection: d.nextProbe, FindCursor: d.findCursor,
	}
}

func (d *Driver) nextProbe(last, acknowledged time.Time) time.Time {
	watched := max(last.Sub(acknowledged), 0)
	if watched >= watchTime || !d.mayKeepCursors() {
		return time.Time{}
	}
	return acknowledged.Add(watched + watchInterval)
}

func (d *Driver) findCursor(ctx context.Context, q *forward.CursorQuery) (read forward.ReadCursor, _ error) {
	if q.Site.Broker == siteName && q.Site.Boot != d.input.boot.Load() && d.mayKeepCursors() {
		read = func() (forward.Cursor, error) {
			c, err := d.claimCursor(ctx, q.Note)
			if err == nil && !q.Site.Continues(d.cluster(), siteName, &c) {
				err = forward.ErrNoCursor
			}
			return c, err
		}
	}
	return read, nil
}
