// Package edge is who a sidecar is to its upstreams, and what it knows to be there: its id, the
// epoch of its spool, a durable ledger for each upstream, and the comparison of both sides.
package edge

import (
	"cmp"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/protocol"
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
}

// An Edge is safe for concurrent use. It has no goroutine.
type Edge struct {
	o      Options
	epoch  string
	opened int64 // where the log ended then
	table  *statefile.Table[row, state]

	mu      sync.Mutex
	ledgers map[string]*upstream.Ledger
	senders map[string]upstream.Sender
	loaded  map[string][]*row // by upstream, until it has a ledger
	unsaved map[string]*row
	failing bool // the last save did not succeed
}

// state is the file edge.json.
type state struct {
	ID    string          `json:"id"`
	Epoch string          `json:"epoch"`
	Rows  map[string]*row `json:"rows"`
}

// A row is a note, or the ranges of an upstream.
type row struct {
	Upstream string           `json:"upstream"`
	Note     *upstream.Note   `json:"note,omitempty"`
	Ranges   []upstream.Range `json:"ranges,omitempty"`
}

func (r *row) key() string {
	if r.Note == nil {
		return r.Upstream
	}
	return r.Upstream + "/" + r.Note.Source.Key()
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
		was = &state{ID: newID(), Epoch: upstream.NewEpoch()}
		_ = file.Save(was, func() *state { return was }) // or with the first note, which says when it cannot
	}
	o.ID = cmp.Or(o.ID, was.ID)
	if err := cargo.CheckEdge(o.ID); err != nil {
		return nil, err
	}
	e := &Edge{o: o, epoch: was.Epoch, ledgers: map[string]*upstream.Ledger{}, senders: map[string]upstream.Sender{},
		loaded: map[string][]*row{}, unsaved: map[string]*row{}}
	_, e.opened, _ = o.Spool.Extent()
	maps.DeleteFunc(was.Rows, func(_ string, r *row) bool { return r == nil })
	for _, r := range was.Rows {
		e.loaded[r.Upstream] = append(e.loaded[r.Upstream], e.bounded(*r))
	}
	e.table = statefile.NewTable(protocol.DataVersion{}, was.Rows, statefile.TableOptions[row, state]{
		File: file, Now: time.Now,
		Form: func(_ protocol.DataVersion, rows iter.Seq2[string, *row]) *state {
			return &state{ID: was.ID, Epoch: e.epoch, Rows: maps.Collect(rows)}
		},
	})
	return e, nil
}

// bounded cuts what a note says may have been sent to what there was to send.
func (e *Edge) bounded(r row) *row {
	if r.Note != nil && r.Note.Source.Spooled() && e.o.Spool.Dispatched() >= e.opened {
		n, end := *r.Note, int64(0)
		if q := e.queue(n.Source); q != nil {
			end = q.Max()
		}
		n.Sent = min(n.Sent, end)
		r.Note = &n
	}
	return &r
}

func (e *Edge) queue(s upstream.Source) *spool.Queue {
	return e.o.Spool.LookupQueue([]byte(s.Topic), int32(s.Queue))
}

// newID does not rely on the host's name: whole fleets have the same.
func newID() string {
	end := "-" + strings.ToLower(upstream.NewEpoch()[:8])
	if host, err := os.Hostname(); err == nil && cargo.CheckEdge(host+end) == nil {
		return host + end
	}
	return "edge" + end
}

// ID is what forwarded messages carry as upstream.PropertyEdge.
func (e *Edge) ID() string { return e.o.ID }

// Epoch is that of the spool, with which its queues begin: another one when it is made anew.
func (e *Edge) Epoch() string { return e.epoch }

// Attach gives a sender the ledger of its upstream, before it is used. For the sender that is
// attached under that name it does nothing.
func (e *Edge) Attach(name string, sender upstream.Sender) {
	e.mu.Lock()
	defer e.mu.Unlock()
	user, ok := sender.(interface{ UseLedger(*upstream.Ledger) })
	if !ok || e.senders[name] == sender {
		return
	}
	user.UseLedger(e.ledgerLocked(name))
	e.senders[name] = sender
}

// Ledger returns the delivery state of an upstream, which need not be configured.
func (e *Edge) Ledger(name string) *upstream.Ledger {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.ledgerLocked(name)
}

func (e *Edge) ledgerLocked(name string) *upstream.Ledger {
	if e.ledgers[name] == nil {
		o := upstream.LedgerOptions{Edge: e.o.ID, Epoch: e.epoch, Upstream: name, Keeper: keeper{e, name}, Logger: e.o.Logger.With("upstream", name)}
		for _, r := range e.loaded[name] {
			if o.Ranges = append(o.Ranges, r.Ranges...); r.Note != nil {
				o.Notes = append(o.Notes, *r.Note)
			}
		}
		delete(e.loaded, name)
		e.ledgers[name] = upstream.NewLedger(o)
	}
	return e.ledgers[name]
}

// Close writes down exactly what was sent, when no Send is under way any more. Without it, or
// when that fails, the next start has more in doubt.
func (e *Edge) Close() {
	var changed []*row
	e.mu.Lock()
	ledgers := maps.Clone(e.ledgers)
	e.mu.Unlock()
	for name, ledger := range ledgers {
		for _, n := range ledger.Notes() {
			r := &row{Upstream: name, Note: &n}
			if was := e.table.View().Get(r.key()); was == nil || was.Note == nil || *was.Note != n {
				changed = append(changed, r)
			}
		}
	}
	e.keep(changed...)
	if err := e.table.Settle(); err != nil {
		e.o.Logger.Warn("the edge's ledger stays in its journal", "err", err)
	}
}

// keep saves rows, and with them those that could not be saved before.
func (e *Edge) keep(rows ...*row) {
	var saving map[string]*row
	err := e.table.Change(func(*statefile.View[row]) (map[string]*row, error) {
		e.mu.Lock()
		defer e.mu.Unlock()
		for _, r := range rows {
			e.unsaved[r.key()] = r
		}
		saving = maps.Clone(e.unsaved)
		return saving, nil
	})
	e.mu.Lock()
	defer e.mu.Unlock()
	if err == nil {
		maps.DeleteFunc(e.unsaved, func(key string, r *row) bool { return saving[key] == r })
	} else if !e.failing {
		e.o.Logger.Error("the edge's ledger is not saved; forwarding goes on, but a crash now can leave doubles that are not reported", "err", err)
	}
	e.failing = err != nil
}
