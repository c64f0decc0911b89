package fleet

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

// A broker holds an edge to its rate by delaying acknowledgements. The edge's window then adapts as it does to a slow
// link, whereas a rejected batch would be uploaded again. A sidecar that knows FieldRate also paces itself.

// FieldRate in the response to a batch or a report is the edge's limit in bytes per second, if it has one.
const FieldRate = "SLUICE_RATE"

const (
	// maxSilence, with silencePerByte for the size of a request, is within the time after which a sidecar takes a
	// connection without responses for dead; see link.Meter.
	maxSilence     = 6 * time.Second
	silencePerByte = 10 * time.Microsecond
	// maxDelay keeps the last request of a full window within its own timeout.
	maxDelay = time.Minute
	// maxDebt, in bytes, stops a sender that these delays cannot slow down enough. It is twice the largest window.
	maxDebt = 64 << 20
	// A request in Hold keeps its share of the memory budget, which other edges need too.
	maxHeld, maxHeldBytes = 16, 300 << 10
	// Smaller requests come from a small window. Holding them would delay the opening of cursors, which a sidecar takes
	// for a long round trip that needs a larger one.
	minHeldBytes = 48 << 10
)

// A Limiter holds one edge to its rate. It is safe for concurrent use, and a nil one sets no limit.
type Limiter struct {
	access Access
	edge   string
	held   *atomic.Int32 // requests of all edges in Hold

	mu     sync.Mutex
	rate   int64
	paidAt time.Time // when the rate will have covered all bytes so far
	// busyUntil is paidAt for four fifths of the rate. It runs ahead even if the edge paces itself.
	busyUntil time.Time
	// activeUntil is the same for a tenth of the rate.
	activeUntil time.Time
}

// Limiter returns the limiter of an enrolled edge.
func (t *Table) Limiter(edge string) *Limiter {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.limiters[edge] == nil {
		t.limiters[edge] = &Limiter{access: t.o.Access, edge: edge, held: &t.held}
	}
	return t.limiters[edge]
}

// Rate returns the bytes per second, or 0.
func (l *Limiter) Rate() int64 {
	if l == nil {
		return 0
	}
	return l.access.Rate(l.edge)
}

// debtLocked returns the time until paidAt. A new rate begins without debt.
func (l *Limiter) debtLocked() time.Duration {
	if rate := l.Rate(); rate != l.rate {
		l.rate, l.paidAt, l.busyUntil = rate, time.Time{}, time.Time{}
	}
	return max(time.Until(l.paidAt), 0)
}

// Check returns the response to an edge that is too far over its rate to send more, or nil.
func (l *Limiter) Check() error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if debt := l.debtLocked(); debt.Seconds()*float64(l.rate) > maxDebt {
		return protocol.Errorf(protocol.SystemBusy, "edge %s is far over its rate; to lift the limit, run at the core: sluice edge update %[1]s --rate 0", l.edge)
	}
	return nil
}

// A Pace is what a Limiter keeps of one connection. The zero value is ready.
type Pace struct {
	due      time.Time // of the last response
	caughtUp time.Time // when a request last had no need to be held
}

// Hold keeps a request from the store until the response before it is almost due, so that a large window is not stored
// at once. It does not stop the connection for longer than a sidecar tolerates.
func (l *Limiter) Hold(ctx context.Context, p *Pace, bytes int) {
	turn := p.due.Add(-time.Second)
	switch wait := time.Until(turn); {
	case wait <= 0 || bytes < minHeldBytes:
		p.caughtUp = time.Now()
	case bytes <= maxHeldBytes && wait <= maxSilence+maxHeldBytes*silencePerByte && time.Since(p.caughtUp) < maxDelay:
		defer l.held.Add(-1)
		if l.held.Add(1) <= maxHeld {
			l.Wait(ctx, turn)
		}
	}
}

// Charge counts a request, and returns when its response is due: when a link of this rate would have carried it. An
// earlier response would make the edge's window grow.
func (l *Limiter) Charge(p *Pace, bytes int) time.Time {
	const lead = 10 * time.Second // bounds how long the edge stays saturated after its last request
	if l == nil {
		return time.Time{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	debt := l.debtLocked()
	if l.rate == 0 {
		return time.Time{}
	}
	now, cost := time.Now(), time.Duration(bytes)*time.Second/time.Duration(l.rate)
	l.paidAt = now.Add(debt + cost)
	l.busyUntil = now.Add(min(max(l.busyUntil.Sub(now), 0)+cost*5/4, debt+cost+lead))
	l.activeUntil = now.Add(min(max(l.activeUntil.Sub(now), 0)+cost*10, debt+cost+MinInterval))
	p.due = now.Add(min(debt+cost, max(p.due.Sub(now), 0)+maxSilence+time.Duration(bytes)*silencePerByte, maxDelay))
	return p.due
}

// Wait returns when a response is due, or within a second of a change of the rate.
func (l *Limiter) Wait(ctx context.Context, due time.Time) {
	for rate := l.Rate(); rate > 0 && rate == l.Rate() && time.Now().Before(due) && ctx.Err() == nil; {
		wake.Sleep(ctx, min(time.Until(due), time.Second))
	}
}

// Announce adds FieldRate to a response, and returns it.
func (l *Limiter) Announce(resp *protocol.Command) *protocol.Command {
	if rate := l.Rate(); rate > 0 {
		resp.AddField(FieldRate, strconv.FormatInt(rate, 10))
	}
	return resp
}

// saturated reports whether the edge has been sending at about its rate. One that spreads the rate over broker groups
// reaches it at none, but reports that it is throttled, as it also does while a broker is busy.
func (l *Limiter) saturated(throttled bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rate == l.Rate() && (time.Until(l.busyUntil) > time.Second || throttled && time.Until(l.activeUntil) > time.Second)
}
