package streams

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

const ledgerFile = "streams.json"

// The ledger is the book and its file. It is read by anybody, and changed under Table.work.
type ledger struct {
	file    *state.File
	book    atomic.Pointer[book]
	unsaved bool
	savedAt time.Time
	lagging bool // the file lacks a change that can wait for the next write
}

func openLedger(f *state.File) (*ledger, error) {
	b, err := state.LoadJSON[book](f, nil)
	l := &ledger{file: f, unsaved: b == nil} // it takes its room while there is some
	l.book.Store(cmp.Or(b, new(book)))
	return l, err
}

func (l *ledger) read() *book { return l.book.Load() }

// write makes a change durable, and only then lets it count.
func (l *ledger) write(change func(*book)) error {
	b := l.read().clone()
	change(b)
	err := l.file.Save(state.JSON(b))
	endSuspensions := func() { b.endSuspensions(func(_ string, s Suspension) bool { return !s.due() }) }
	for _, shrink := range []func(){func() { b.forget(0) }, b.condense, endSuspensions} {
		if segment.NoSpace(err) {
			shrink()
			err = l.file.Save(state.JSON(b))
		}
	}
	if l.unsaved = err != nil; l.unsaved { // the file may have either version
		return fmt.Errorf("cannot save the list of gaps: %w", err)
	}
	l.book.Store(b)
	l.savedAt, l.lagging = time.Now(), false
	return nil
}

// noteLazily lets a change count at once, and leaves it to the next write or to a clean shutdown.
func (l *ledger) noteLazily(change func(*book)) {
	unsaved := l.unsaved
	l.note(change)
	l.unsaved, l.lagging = unsaved, true
}

// note lets a change count at once; flush makes it durable.
func (l *ledger) note(change func(*book)) {
	b := l.read().clone()
	change(b)
	l.book.Store(b)
	l.unsaved = true
}

func (l *ledger) flush() error {
	if !l.unsaved {
		return nil
	}
	return l.write(func(*book) {})
}

// Gaps is what the ledger says.
type Gaps struct {
	Gaps      []Gap                     `json:"gaps"`                // the newest, oldest first
	Published int64                     `json:"published"`           // up to this Number they are in GapTopic
	Lost      map[string]map[Cause]Loss `json:"lost"`                // all, by stream
	Streams   []string                  `json:"streams"`             // the names of all, also of those that are no longer configured
	Truncated bool                      `json:"truncated,omitempty"` // older records are only in GapTopic
}

func (b *book) report() Gaps {
	names := slices.AppendSeq([]string{DefaultStream}, maps.Keys(b.Lost))
	for _, p := range slices.Concat(b.Policies, b.Draining) {
		names = append(names, p.Name)
	}
	slices.Sort(names)
	truncated := int64(len(b.Gaps)-len(b.waiting())) < b.Published
	return Gaps{append([]Gap{}, b.Gaps...), b.Published, cloneTables(b.Lost), slices.Compact(names), truncated}
}

// Gaps returns what the ledger says now.
func (t *Table) Gaps() Gaps { return t.ledger.read().report() }

// Dropped returns the messages lost since the store was created, and when the newest of the recent gap records
// began, or the zero time. Superseded messages do not count.
func (t *Table) Dropped() (messages int64, newest time.Time) {
	b := t.ledger.read()
	for _, byCause := range b.Lost {
		for cause, loss := range byCause {
			if cause != Superseded {
				messages += loss.Messages
			}
		}
	}
	for i := range b.Gaps {
		if b.Gaps[i].Cause != Superseded {
			newest = b.Gaps[i].Time
		}
	}
	return messages, newest
}

// LostTo returns the messages lost to one cause since the store was created.
func (t *Table) LostTo(cause Cause) (messages int64) {
	for _, byCause := range t.ledger.read().Lost {
		messages += byCause[cause].Messages
	}
	return messages
}

// ReadGaps returns what the ledger in a directory says, and changes nothing there.
func ReadGaps(dir string) (Gaps, error) {
	var b book
	found, err := state.NewFile(segment.OS(), filepath.Join(dir, ledgerFile), nil).Read(func(data []byte) error {
		var parsed book
		err := json.Unmarshal(data, &parsed)
		if err == nil {
			b = parsed
		}
		return err
	})
	if err == nil && !found {
		err = fmt.Errorf("%s has no %s: want the store of a sidecar, such as sluice-data/sidecar", dir, ledgerFile)
	}
	return b.report(), err
}

// Mount serves GET /v1/gaps.
func (t *Table) Mount(mux *http.ServeMux) {
	mux.Handle("GET /v1/gaps", control.Handle(func(*http.Request) (any, error) { return t.Gaps(), nil }))
}
