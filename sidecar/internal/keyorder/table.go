// Package keyorder keeps ordering keys in order when a local topic's queue count changes.
//
// Keys that the sidecar hashes stay in their queue (keys.go). RocketMQ clients hash keys
// themselves, so messages stored after a change are forwarded after the older ones (barrier.go).
// The relayed requests of each edge and series get a queue of their own (origins.go).
package keyorder

import (
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// Options configure a Table. All fields but Suspended are required.
type Options struct {
	FS     segment.FS
	Path   string
	Spool  *spool.Spool
	Topics *topics.Table
	// DefaultQueues is the queue count of a topic that is created while its upstream is unknown.
	DefaultQueues int
	Logger        *slog.Logger
	// ByOrigin reports whether the settings of a topic call for a queue for each edge and series.
	ByOrigin func(topic string) bool
	// Suspended returns an error while syncs of FS wait for a missing slave. It is nil without replication.
	Suspended func() error
}

// A Table holds the durable state of topics that have had keyed messages or a change of their
// queue count. It is safe for concurrent use, and reads take no lock.
type Table struct {
	o    Options
	rows *statefile.Table[row, file]

	resizing  longlock.Mutex // serialises changes of queue counts
	changedAt sync.Map       // topic name to the time.Time of a recent change
	announced sync.Map       // the names of topics whose row.Announced is not saved yet
}

// A row is the state of one topic. It is immutable, slices included.
type row struct {
	Fixed     bool       `json:"fixed,omitempty"`     // only an operator changes the queue count
	Announced bool       `json:"announced,omitempty"` // a RocketMQ client has got the queue count
	Queues    int32      `json:"queues,omitempty"`    // the count when a key was last assigned
	Keys      []keyGroup `json:"keys,omitempty"`
	Barriers  []barrier  `json:"barriers,omitempty"` // oldest first

	Origins *originQueues `json:"origins,omitempty"`
}

type file struct {
	Topics map[string]*row `json:"topics"`
}

func (f *file) check() error {
	if f.Topics == nil {
		return errors.New("has no topics")
	}
	for topic, r := range f.Topics {
		if r != nil && r.Origins != nil && !r.Origins.valid() {
			return fmt.Errorf("%s has %d queues of edges from queue %d on", topic, len(r.Origins.Edges), r.Origins.First)
		}
		for i := 0; r != nil && i < len(r.Keys); i++ {
			if r.Keys[i].Queues < 1 {
				return fmt.Errorf("keys of %s have %d queues", topic, r.Keys[i].Queues)
			}
		}
	}
	return nil
}

// Open loads the table. Without a readable file it assumes that every key has been used in the
// topics that have had messages.
func Open(o Options) (*Table, error) {
	t := &Table{o: o}
	stateFile := statefile.New(o.FS, o.Path, o.Logger, (*file).check)
	loaded, _, err := stateFile.LoadOrSetAside(time.Now())
	if err != nil {
		return nil, fmt.Errorf("cannot load the queues of ordering keys: %w", err)
	}
	if loaded == nil {
		loaded = t.assumed()
		if err := stateFile.Save(loaded, func() *file { return loaded }); err != nil {
			// A full disk must not prevent the start that empties it. The next save has all rows.
			o.Logger.Warn("cannot save the queues of ordering keys; continuing", "path", o.Path, "err", err)
		}
	}
	maps.DeleteFunc(loaded.Topics, func(topic string, r *row) bool { return r == nil || t.writeQueues(topic) == 0 })
	t.rows = statefile.NewTable(protocol.DataVersion{}, loaded.Topics, statefile.TableOptions[row, file]{
		File: stateFile, Now: time.Now, Suspended: o.Suspended,
		Form: func(_ protocol.DataVersion, rows iter.Seq2[string, *row]) *file { return &file{maps.Collect(rows)} },
	})
	return t, nil
}

// assumed returns the state of a store that has no file. A count other than the default is taken
// for an operator's.
func (t *Table) assumed() *file {
	f := &file{Topics: map[string]*row{}}
	for name, topic := range t.o.Topics.View().All() {
		if topic.System {
			continue
		}
		n := max(topic.WriteQueueNums, 1)
		r := row{Fixed: int(n) != t.o.DefaultQueues}
		if t.ends(name, n) != nil {
			r.Queues, r.Keys = n, []keyGroup{{Queues: n, Slots: allSlots}}
		}
		if r.Fixed || r.Keys != nil {
			f.Topics[name] = &r
		}
	}
	return f
}

// writeQueues returns 0 for a topic that does not exist.
func (t *Table) writeQueues(topic string) int32 {
	if config, ok := t.o.Topics.Get(topic); ok {
		return max(config.WriteQueueNums, 1)
	}
	return 0
}

// change applies edit to a copy of each topic's row, and returns when the rows for which it
// reported a change are durable.
func (t *Table) change(edit func(topic string, r *row) bool, names ...string) error {
	return t.rows.Change(t.editRows(edit, names...))
}

// editRows returns the change of the table that applies edit to a copy of each topic's row.
func (t *Table) editRows(edit func(topic string, r *row) bool, names ...string) func(*statefile.View[row]) (map[string]*row, error) {
	return func(now *statefile.View[row]) (map[string]*row, error) {
		changed := map[string]*row{}
		for _, topic := range names {
			var r row
			if old := now.Get(topic); old != nil {
				r = *old
			}
			// The table's copy of the name: the caller's may alias a request.
			if config, ok := t.o.Topics.Get(topic); ok && edit(topic, &r) {
				changed[config.Name] = &r
			}
		}
		return changed, nil
	}
}

// Forget durably removes the state of a deleted topic.
func (t *Table) Forget(topic string) error {
	t.changedAt.Delete(topic)
	t.announced.Delete(topic)
	return t.rows.Change(func(now *statefile.View[row]) (map[string]*row, error) {
		if now.Get(topic) == nil {
			return nil, nil
		}
		return map[string]*row{topic: nil}, nil
	})
}
