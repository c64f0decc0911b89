package delay

import (
	"context"
	"errors"
	"math"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A level delivers the messages of one delay level, in the order in which they came.
type level struct {
	o        *Options
	releaser releaser
	room     room
	number   int
	wait     time.Duration
	queue    *spool.Queue
	marksOf  marker
	at       atomicOffset // of the first message that still waits

	// What follows belongs to run.
	records  spool.Records
	buf      []byte // copies of records: mapped memory may fail while it is read
	messages []message.Message
	ready    []message.Message
	props    []byte
	senders  senders
	ripe     ripe
	ahead    ahead
	lag      int64 // ms by which the queue had a later due time than dueOf, for the last message
}

// ahead bounds how long messages wait that were stored while the clock was ahead of what it
// says now: as long as if they had been stored when that was seen.
type ahead struct {
	until int64 // queue offset
	due   int64
}

// run delivers until ctx ends.
func (l *level) run(ctx context.Context) error {
	trouble := backoff{o: l.o}
	for ctx.Err() == nil {
		rest, err := l.step(ctx)
		if pausing := trouble.after(err, "cannot deliver delayed messages; retrying", "level", l.number); pausing > 0 {
			wake.Sleep(ctx, pausing)
		} else if rest > 0 {
			l.shrink()
			wake.SleepOr(ctx, min(rest, recheck), l.room.wake)
		} else if rest < 0 {
			l.shrink()
			_ = l.queue.Wait(ctx, l.at.Load())
		}
	}
	return nil
}

// shrink gives back what a batch took: there are many levels, and most of them rest.
func (l *level) shrink() {
	if cap(l.buf) > keepBytes {
		l.buf, l.messages, l.ready, l.props = nil, nil, nil, nil
	}
}

// step delivers what is due, up to a batch. It returns how long it is until the next
// message is, 0 when it may be now, less than that when there is none.
func (l *level) step(ctx context.Context) (rest time.Duration, err error) {
	at := l.at.Load()
	anew, wanted := l.room.asked()
	clocks := l.o.readClocks()
	now := clocks.millis()
	upTo := now + l.lag
	if wanted {
		upTo = math.MaxInt64
	}
	next, err := l.read(at, upTo)
	if err != nil || next == at {
		return -1, err
	}
	l.props = l.props[:0]
	ready, last := l.ready[:0], at
	for i := range l.messages {
		m := l.messages[i]
		if len(ready) == l.releaser.most {
			next = last
			break
		}
		due := l.dueOf(&m, clocks)
		l.lag = max(m.StoreTimestamp+l.wait.Milliseconds()-due, 0)
		moves := wanted && m.PhysicalOffset < anew
		if due > now && !moves {
			rest = time.Duration(due-now) * time.Millisecond
			next = last
			break
		}
		last = m.QueueOffset + 1
		if due > now {
			l.toTimer(&m, due, clocks)
		} else if !l.ripen(&m) {
			continue
		}
		ready = append(ready, m)
	}
	l.ready = ready
	if done, err := l.releaser.all(ctx, ready, l.marksOf, wanted); !done {
		return 0, err
	}
	l.at.Store(next)
	if wanted && rest > 0 {
		l.room.freed.raise(anew)
	}
	return rest, nil
}

// read fills messages with those from a queue offset on and returns the offset behind. Of
// those that are due after a time, by what the queue says, it reads none but the first: the
// queue may have been written with other levels.
func (l *level) read(at, upTo int64) (next int64, err error) {
	l.ripe = ripe{upTo: upTo}
	r := l.o.Spool.Read(l.queue, at, spool.Limit{Messages: batchMessages, Bytes: batchBytes}, &l.ripe, &l.records)
	l.buf = l.records.AppendTo(l.buf[:0])
	err = errors.Join(r.Err, l.records.Err())
	l.records.Release()
	if err == nil {
		l.messages, err = decodeAll(l.messages, l.buf)
	}
	switch {
	case err != nil || r.Status == spool.NoMessageInQueue || r.Status == spool.NoMatchedLogicQueue:
		return at, err
	case len(l.messages) > 0:
		return l.messages[len(l.messages)-1].QueueOffset + 1, nil
	case r.Status == spool.OffsetTooSmall || r.Status == spool.OffsetOverflowBadly:
		return r.Next, nil
	}
	return min(at+1, r.Next), nil // that one is missing; others may have been passed over
}

// ripe is a filter for the first message, and those behind it up to one that is due after a
// time.
type ripe struct {
	upTo        int64
	begun, over bool
}

// MatchTags implements spool.Filter.
func (r *ripe) MatchTags(due int64) bool {
	r.over = r.over || r.begun && due > r.upTo
	r.begun = true
	return !r.over
}

// MatchProperties implements spool.Filter.
func (r *ripe) MatchProperties([]byte) bool { return true }

// decodeAll decodes records that follow one another into messages, whose memory it uses
// again. They alias buf.
func decodeAll(messages []message.Message, buf []byte) ([]message.Message, error) {
	messages = messages[:0]
	var failed error
	err := message.EachRecord(buf, func(record []byte) bool {
		if len(messages) < cap(messages) {
			messages = messages[:len(messages)+1] // with the topic of its last use
		} else {
			messages = append(messages, message.Message{})
		}
		failed = message.Decode(record, &messages[len(messages)-1])
		return failed == nil
	})
	return messages, errors.Join(err, failed)
}

// dueOf is when a message is due, ms since 1970.
func (l *level) dueOf(m *message.Message, clocks reading) int64 {
	now, due := clocks.millis(), m.StoreTimestamp+l.wait.Milliseconds()
	since, sameBoot := clocks.marked(m.Properties, propertyWaitsSince)
	if sameBoot && max(since-m.StoreTimestamp, m.StoreTimestamp-since) >= stepMillis {
		return since + l.wait.Milliseconds()
	}
	if later, ok := l.o.resumedDue(m, propertyWaitsSince, due, clocks); ok {
		return later
	}
	if m.StoreTimestamp <= now {
		return due
	}
	if m.QueueOffset >= l.ahead.until {
		l.ahead = ahead{until: l.queue.Max(), due: now + l.wait.Milliseconds()}
	}
	return min(due, l.ahead.due)
}

// ripen readdresses a message to its topic; false when it does not say which.
func (l *level) ripen(m *message.Message) bool {
	from := len(l.props)
	l.props = message.AppendPropertiesIf(l.props, m.Properties, func(name []byte) bool {
		switch string(name) {
		case message.PropertyDelay, message.PropertyTimerDeliverMillis, message.PropertyTimerDelaySeconds, message.PropertyTimerDelayMillis,
			duetime.PropertyLevel, propertyWaitsSince:
			return false
		}
		return true
	})
	l.props = message.AppendProperty(l.props, duetime.PropertyLevel, strconv.Itoa(l.number))
	m.Properties = l.props[from:len(l.props):len(l.props)]
	return l.senders.home(l.o, m)
}

// senders have the topic of the last message, so that others of it share the name.
type senders struct{ topic string }

// home gives a message the topic and queue that it was sent to.
func (n *senders) home(o *Options, m *message.Message) bool {
	topic, _ := message.Property(m.Properties, message.PropertyRealTopic)
	id, _ := message.Property(m.Properties, message.PropertyRealQueueID)
	queue, err := strconv.ParseInt(string(id), 10, 32)
	if len(topic) == 0 || err != nil {
		o.Logger.Error("a delayed message names no topic or queue; dropping it", "topic", m.Topic, "queue", m.QueueID, "offset", m.QueueOffset)
		return false
	}
	if n.topic != string(topic) {
		n.topic = string(topic)
	}
	m.Topic, m.QueueID = n.topic, int32(queue)
	return true
}

// toTimer has a message wait on by the timer, when its place in the log has to go.
func (l *level) toTimer(m *message.Message, due int64, now reading) {
	from := len(l.props)
	l.props = appendLevel(l.props, m.Properties, l.number)
	l.props = message.AppendProperty(l.props, message.PropertyTimerOutMillis, strconv.FormatInt(outOf(due, false), 10))
	m.Properties = l.o.appendMark(l.props[from:len(l.props):len(l.props)], duetime.PropertyNotBefore, due, now)
	m.Topic, m.QueueID = message.TopicWheelTimer, 0
}

// free tells whether no message waits before a log offset, and asks for it.
func (l *level) free(before int64) bool {
	return l.at.Load() >= l.queue.DispatchedMax() || l.room.ask(before)
}
