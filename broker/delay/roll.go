package delay

import (
	"context"
	"errors"
	"strconv"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// storeAnew puts copies of messages that wait at the log's end, a batch at a time, when the
// files that they are in have to go, or a step has prolonged their delays.
// A copy says which one it takes the place of, so that
// after a crash none comes twice. more tells that others have to follow.
func (t *timer) storeAnew(ctx context.Context) (more bool, err error) {
	before, ok := t.room.asked()
	if ok && !t.lap.rests(t.waiting.Load()) {
		more, err = t.copyBefore(ctx, before, true)
		return more || t.prolonged.before > 0, err
	}
	if t.prolonged.before > 0 {
		more, err = t.copyBefore(ctx, t.prolonged.before, false)
	}
	if !more { // also after an error, such as a full store, which must not hold up the messages that are due
		t.prolonged.before, t.prolonged.recalled = 0, nil
	}
	return more, err
}

// copyBefore stores one batch of the messages before a log offset again. freeing says that their files have to go.
func (t *timer) copyBefore(ctx context.Context, before int64, freeing bool) (more bool, err error) {
	from := max(t.passed.gone, t.queue.Min())
	r := t.o.Spool.Read(t.queue, from, spool.Limit{Messages: batchMessages, Bytes: batchBytes}, nil, &t.records)
	t.buf = t.records.AppendTo(t.buf[:0])
	err = errors.Join(r.Err, t.records.Err())
	t.records.Release()
	if err == nil {
		t.messages, err = decodeAll(t.messages, t.buf)
	}
	if err != nil {
		return false, err
	}
	next, done := max(r.Next, from), r.Next >= t.queue.Max()
	t.ready, t.props = t.ready[:0], t.props[:0]
	deleted := int64(0)
	for i := range t.messages {
		m := t.messages[i]
		if len(t.ready) == t.releaser.most {
			next, done = m.QueueOffset, false
			break
		}
		if m.PhysicalOffset >= before || m.QueueOffset >= t.read {
			next, done = m.QueueOffset, m.PhysicalOffset >= before
			break
		}
		switch w := readWait(m.Properties, m.QueueOffset, m.StoreTimestamp); {
		case t.passed.has(w.Unit):
		case !w.Recall && t.isDeleted(m.Properties, m.PhysicalOffset):
			deleted++
		default:
			err = t.shorten(&m, w.Unit)
			if err != nil {
				return false, err
			}
			m.Properties = t.rolled(&m)
			t.ready = append(t.ready, m)
		}
	}
	if stored, err := t.releaser.all(ctx, t.ready, nil, freeing); !stored {
		return err == nil, err
	}
	for i := range t.ready { // the copies are taken in as others are
		if freeing {
			t.lap.copied += int64(t.ready[i].StoreSize)
		}
		if w := readWait(t.ready[i].Properties, t.ready[i].QueueOffset, 0); !w.Recall {
			t.count(t.ready[i].Properties, len(t.ready[i].Body), -1)
			t.waiting.Add(-1)
		}
	}
	t.waiting.Add(-deleted)
	t.passed.gone = max(t.passed.gone, next)
	if done && freeing {
		t.lap.end(t.o.Spool, before, t.waiting.Load())
		t.room.freed.raise(before)
	}
	return !done, nil
}

// rolled are the properties of a message's copy.
func (t *timer) rolled(m *message.Message) []byte {
	times := 0
	if text, ok := m.Property(message.PropertyTimerRollTimes); ok {
		times, _ = strconv.Atoi(text)
	}
	from := len(t.props)
	t.props = message.AppendPropertiesIf(t.props, m.Properties, func(name []byte) bool {
		return string(name) != message.PropertyTimerRollTimes && string(name) != propertyRolledFrom
	})
	if len(t.props)-from < message.MaxPropertiesLen-message.CRCSuffixLen-roomForTimes {
		t.props = message.AppendProperty(t.props, message.PropertyTimerRollTimes, strconv.Itoa(times+1))
		t.props = message.AppendProperty(t.props, propertyRolledFrom, strconv.FormatInt(m.QueueOffset, 10))
	}
	return t.props[from:len(t.props):len(t.props)]
}
