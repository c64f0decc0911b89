package forward

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A Core makes a Sender of a Driver, which embeds it and adds Reset and Features. It is safe for concurrent use.
type Core struct {
	driver   Driver
	id       uint64
	ledger   *Ledger
	clones   *identity.Watch
	settings string        // see UseSettings
	closed   atomic.Bool   // the peer has closed a connection at a message since the last acknowledgement
	replays  atomic.Uint64 // counts acknowledgements of dead letters

	refusingSince atomic.Pointer[time.Time] // the receiver has refused every request since then; nil if not the last one
	failedProbes  atomic.Int64              // since it last stored a message

	guests    guestLedgers
	questions Questions
	audit     auditSignals
	loading   longlock.Attempt // guards loaded
	loaded    uint64           // 1 + Ledger.Handovers before the last loadPartitions

	stored, resent, duplicates, rejected, wire atomic.Uint64
}

var cores atomic.Uint64

// New returns the Core of a driver, with a ledger in memory.
func New(d Driver, log *slog.Logger) *Core {
	c := &Core{driver: d, id: cores.Add(1)}
	c.audit.wake, c.guests.all = wake.NewSignal(), map[*Ledger]bool{}
	c.audit.acknowledged.Store(new(time.Time))
	if auditor, ok := d.(Auditor); ok {
		c.questions = auditor.Questions()
	}
	c.UseLedger(memoryLedger(log))
	return c
}

// UseLedger replaces the ledger, before any other call.
func (c *Core) UseLedger(l *Ledger) {
	c.ledger, c.clones = l, cmp.Or(l.o.Process, identity.NewProcess(l.o.Edge)).NewWatch(l.o.Upstream)
}

// Clones returns the watch for other processes of the edge.
func (c *Core) Clones() *identity.Watch { return c.clones }

// watchClones makes the announcements that are due.
func (c *Core) watchClones(ctx context.Context) {
	announcer, ok := c.driver.(Announcer)
	if !ok || !c.ledger.OfSidecar() {
		return
	}
	c.clones.Run(ctx, c.ledger.AfterClaim, announcer.Announce)
}

// Ledger returns the delivery state of the upstream.
func (c *Core) Ledger() *Ledger { return c.ledger }

// Run runs the driver, saves the positions of acknowledged messages and looks for their loss, until ctx ends.
func (c *Core) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return c.driver.Serve(ctx) })
	group.Go(func() error { c.ledger.keepPositions(ctx); return nil })
	group.Go(func() error { c.watchClones(ctx); return nil })
	group.Go(func() error { c.runAudits(ctx); return nil })
	return group.Wait()
}

// CountWire adds the bytes of a request to Stats.WireBytes.
func (c *Core) CountWire(bytes int) { c.wire.Add(uint64(bytes)) }

// Stats counts what was sent.
func (c *Core) Stats() Stats {
	return c.ledger.withRanges(Stats{
		Stored: c.stored.Load(), Resent: c.resent.Load(), Duplicates: c.duplicates.Load(),
		Rejected: c.rejected.Load(), WireBytes: c.wire.Load(),
	})
}
