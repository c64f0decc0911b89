// Package missed reports the messages that a broker or a sidecar deletes before a consumer group has read them.
//
// A Table has a Subscription for each group and topic, with the group's filter. When a queue loses messages, it
// counts for each subscription those after the group's position that the filter accepts.
//
// No deletion waits for a save. A subscription's count is saved together with the offsets up to which it has counted,
// so a power cut or a fail-over leaves:
//
//	segment deleted    a queue that starts after the group's position. Open counts the difference. The tags are
//	                   gone by then, so for a group with a filter the count is an upper bound.
//	table saved        the count, which Open does not repeat
//
// Lock order: the saver, Table.counting, Subscription.mu, Table.mu, the broker's other tables.
package missed

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	maxSubscriptions = 200_000
	sweepPause       = 5 * time.Second
)

// Addressing is the part of access.Control that knows which commands are for which edge.
type Addressing interface {
	MayReceive(edge, topic string) bool
	FirstJoin(edge string) int64
	HasRun(edge string) bool
	Addresses(topic string) (tags []string)
	AddressOf(topic, group string) (tag string)
}

// Options configure a Table. All but RetainedFrom are required.
type Options struct {
	FS      segment.FS
	Path    string
	Spool   *spool.Spool
	Topics  *topics.Table
	Groups  *groups.Table
	Offsets *offsets.Table
	Edges   Addressing
	Logger  *slog.Logger
	// RetainedFrom returns the position of a cursor that retains a queue for a group, if it has one. The cursor's
	// owner reports what it drops.
	RetainedFrom func(group string, q *spool.Queue) (int64, bool)
}

// A Table holds the subscriptions of one broker. It is safe for concurrent use.
type Table struct {
	o        Options
	saver    *state.Saver
	file     *statefile.File[savedTable]
	sweepDue wake.Signal
	counting longlock.Mutex // held while messages are counted, so that none counts twice
	logFull  sync.Once

	mu      sync.RWMutex
	byTopic map[string]map[string]*Subscription // then by group
	size    int
	unsaved map[key]bool
	reports map[key]report
}

type key struct{ topic, group string }

// Open loads the table, and counts what has been deleted since it was saved.
func Open(o Options) (*Table, error) {
	t := &Table{
		o: o, sweepDue: wake.NewSignal(),
		byTopic: map[string]map[string]*Subscription{}, unsaved: map[key]bool{}, reports: map[key]report{},
	}
	t.saver = state.NewSaver(state.SaverOptions{
		Save: t.write, Delay: saveDelay, Interval: saveInterval, Retry: saveRetry,
		Logger: o.Logger, Subject: "the reports of missed messages", Effect: "retrying",
	})
	if err := t.load(); err != nil {
		return nil, err
	}
	o.Spool.WatchDeletions(t.deleted)
	t.sweep()
	return t, nil
}

// Run saves the table, and sweeps it after deletions, until ctx ends.
func (t *Table) Run(ctx context.Context) {
	var saving sync.WaitGroup
	defer saving.Wait()
	saving.Go(func() { _ = t.saver.Run(ctx) }) // it logs a failure, and the next Open counts again
	for wake.Sleep(ctx, sweepPause) {
		select {
		case <-ctx.Done():
		case <-t.sweepDue:
			t.sweep()
			t.saver.Changed()
		}
	}
}

// Subscribe returns a group's subscription to a topic, which begins now if it is new. Call it before the group's
// first commit is stored. It returns nil if t is nil, or does not track the group or the topic.
func (t *Table) Subscribe(topic, group string) *Subscription {
	if t == nil {
		return nil
	}
	k := key{topic, group}
	if s := t.lookup(k); s != nil || !t.tracks(k) {
		return s
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.byTopic[topic][group]; s != nil || !t.tracks(k) { // again, so that none is added after its Forget
		return s
	}
	if t.size >= maxSubscriptions {
		t.logFull.Do(func() {
			t.o.Logger.Error("cannot track more subscriptions, so new ones may miss messages without a report; delete unused groups", "limit", maxSubscriptions)
		})
		return nil
	}
	s := t.addLocked(key{strings.Clone(topic), strings.Clone(group)}, t.newRecord(k))
	t.markLocked(s.key)
	t.saver.Soon()
	return s
}

// Flush returns once the subscriptions that have begun are durable, or their save has failed. Run repeats a failed save.
// Flush needs no Run, and does nothing if t is nil.
func (t *Table) Flush() {
	if t != nil {
		_ = t.saver.Flush() // it logs a failure
	}
}

// tracks reports whether a topic and a group exist, and belong to applications.
func (t *Table) tracks(k key) bool {
	const (
		unnamedGroup = "DEFAULT_CONSUMER" // a system group, but the default of Apache's Go client
		benchGroup   = "sluice-bench"
	)
	internal := message.IsSystemTopic(k.topic) || k.group == benchGroup || message.IsSystemGroup(k.group) && k.group != unnamedGroup
	_, known := t.o.Groups.Get(k.group)
	return !internal && known && t.queueCount(k.topic) > 0
}

func (t *Table) queueCount(name string) int32 {
	if topic, ok := t.o.Topics.Get(name); ok {
		return max(topic.ReadQueueNums, topic.WriteQueueNums)
	}
	return 0
}

func (t *Table) lookup(k key) *Subscription {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byTopic[k.topic][k.group]
}

func (t *Table) addLocked(k key, r record) *Subscription {
	if t.byTopic[k.topic] == nil {
		t.byTopic[k.topic] = map[string]*Subscription{}
	}
	s := &Subscription{table: t, key: k, record: r}
	t.byTopic[k.topic][k.group] = s
	t.size++
	return s
}

func (t *Table) topics() []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Keys(t.byTopic))
}

func (t *Table) subscribers(topic string) []*Subscription {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.byTopic[topic]))
}

// ForgetTopic removes the subscriptions and reports of a topic that has been deleted.
func (t *Table) ForgetTopic(topic string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.byTopic[topic] {
		t.removeLocked(s.key)
	}
}

// ForgetGroup removes the subscriptions and reports of a group that has been deleted.
func (t *Table) ForgetGroup(group string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, byGroup := range t.byTopic {
		if s := byGroup[group]; s != nil {
			t.removeLocked(s.key)
		}
	}
}

func (t *Table) removeLocked(k key) {
	delete(t.reports, k)
	delete(t.byTopic[k.topic], k.group)
	if len(t.byTopic[k.topic]) == 0 {
		delete(t.byTopic, k.topic)
	}
	t.size--
	t.markLocked(k)
	t.saver.Soon()
}
