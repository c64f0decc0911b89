// Package edge is who a sidecar is to its upstreams, and what it knows to be there: its id, the
// epoch of its spool, a durable ledger for each upstream, and the comparison of both sides.
package edge

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/forward"
	"github.com/sluicemq/sluice/internal/health"
	"github.com/sluicemq/sluice/internal/identity"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream"
)

// Options configure an Edge.
type Options struct {
	Dir    string // of the spool: the file is to share its fate
	Spool  *spool.Spool
	ID     string       // default: the host's name and a random end, chosen once
	FS     segment.FS   // nil: the operating system's
	Logger *slog.Logger // nil: discard
	// CopyIDs promises that the caller sets the CopyID of each message that it forwards; see CopyAt.
	CopyIDs bool
}

// An Edge is safe for concurrent use. It has no goroutine.
type Edge struct {
	o       Options
	epoch   string
	opened  int64 // where the log ended then
	store   *store
	process *identity.Process

	mu      sync.Mutex
	ledgers map[string]*forward.Ledger
	senders map[string]forward.Sender
	fence   forward.Fence // nil unless the spool is replicated
}

// Open reads what the edge knows, before the spool takes new messages. Without a file that can be
// read it has a new epoch.
func Open(o Options) (*Edge, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.FS == nil {
		o.FS = segment.OS()
	}
	file := statefile.New(o.FS, filepath.Join(o.Dir, "edge.json"), o.Logger, func(s *state) error { return cargo.CheckEdge(s.ID) })
	was, _, err := file.LoadOrSetAside(time.Now())
	if err != nil {
		return nil, fmt.Errorf("open the edge's ledger: %w", err)
	}
	if was == nil {
		was = &state{ID: newID(), Epoch: forward.NewEpoch()}
	}
	o.ID = cmp.Or(o.ID, was.ID)
	if err := cargo.CheckEdge(o.ID); err != nil {
		return nil, err
	}
	e := &Edge{
		o: o, epoch: was.Epoch, ledgers: map[string]*forward.Ledger{}, senders: map[string]forward.Sender{},
		store: newStore(file, was, o.Logger), process: identity.NewProcess(o.ID),
	}
	_, e.opened, _ = o.Spool.Extent()
	for name, n := range was.Rows.allNotes() {
		if sent := e.boundedSent(&n); sent != n.Sent {
			n.Sent = sent
			was.Rows.setNote(name, n)
		}
	}
	c := was.Copies.started(placeOf(o.Dir), e.opened, o.ID)
	if err := e.store.keepCopies(c); err == nil { // or the next start would look like a roll-back
		e.process.SetLineage(c.Lineage)
	}
	o.Spool.BeforeCursorSave(e.savePositions)
	return e, nil
}

// savePositions saves where the upstreams have stored the messages that cursors have passed.
func (e *Edge) savePositions() {
	e.mu.Lock()
	ledgers := maps.Clone(e.ledgers)
	e.mu.Unlock()
	for _, ledger := range ledgers {
		ledger.SavePositions()
	}
}

// boundedSent cuts what a note says may have been sent to what there was to send.
func (e *Edge) boundedSent(n *forward.Note) int64 {
	if !n.Source.Spooled() || e.o.Spool.Dispatched() < e.opened {
		return n.Sent
	}
	if q := e.queue(n.Source); q != nil {
		return min(n.Sent, q.Max())
	}
	return 0
}

func (e *Edge) queue(s forward.Source) *spool.Queue {
	return e.o.Spool.LookupQueue([]byte(s.Topic), int32(s.Queue))
}

// DefaultID returns the id under which the spool in dir has run, unless that is except. Otherwise it makes a new one.
func DefaultID(fsys segment.FS, dir, except string) string {
	was, _ := statefile.ReadCopy(fsys, filepath.Join(dir, "edge.json"), func(s *state) error { return cargo.CheckEdge(s.ID) })
	if was == nil {
		return newID()
	}
	id := was.ID
	if c := was.Copies; c != nil && len(c.Edges) > 0 {
		id = c.Edges[len(c.Edges)-1]
	}
	if id == except {
		return newID()
	}
	return id
}

// newID does not rely on the host's name: whole fleets have the same.
func newID() string {
	end := "-" + strings.ToLower(forward.NewEpoch()[:8])
	if host, err := os.Hostname(); err == nil && cargo.CheckEdge(host+end) == nil {
		return host + end
	}
	return "edge" + end
}

// ID is what forwarded messages carry as forward.PropertyEdge.
func (e *Edge) ID() string { return e.o.ID }

// Epoch is that of the spool, with which its queues begin: another one when it is made anew.
func (e *Edge) Epoch() string { return e.epoch }

// Clones returns the part that reports another live sidecar with this id.
func (e *Edge) Clones() health.Part { return e.process }

// CopyAt returns the message.Message.CopyID of the record at a log offset.
func (e *Edge) CopyAt(logOffset int64) uint64 {
	if !e.o.CopyIDs {
		return 0
	}
	return e.store.state.Copies.at(logOffset) // only Open changes it
}

// Attach gives a sender the ledger of its upstream, before it is used. For the sender that is
// attached under that name it does nothing.
func (e *Edge) Attach(name string, given upstream.Sender) {
	e.mu.Lock()
	defer e.mu.Unlock()
	sender := upstream.Adapt(given)
	useLedger := sender.Features().UseLedger
	if useLedger == nil || e.senders[name] == sender {
		return
	}
	useLedger(e.ledgerLocked(name))
	e.senders[name] = sender
}

// Ledger returns the delivery state of an upstream, which need not be configured.
func (e *Edge) Ledger(name string) *upstream.Ledger {
	e.mu.Lock()
	defer e.mu.Unlock()
	return (*upstream.Ledger)(e.ledgerLocked(name))
}

func (e *Edge) ledgerLocked(name string) *forward.Ledger {
	if e.ledgers[name] == nil {
		o := forward.LedgerOptions{Edge: e.o.ID, Epoch: e.epoch, Opened: e.opened, Upstream: name, Keeper: keeper{e, name}, Fence: e.fence, Process: e.process, Logger: e.o.Logger.With("upstream", name)}
		edges := e.store.state.Copies.Edges // only Open changes them
		o.FormerEdges = edges[:len(edges)-1]
		o.Notes, o.Ranges = e.store.load(name)
		e.ledgers[name] = forward.NewLedger(o)
	}
	return e.ledgers[name]
}

// Close writes down exactly what was sent, when no Send is under way any more. Without it, or
// when that fails, the next start has more in doubt.
func (e *Edge) Close() {
	e.o.Spool.BeforeCursorSave(nil)
	e.mu.Lock()
	ledgers := maps.Clone(e.ledgers)
	e.mu.Unlock()
	e.store.settle(func(name string, saved forward.Note) forward.Note {
		if ledger := ledgers[name]; ledger != nil {
			if n, ok := ledger.Note(saved.Source); ok {
				return n
			}
		}
		return saved
	})
}
