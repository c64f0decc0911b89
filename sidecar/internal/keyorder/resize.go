package keyorder

import (
	"fmt"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// routeLag is how long after a change of the queue count a client may still use the old count.
// RocketMQ clients refresh their routes every 30 s.
const routeLag = time.Minute

// Update applies an operator's topic settings by calling apply. Their queue counts no longer
// follow the upstream afterwards. What a power cut after each step leaves:
//
//	barriers saved   the old counts, with barriers that only delay newer messages
//	apply            the new counts; the request is unanswered, and they may still grow
//	Fixed saved      nothing left to do
func (t *Table) Update(configs []protocol.TopicConfig, apply func() error) error {
	t.resizing.Lock()
	defer t.resizing.Unlock()
	if err := t.resize(configs, apply); err != nil {
		return err
	}
	names := make([]string, len(configs))
	for i := range configs {
		names[i] = configs[i].TopicName
	}
	return t.Fix(names...)
}

// Fix durably excludes topics from Grow.
func (t *Table) Fix(names ...string) error {
	fix := func(_ string, r *row) bool {
		was := r.Fixed
		r.Fixed = true
		return !was
	}
	if err := t.change(fix, names...); err != nil {
		return fmt.Errorf("cannot save that the queue count is fixed: %w", err)
	}
	return nil
}

// Fixed reports whether only an operator may change the queue count of a topic.
func (t *Table) Fixed(topic string) bool {
	r := t.rows.View().Get(topic)
	return r != nil && r.Fixed
}

// MayGrow reports whether nothing depends on a topic's queue count yet. RocketMQ clients hash keys over the count, so
// growth would move their keys, or part them from the same keys of other inputs. The queues of series begin where
// the write queues end.
func (t *Table) MayGrow(topic string) bool {
	_, announced := t.announced.Load(topic)
	r := t.rows.View().Get(topic)
	return !announced && (r == nil || !r.Fixed && !r.Announced && len(r.Keys) == 0 && r.Origins == nil)
}

// EndGrowth must be called before a topic's queue count is read for a RocketMQ client. It waits for the disk at a
// topic's first call, but not for a missing slave. After an error it holds until a restart, and the next call saves it.
func (t *Table) EndGrowth(topic string) error {
	r := t.rows.View().Get(topic)
	if r != nil && (r.Fixed || r.Announced) {
		return nil
	}
	t.announced.Store(topic, nil)
	err := t.rows.ChangeUnlessSuspended(0, t.editRows(func(_ string, r *row) bool {
		r.Announced = true
		return true
	}, topic))
	if err != nil {
		return err
	}
	t.resizing.Lock() // waits for a Grow that has begun
	defer t.resizing.Unlock()
	t.announced.Delete(topic)
	return nil
}

// Grow durably raises the queue count of a topic if it MayGrow, and reports whether it did.
func (t *Table) Grow(topic string, queues int32) (bool, error) {
	t.resizing.Lock()
	defer t.resizing.Unlock()
	old, ok := t.o.Topics.Get(topic)
	if !ok || old.WriteQueueNums >= queues || !t.MayGrow(topic) {
		return false, nil
	}
	config := old.TopicConfig
	config.WriteQueueNums, config.ReadQueueNums = queues, max(config.ReadQueueNums, queues)
	config.Attributes = nil // Update takes changes of attributes
	err := t.resize([]protocol.TopicConfig{config}, func() error { return t.o.Topics.Update(config) })
	return err == nil, err
}

func (t *Table) resize(configs []protocol.TopicConfig, apply func() error) error {
	var changing []string
	for i := range configs {
		if old, ok := t.o.Topics.Get(configs[i].TopicName); ok && old.WriteQueueNums != configs[i].WriteQueueNums {
			changing = append(changing, old.Name)
			t.changedAt.Store(old.Name, time.Now())
		}
	}
	if err := t.change(t.addBarrier, changing...); err != nil {
		return fmt.Errorf("cannot save the backlog's end; leaving the queue count unchanged: %w", err)
	}
	return apply()
}

// Announce must be called after a topic's queue count is read for a client, and before the client
// gets it. A client moves its keys only when it learns of a change, so each response shortly after
// one needs a barrier of its own.
func (t *Table) Announce(topic string) error {
	stored, _ := t.changedAt.Load(topic)
	at, changed := stored.(time.Time)
	if !changed {
		return nil
	}
	if time.Since(at) > routeLag {
		t.changedAt.CompareAndDelete(topic, stored)
		return nil
	}
	if err := t.change(t.addBarrier, topic); err != nil {
		return fmt.Errorf("cannot save the backlog's end of %s after its queue count changed: %w", topic, err)
	}
	return nil
}
