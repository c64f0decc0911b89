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
	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/forward"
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
	// IDPrefix takes the place of the host's name in the default ID.
	IDPrefix string
}

// An Edge is safe for concurrent use. It has no goroutine.
type Edge struct {
	o       Options
	header  header
	opened  int64 // where the log ended then
	table   *forward.Table
	process *identity.Process

	// The table's Saver guards these.
	file    *statefile.File[state]
	unsaved header // of the next change; it has the copies until a save succeeds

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
	file := statefile.New(o.FS, filepath.Join(o.Dir, "edge.json"), o.Logger, (*state).check)
	was, _, err := file.LoadOrSetAside(time.Now())
	if err != nil {
		return nil, fmt.Errorf("cannot open the record of what was forwarded: %w", err)
	}
	if was == nil {
		was = &state{header: header{ID: newID(o.IDPrefix), Epoch: forward.NewEpoch()}}
	}
	o.ID = cmp.Or(o.ID, was.ID)
	if err := cargo.CheckEdge(o.ID); err != nil {
		return nil, err
	}
	e := &Edge{
		o: o, ledgers: map[string]*forward.Ledger{}, senders: map[string]forward.Sender{},
		file: file, process: identity.NewProcess(o.ID),
	}
	_, e.opened, _ = o.Spool.Extent()
	was.Copies = was.Copies.started(placeOf(o.Dir), e.opened, o.ID)
	e.header, e.unsaved = was.header, was.header
	e.table = forward.NewTable(e.save, o.Logger)
	e.table.Load(was.Rows, e.boundedSent)
	was.Rows = nil                               // the file keeps a reference to what it has loaded
	if err := e.table.Saver.Save(); err == nil { // or the next start would look like a roll-back
		e.process.SetLineage(e.header.Copies.Lineage)
	}
	o.Spool.BeforeCursorSave(e.table.SavePositions)
	return e, nil
}

// SaveAcknowledged makes durable what the upstreams have acknowledged of some queues. A failure is only logged.
func (e *Edge) SaveAcknowledged(queues []*spool.Queue) {
	for _, q := range queues {
		e.table.StageLanded(q.Topic(), int(q.ID()))
	}
	e.table.SavePositions()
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
	was, _ := statefile.ReadCopy(fsys, filepath.Join(dir, "edge.json"), (*state).check)
	if was == nil {
		return newID("")
	}
	id := was.ID
	if c := was.Copies; c != nil && len(c.Edges) > 0 {
		id = c.Edges[len(c.Edges)-1]
	}
	if id == except {
		return newID("")
	}
	return id
}

// newID does not rely on the host's name: whole fleets have the same.
func newID(prefix string) string {
	end := "-" + strings.ToLower(forward.NewEpoch()[:8])
	if prefix == "" {
		prefix, _ = os.Hostname() // it stays empty after an error
	}
	if prefix != "" && cargo.CheckEdge(prefix+end) == nil {
		return prefix + end
	}
	return "edge" + end
}

// ID is what forwarded messages carry as forward.PropertyEdge.
func (e *Edge) ID() string { return e.o.ID }

// Epoch is that of the spool, with which its queues begin: another one when it is made anew.
func (e *Edge) Epoch() string { return e.header.Epoch }

// Clones returns the part that reports another live sidecar with this id.
func (e *Edge) Clones() health.Part { return e.process }

// CopyAt returns the message.Message.CopyID of the record at a log offset.
func (e *Edge) CopyAt(logOffset int64) uint64 {
	if !e.o.CopyIDs {
		return 0
	}
	return e.header.Copies.at(logOffset)
}

// Attach gives a sender the ledger of its upstream, before it is used. For the sender that is
// attached under that name it does nothing.
func (e *Edge) Attach(name string, sender forward.Sender) {
	e.mu.Lock()
	defer e.mu.Unlock()
	useLedger := sender.Features().UseLedger
	if useLedger == nil || e.senders[name] == sender {
		return
	}
	useLedger(e.ledgerLocked(name))
	e.senders[name] = sender
}

// Ledger returns the delivery state of an upstream, which need not be configured.
func (e *Edge) Ledger(name string) *forward.Ledger {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.ledgerLocked(name)
}

func (e *Edge) ledgerLocked(name string) *forward.Ledger {
	if e.ledgers[name] == nil {
		edges := e.header.Copies.Edges
		e.ledgers[name] = e.table.NewLedger(forward.LedgerOptions{
			Edge: e.o.ID, EdgePrefix: e.o.IDPrefix, FormerEdges: edges[:len(edges)-1], Epoch: e.header.Epoch, Opened: e.opened, Upstream: name,
			FS: e.o.FS, DriverDir: filepath.Join(e.o.Dir, "lanes"),
			Fingerprint: e.fingerprint, Fence: e.fence, Process: e.process, Logger: e.o.Logger.With("upstream", name),
		})
	}
	return e.ledgers[name]
}

// Close writes down exactly what was sent, when no Send is under way any more. Without it, or
// when that fails, the next start has more in doubt.
func (e *Edge) Close() {
	e.mu.Lock()
	ledgers := maps.Clone(e.ledgers)
	e.mu.Unlock()
	for _, ledger := range ledgers {
		ledger.StageExact()
	}
	e.table.SavePositions()
	e.o.Spool.BeforeCursorSave(nil)
	if e.table.Saver.Err() != nil {
		return
	}
	e.table.Saver.Lock()
	defer e.table.Saver.Unlock()
	if err := e.file.Settle(e.whole); err != nil {
		e.o.Logger.Warn("cannot compact the record of what was forwarded; keeping its journal", "err", err)
	}
}
