package clusteradmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/protocol/message"
)

// A broker cannot delete single messages, so the dead letters that were redelivered are recorded in two ways:
//
//   - The cursor is the offset of redeliveryGroup in the dead-letter topic. All messages before it are redelivered.
//   - Each redelivered copy has a mark, a property that names its dead letter. Storing the copy and recording
//     that are therefore one step. The offset of redeliveryGroup in a retry topic is where the search for marks
//     starts; without one, the topic has no marks.
const (
	redeliveryGroup = query.RedeliveryGroup
	markProperty    = "DLQ_REDELIVERY"
	// maxMarks bounds the redelivered messages after the cursor, which are held in memory.
	maxMarks = 1_000_000
)

// A mark identifies a dead letter. The store time distinguishes it from those of a deleted topic of the same name.
type mark struct {
	queue          int32
	offset, stored int64
}

const markFormat = "%d:%d:%d"

func markFor(m *message.Message) mark { return mark{m.QueueID, m.QueueOffset, m.StoreTimestamp} }

func (k mark) String() string { return fmt.Sprintf(markFormat, k.queue, k.offset, k.stored) }

// markIn returns the mark of a redelivered copy.
func markIn(m *message.Message) (k mark, ok bool) {
	text, ok := m.Property(markProperty)
	if !ok {
		return k, false
	}
	_, err := fmt.Sscanf(text, markFormat, &k.queue, &k.offset, &k.stored)
	return k, err == nil
}

// deadLetters are the dead letters of one group on one broker, up to the time of the snapshot.
type deadLetters struct {
	*snapshot
	group, topic string
	unread       []queueRange // from the cursor on
	redelivered  map[mark]bool
}

// deadLetters finds a group's dead letters. It renews lock, which may be nil, while it searches for marks.
func (b *snapshot) deadLetters(ctx context.Context, group string, lock *redeliveryLock) (*deadLetters, error) {
	d := &deadLetters{snapshot: b, group: group, topic: message.DeadLetterTopic(group), redelivered: map[mark]bool{}}
	var err error
	if d.unread, err = b.unreadQueues(ctx, d.topic); err != nil || len(d.unread) == 0 {
		return d, err
	}
	return d, d.findMarks(ctx, lock)
}

// unreadQueues returns the non-empty parts of a topic's queues from the offsets of redeliveryGroup on.
func (b *snapshot) unreadQueues(ctx context.Context, topic string) ([]queueRange, error) {
	queues, err := b.queues(ctx, topic)
	var unread []queueRange
	for _, q := range queues {
		if offset := b.offsets[redeliveryGroup][topic][q.id]; offset <= q.max { // a larger one is from a deleted topic
			q.min = q.clamp(offset)
		}
		if q.min < q.max {
			unread = append(unread, q)
		}
	}
	return unread, err
}

// markedTopics returns the group's retry topics that have received redelivered copies.
func (d *deadLetters) markedTopics() (topics []string) {
	for topic := range d.offsets[redeliveryGroup] {
		if topic == message.RetryTopic(d.group) || d.isPopRetryTopicOf(d.group, topic) {
			topics = append(topics, topic)
		}
	}
	return topics
}

// findMarks fills d.redelivered. It also searches the dead letters, for copies that the broker has diverted there.
func (d *deadLetters) findMarks(ctx context.Context, lock *redeliveryLock) error {
	topics := d.markedTopics()
	if len(topics) == 0 {
		return nil
	}
	note := func(m *message.Message) error {
		if lock != nil {
			if err := lock.hold(ctx); err != nil {
				return err
			}
		}
		return d.noteMark(m)
	}
	for _, topic := range append(topics, d.topic) {
		queues, err := d.unreadQueues(ctx, topic)
		if err != nil {
			return err
		}
		for _, q := range queues {
			if err := d.scan(ctx, topic, q, note); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *deadLetters) noteMark(m *message.Message) error {
	k, ok := markIn(m)
	for _, q := range d.unread {
		if ok && k.queue == q.id && k.offset >= q.min {
			d.redelivered[k] = true
		}
	}
	if len(d.redelivered) > maxMarks {
		return fmt.Errorf("more than %d dead letters were redelivered after one that still waits", maxMarks)
	}
	return nil
}

// eachWaiting calls f for the dead letters that have not been redelivered, oldest first.
func (d *deadLetters) eachWaiting(ctx context.Context, f func(*message.Message) error) error {
	for _, q := range d.unread {
		err := d.scan(ctx, d.topic, q, func(m *message.Message) error {
			if d.redelivered[markFor(m)] {
				return nil
			}
			return f(m)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *snapshot) countDeadLetters(ctx context.Context, group string) (count int64, err error) {
	d, err := b.deadLetters(ctx, group, nil)
	if err != nil {
		return 0, err
	}
	if len(d.redelivered) > 0 {
		err = d.eachWaiting(ctx, func(*message.Message) error { count++; return nil })
		return count, err
	}
	for _, q := range d.unread {
		count += q.max - q.min
	}
	return count, nil
}

// EachDeadLetter calls f for the dead letters of a group that have not been redelivered, by broker and oldest
// first, until f returns false. Bodies stay compressed.
func (a *Admin) EachDeadLetter(ctx context.Context, group string, f func(broker string, m *message.Message) bool) error {
	brokers, unreachable := a.snapshotsWith(ctx, group)
	failures := []error{unreachable}
	stop := errors.New("stopped by the caller")
	for _, b := range brokers {
		d, err := b.deadLetters(ctx, group, nil)
		if err == nil {
			err = d.eachWaiting(ctx, func(m *message.Message) error {
				if !f(b.name, m) {
					return stop
				}
				return nil
			})
		}
		if errors.Is(err, stop) {
			break
		}
		failures = append(failures, b.failed(err))
	}
	return errors.Join(failures...)
}

// OriginalTopic returns the topic in which the group first received a dead letter, or "" if it is not recorded.
func OriginalTopic(m *message.Message) string {
	topic, _ := m.Property(message.PropertyRetryTopic)
	return topic
}

// DeadLetterID returns the unique key of a dead letter, or its offset id if the producer set none.
func DeadLetterID(m *message.Message) string {
	return cmp.Or(m.ID(), message.OffsetID(m.StoreHost, m.PhysicalOffset))
}
