package delay

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/broker/delay/timerlog"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// deliver puts messages that are due into their topics, up to a batch, and returns how long
// it is until the next one is due, less than 0 when none waits.
func (t *timer) deliver(ctx context.Context, now int64) (rest time.Duration, err error) {
	if len(t.soon.units) == 0 && !t.soon.all {
		next, more, err := t.log.Next(t.soon.max, func(u timerlog.Unit) bool { return !t.passed.has(u) })
		if err != nil {
			return 0, err
		}
		t.soon.load(next, more)
	}
	units := t.units[:0]
	for len(units) < t.releaser.most {
		u, ok := t.soon.first()
		if !ok {
			if rest = -1; len(units) > 0 || !t.soon.all {
				rest = 0
			}
			break
		}
		if u.Due > now {
			rest = time.Duration(min(u.Due-now, recheck.Milliseconds())) * time.Millisecond
			break
		}
		t.soon.pop()
		if !t.passed.has(u) {
			units = append(units, u)
		}
	}
	t.units = units
	if len(units) == 0 {
		return rest, nil
	}
	n, err := t.fetch(units)
	done := false
	if err == nil {
		done, err = t.release(ctx, units[:n], now)
	}
	if !done {
		n = 0
	} else {
		t.passed.advance(units[n-1])
		t.recalls.forget(t.passed.due())
	}
	for _, u := range units[n:] {
		t.soon.add(u)
		rest = 0
	}
	return rest, err
}

// fetch reads the messages of the first units, and returns of how many. It lacks those that
// the log does not have any more.
func (t *timer) fetch(units []timerlog.Unit) (n int, err error) {
	t.buf = t.buf[:0]
	for n < len(units) && len(t.buf) < batchBytes {
		first, run := units[n].Offset, 1
		for n+run < len(units) && units[n+run].Offset == first+int64(run) {
			run++
		}
		r := t.o.Spool.Read(t.queue, first, spool.Limit{Messages: run, Bytes: batchBytes}, nil, &t.records)
		from := len(t.buf)
		t.buf = t.records.AppendTo(t.buf)
		err := errors.Join(r.Err, t.records.Err())
		t.records.Release()
		if err != nil {
			return n, err
		}
		if t.buf, err = cutFrom(t.buf, from, first+int64(run)); err != nil {
			return n, err
		}
		if r.Next <= first || r.Next > first+int64(run) {
			r.Next = first + int64(run)
		}
		n += int(r.Next - first)
	}
	t.messages, err = decodeAll(t.messages, t.buf)
	return n, err
}

// cutFrom cuts off the records from a place in buf on that have queue offsets from end on:
// what Read gives in place of messages that are missing.
func cutFrom(buf []byte, from int, end int64) ([]byte, error) {
	keep := from
	err := message.EachRecord(buf[from:], func(record []byte) bool {
		v, err := message.ViewOf(record)
		if err != nil || v.QueueOffset() >= end {
			return false
		}
		keep += v.Size()
		return true
	})
	return buf[:keep], err
}

// release stores the messages that were fetched for units, but for those that were taken back;
// none when done is false.
func (t *timer) release(ctx context.Context, units []timerlog.Unit, now int64) (done bool, err error) {
	t.ready, t.props = t.ready[:0], t.props[:0]
	dequeued := strconv.FormatInt(now, 10)
	at, waited, later := 0, int64(0), postponed{}
	for _, u := range units {
		if !u.Recall {
			waited++
		}
		if at == len(t.messages) || t.messages[at].QueueOffset != u.Offset {
			t.o.Logger.Error("delayed message is lost", "offset", u.Offset, "due", time.UnixMilli(u.Due))
			continue
		}
		m := t.messages[at]
		at++
		switch {
		case u.Recall:
			t.recalls.add(m.Properties, u.Offset, u.Due)
			continue
		case t.isDeleted(m.Properties, m.PhysicalOffset):
			continue
		case t.recalls.has(&m, u.Due):
		case t.postpone(&m, u):
			t.ready, later[u.Offset] = append(t.ready, m), &t.messages[at-1]
		case t.ripen(&m, dequeued):
			t.ready = append(t.ready, m)
		}
		t.leaving = append(t.leaving, &t.messages[at-1])
	}
	defer func() { t.leaving = t.leaving[:0] }()
	if done, err = t.releaser.all(ctx, t.ready, later.marker(t.cursors.marker(t.newest)), false); !done {
		return false, err
	}
	for _, m := range t.leaving {
		t.count(m.Properties, len(m.Body), -1)
	}
	t.waiting.Add(-waited)
	t.delivered.count.Add(int64(len(t.ready) - len(later)))
	return true, nil
}

// ripen readdresses a message to its topic, and says when it came and went, as Apache's
// broker does; false when it does not say where to.
func (t *timer) ripen(m *message.Message, dequeued string) bool {
	wanted := m.Properties
	if !t.senders.home(t.o, m) {
		return false
	}
	from := len(t.props)
	t.props = message.AppendPropertiesIf(t.props, wanted, func(name []byte) bool {
		switch string(name) {
		case propertyRolledFrom, message.PropertyTimerEnqueueMillis:
			return false
		}
		return !isStepProperty(name)
	})
	if len(t.props)-from < message.MaxPropertiesLen-roomForWait-roomForTimes { // the marks take precedence
		t.props = message.AppendProperty(t.props, message.PropertyTimerEnqueueMillis, strconv.FormatInt(m.StoreTimestamp, 10))
		t.props = message.AppendProperty(t.props, message.PropertyTimerDequeueMillis, dequeued)
	}
	m.Properties = t.props[from:len(t.props):len(t.props)]
	return true
}
