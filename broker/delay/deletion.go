package delay

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// Dropped counts the timer's messages that are deleted with their topic. Bytes are those of the bodies.
type Dropped struct {
	Messages    Pending
	LocalCopies Pending // see Accept
}

// DeleteTopic calls remove, which deletes a topic in the spool, and stops counting the topic's
// messages in the timer. They are never delivered, and leave the disk with their log files. report
// gets their number, if there are any. Messages on delay levels are left to Options.Release.
//
// What a power cut leaves after each step:
//
//	waiting messages reported    a report of messages that still exist, as for the topic's queues
//	remove has saved a tombstone nothing to deliver; a sidecar counts again after a crash
//	late arrivals reported       the same; before, sends that raced with the deletion are unreported
func (s *Scheduler) DeleteTopic(_ context.Context, topic string, report func(Dropped) error, remove func() error) error {
	t, sp := s.timer, s.o.Spool
	t.mu.Lock()
	defer t.mu.Unlock()
	scan := unreadScan{timer: t, topic: topic, next: t.read, from: sp.DeletedBefore(topic), sum: t.counts.of(topic)}
	if err := scan.report(math.MaxInt64, report); err != nil {
		return err
	}
	err := remove()
	if tombstone := sp.DeletedBefore(topic); tombstone > scan.from {
		t.counts.forget(topic)
		t.lap.last = time.Time{} // moving the other messages may free space now
		err = errors.Join(err, scan.report(tombstone, report))
	}
	return err
}

// isDeleted reports whether the topic of the timer's record at a log offset was deleted after it.
func (t *timer) isDeleted(props []byte, logOffset int64) bool {
	topic, _ := message.Property(props, message.PropertyRealTopic)
	return logOffset < t.o.Spool.DeletedBefore(string(topic))
}

// An unreadScan adds a topic's messages that the timer has not counted yet to a sum. It only reads,
// so it works on a full disk.
type unreadScan struct {
	*timer
	topic string
	next  int64 // offset in the timer's queue
	from  int64 // log offset of the topic's previous deletion
	sum   Dropped
}

// report scans the messages before a log offset, and passes the sum on and resets it.
func (s *unreadScan) report(before int64, to func(Dropped) error) error {
	for end := s.queue.Max(); s.next < end && s.readBatch(before); {
	}
	sum := s.sum
	if s.sum = (Dropped{}); sum == s.sum {
		return nil
	}
	return to(sum)
}

// readBatch adds one batch to the sum, and reports whether it has advanced.
func (s *unreadScan) readBatch(before int64) bool {
	var records spool.Records
	defer records.Release()
	r := s.o.Spool.Read(s.queue, s.next, spool.Limit{Messages: batchMessages, Bytes: batchBytes}, nil, &records)
	records.Each(func(record []byte) bool {
		if v, err := message.ViewOf(record); err == nil && v.PhysicalOffset() >= s.from && v.PhysicalOffset() < before {
			s.add(&v)
		}
		return true
	})
	advanced := r.Next > s.next
	s.next = max(s.next, r.Next)
	return advanced
}

func (s *unreadScan) add(v *message.View) {
	if topic, _ := message.Property(v.Properties(), message.PropertyRealTopic); string(topic) != s.topic {
		return
	}
	if w := readWait(v.Properties(), v.QueueOffset(), v.StoreTimestamp()); w.Recall || w.Offset < s.known && s.passed.has(w.Unit) {
		return
	}
	sum := &s.sum.Messages
	if _, local := message.Property(v.Properties(), PropertyLocal); local {
		sum = &s.sum.LocalCopies
	}
	sum.Messages++
	sum.Bytes += int64(len(v.Body()))
}
