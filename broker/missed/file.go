package missed

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
)

const (
	saveDelay    = time.Second      // of a changed filter, and of a deletion that no group has missed
	saveInterval = 30 * time.Second // of the progress of pulls
	saveRetry    = 5 * time.Second
)

// savedTable is the content of the file, or a change of it, in which a removed subscription is nil.
type savedTable struct {
	Subscriptions map[string]*record `json:"subscriptions"` // by "topic@group"
}

func (f *savedTable) check() error {
	if f.Subscriptions == nil {
		return errors.New("it has no subscriptions")
	}
	return nil
}

func (k key) String() string { return k.topic + "@" + k.group }

// load runs before the table is shared.
func (t *Table) load() error {
	t.file = statefile.New(t.o.FS, t.o.Path, t.o.Logger, (*savedTable).check)
	saved, _, err := t.file.LoadOrSetAside(time.Now())
	if err != nil {
		return fmt.Errorf("cannot load the reports of missed messages: %w", err)
	}
	if saved == nil {
		return nil
	}
	for name, r := range saved.Subscriptions {
		topic, group, _ := strings.Cut(name, "@")
		switch k := (key{topic, group}); {
		case r == nil:
		case t.tracks(k), r.Expected != "" && t.queueCount(topic) > 0:
			r.Queues = t.withinQueues(k, r.Queues)
			t.addLocked(k, *r).publishLocked()
		default:
			t.markLocked(k)
		}
	}
	if len(t.unsaved) > 0 {
		t.saver.Soon()
	}
	return nil
}

// withinQueues limits places to the ends of their queues, which a crash may have set back.
func (t *Table) withinQueues(k key, saved map[int32]place) map[int32]place {
	places := map[int32]place{}
	for id, p := range saved {
		var end int64
		if q := t.o.Spool.LookupQueue([]byte(k.topic), id); q != nil {
			end = q.Max()
		}
		places[id] = place{
			Start: min(p.Start, end), Began: min(p.Began, end+1), Counted: min(p.Counted, end), SkipFrom: min(p.SkipFrom, end), SkipTo: min(p.SkipTo, end),
		}
		if places[id] != p {
			t.markLocked(k)
		}
	}
	return places
}

// changedLocked includes the subscription in the next save.
func (s *Subscription) changedLocked() {
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	s.table.markLocked(s.key)
}

func (t *Table) markLocked(k key) { t.unsaved[k] = true }

// write is the saver's function.
func (t *Table) write() error {
	t.mu.Lock()
	taken := t.unsaved
	t.unsaved = map[key]bool{}
	t.mu.Unlock()
	if len(taken) == 0 {
		return nil
	}
	change := &savedTable{map[string]*record{}}
	for k := range taken {
		change.Subscriptions[k.String()] = t.lookup(k).snapshot()
	}
	err := t.file.Save(change, t.whole)
	if err != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		maps.Copy(t.unsaved, taken)
	}
	return err
}

func (t *Table) whole() *savedTable {
	all := &savedTable{map[string]*record{}}
	for _, topic := range t.topics() {
		for _, s := range t.subscribers(topic) {
			all.Subscriptions[s.key.String()] = s.snapshot()
		}
	}
	return all
}

// snapshot returns a copy of the record, or nil for a nil Subscription.
func (s *Subscription) snapshot() *record {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.record
	r.Queues = maps.Clone(r.Queues)
	return &r
}
