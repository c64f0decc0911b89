package delay

import (
	"strconv"

	"github.com/sluicemq/sluice/broker/delay/timerlog"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// takeIn notes when the next messages of the queue are due. more tells that there are others.
func (t *timer) takeIn(now int64) (more bool, err error) {
	r := t.o.Spool.Read(t.queue, t.read, spool.Limit{Messages: batchMessages, Bytes: 4 * batchBytes}, nil, &t.records)
	defer t.records.Release()
	if r.Err != nil || r.Next <= t.read {
		return false, r.Err
	}
	in := arrivals{timer: t, units: t.units[:0], late: -1, last: t.newest}
	t.records.Each(func(record []byte) bool {
		if v, err := message.ViewOf(record); err == nil {
			in.add(&v)
		}
		return true
	})
	t.units = in.units
	if err := t.records.Err(); err != nil {
		return false, err
	}
	if err := t.log.Add(now, in.units); err != nil {
		return false, err
	}
	if in.late >= 0 {
		t.passed.back(max(t.read, t.known), in.late)
	}
	for _, u := range in.units {
		t.soon.add(u)
	}
	t.waiting.Add(in.messages)
	t.taken.count.Add(in.messages)
	t.read, t.newest = r.Next, in.last
	t.readTo.Store(t.read)
	return t.read < t.queue.DispatchedMax(), nil
}

// arrivals are the units of some messages that follow one another in the queue.
type arrivals struct {
	*timer
	units    []timerlog.Unit
	messages int64
	last     recordID
	// late is the earliest time of a message that is due before others that were
	// delivered, -1 when there is none.
	late int64
}

func (in *arrivals) add(v *message.View) {
	w := readWait(v.Properties(), v.QueueOffset(), v.StoreTimestamp())
	in.last = idOfView(v)
	if w.from >= in.passed.gone && w.Offset >= in.trusted {
		in.passed.gone, in.overcounted = w.from+1, true
	}
	if w.Recall || w.rolled && w.from < 0 { // Apache's broker leaves the copy before where it is
		in.addRecall(v, w)
	}
	if w.Recall || !in.addUnit(w.Unit) {
		return
	}
	in.messages++
	in.noteIfProlonged(v, w.Unit)
	if !in.isDeleted(v.Properties(), v.PhysicalOffset()) {
		in.count(v.Properties(), len(v.Body()), 1)
	}
}

// addUnit adds a unit, unless it was handled before.
func (in *arrivals) addUnit(u timerlog.Unit) (added bool) {
	if in.passed.has(u) {
		if u.Offset < in.known {
			return false
		}
		if in.late < 0 || u.Due < in.late {
			in.late = u.Due
		}
	}
	in.units = append(in.units, u)
	return true
}

// addRecall adds the unit of a record that takes back others. One that was handled stays in the timer log
// and in effect until its time is over: a crash may have come between the messages of that millisecond.
func (in *arrivals) addRecall(v *message.View, w wait) {
	u := timerlog.Unit{Due: w.Due, Offset: w.Offset, Recall: true}
	if in.prolonged.recalled != nil {
		in.prolonged.recalled[u.Due] = true
	}
	switch {
	case in.addUnit(u):
		delete(in.recalls, string(w.recall))
	case in.passed.stopsAt(u.Due):
		in.units = append(in.units, u)
		in.recalls.add(v.Properties(), u.Offset, u.Due)
	}
}

const propertyRolledFrom = duetime.PropertyRolledFrom

// wait is what a message of the timer's queue says of itself.
type wait struct {
	timerlog.Unit
	recall []byte // key of the message that it takes back
	rolled bool   // it is a copy of one that waited before
	from   int64  // whose queue offset is this, -1 unknown
}

// readWait reads the properties of a message with a queue offset and a store time.
func readWait(props []byte, offset, stored int64) wait {
	w := wait{Unit: timerlog.Unit{Offset: offset, Due: stored}, from: -1}
	message.EachProperty(props, func(name, value []byte) bool {
		switch string(name) {
		case message.PropertyTimerOutMillis:
			if out, err := strconv.ParseInt(string(value), 10, 64); err == nil && out > 0 && out < 1<<53 {
				w.Due = dueOf(out)
			}
		case message.PropertyTimerDeleteUniqueKey:
			w.Recall, w.recall = true, value
		case message.PropertyTimerRollTimes:
			w.rolled = true
		case propertyRolledFrom:
			if from, err := strconv.ParseInt(string(value), 10, 64); err == nil && from < w.Offset {
				w.from = from
			}
		}
		return true
	})
	return w
}
