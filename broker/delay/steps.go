package delay

import (
	"cmp"
	"errors"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/broker/delay/timerlog"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	nodeclock "github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// The timer orders messages by the wall clock. A relative delay also has its end on the monotonic clock, and gets a copy
// with a new due time when a step has separated the two:
//
//	step forward   the message seems due, and its release is that copy (deliver.go)
//	step back      all messages up to the last such one are stored again, as for retention (roll.go)
//
// So a power cut leaves what it leaves of those two appends: either the message or its copy waits.

const (
	// propertyWaitsSince has the beginning of a level's wait, in the form of duetime.Mark.
	propertyWaitsSince = "SLUICE_WAITS_SINCE"
	// propertyFirstOut has the TIMER_OUT_MS that a recall handle names, once that has changed.
	propertyFirstOut = "SLUICE_FIRST_OUT"

	// roundingMillis covers the rounding of due times.
	roundingMillis = 10
	// stepMillis is the least difference between the two clocks that is not put down to a slow append.
	stepMillis = 500
	// roomForMark is what a mark and propertyFirstOut take in the properties.
	roomForMark = 128
)

// isStepProperty reports whether a property serves only the present wait.
func isStepProperty(name []byte) bool {
	return string(name) == duetime.PropertyNotBefore || string(name) == propertyWaitsSince || string(name) == propertyFirstOut
}

// A reading is one moment by both clocks. Dates are compared only if they come from one reading, because the wall clock
// may be stepped between two.
type reading struct{ monotonic, wall time.Time }

func (o *Options) readClocks() reading {
	monotonic := time.Now() // first, so that a pause cannot look like a step forward
	return reading{monotonic, o.Now()}
}

func (r reading) millis() int64 { return r.wall.UnixMilli() }

// appendMark appends a property with the monotonic time of a date in ms since 1970. Without space for it, the wall clock decides.
func (o *Options) appendMark(props []byte, name string, millis int64, now reading) []byte {
	if !o.Monotonic || len(props) > message.MaxPropertiesLen-roomForWait-roomForMark {
		return props
	}
	return message.AppendProperty(props, name, duetime.Mark(now.monotonic.Add(time.UnixMilli(millis).Sub(now.wall))))
}

// marked returns the time in such a property by the reading's wall clock, in ms since 1970. ok is false unless it is of this boot.
func (r reading) marked(props []byte, name string) (millis int64, ok bool) {
	value, ok := message.Property(props, name)
	if !ok {
		return 0, false
	}
	at, ok := duetime.MarkedEnd(value)
	return r.wall.Add(at.Sub(r.monotonic)).UnixMilli(), ok
}

// resumedDue returns the end of a relative delay by the present wall clock, if it began in a boot whose dates that clock
// cannot place; see spool.Spool.TimeLeft. The named property has its mark, and due is its end by the clock of that boot.
func (o *Options) resumedDue(m *message.Message, name string, due int64, now reading) (millis int64, ok bool) {
	mark, ok := message.Property(m.Properties, name)
	if !ok {
		return 0, false
	}
	left, ok := o.Spool.TimeLeft(duetime.MarkedBoot(mark), time.UnixMilli(due))
	millis = now.wall.Add(left).UnixMilli()
	// A power cut takes up to an hour from the running time, but no delay lasts longer than if it began at the start.
	if _, copied := message.Property(m.Properties, propertyRolledFrom); !copied {
		millis = min(millis, now.wall.Add(o.opened.Sub(now.monotonic)).UnixMilli()+due-m.StoreTimestamp)
	}
	return millis, ok
}

// firstOut returns the TIMER_OUT_MS with which a waiting message was accepted.
func firstOut(props []byte) string {
	out, changed := message.Property(props, propertyFirstOut)
	if !changed {
		out, _ = message.Property(props, message.PropertyTimerOutMillis)
	}
	return string(out)
}

// retimed returns the properties of a waiting message with another due time.
func retimed(props []byte, due int64) []byte {
	var a ask
	a.read(props)
	computed := a.deliver != nil && !a.relative() // by Accept; beside a duration it is the sender's
	out := message.AppendPropertiesIf(nil, props, func(name []byte) bool {
		return string(name) != message.PropertyTimerOutMillis && string(name) != propertyFirstOut &&
			(!computed || string(name) != message.PropertyTimerDeliverMillis)
	})
	if computed {
		out = message.AppendProperty(out, message.PropertyTimerDeliverMillis, strconv.FormatInt(due, 10))
	}
	out = message.AppendProperty(out, propertyFirstOut, firstOut(props))
	return message.AppendProperty(out, message.PropertyTimerOutMillis, strconv.FormatInt(outOf(due, false), 10))
}

// postponed has the messages of a release that wait on, as they were, by queue offset.
type postponed map[int64]*message.Message

// marker returns marksOf for the release, whose progress goes by the former due times.
func (p postponed) marker(marksOf marker) marker {
	return func(m *message.Message) [2]landing.Mark { return marksOf(cmp.Or(p[m.QueueOffset], m)) }
}

// postpone gives m a new due time if its delay is not over, and reports whether it has.
func (t *timer) postpone(m *message.Message, u timerlog.Unit) bool {
	now := t.o.readClocks()
	due, sameBoot := now.marked(m.Properties, duetime.PropertyNotBefore)
	resumed := false
	if !sameBoot {
		due, resumed = t.o.resumedDue(m, duetime.PropertyNotBefore, u.Due, now)
	}
	if (!sameBoot && !resumed) || due <= now.millis()+roundingMillis {
		return false
	}
	props := duetime.Unrolled(m.Properties)
	if resumed {
		props = message.AppendPropertiesWithout(nil, props, duetime.PropertyNotBefore)
		props = duetime.AppendMark(props, now.monotonic.Add(time.Duration(due-now.millis())*time.Millisecond))
	}
	m.Properties = retimed(props, due)
	return true
}

// prolonged is the search for the delays that a step back has made longer.
type prolonged struct {
	wall     nodeclock.Setting // at the last look
	from, to int64             // queue offsets that are yet to be examined
	before   int64             // log offset before which messages are to be stored again, or 0
	recalled map[int64]bool    // due times that have a recall; nil while nothing is stored again
}

// earlierDue returns the true due time of a waiting message, if that is earlier than its unit's.
func (t *timer) earlierDue(props []byte, stored int64, u timerlog.Unit, now reading) (due int64, ok bool) {
	const earliest = 2 // for which outOf is positive
	due, ok = now.marked(props, duetime.PropertyNotBefore)
	if !ok {
		due, ok = t.restartedDue(props, stored, u, now.millis())
	}
	due = max(due, earliest)
	return due, ok && t.o.Monotonic && !u.Recall && due < u.Due-stepMillis
}

// restartedDue returns the end of a duration if it began now. ok is true only if another boot or host has stored the
// message by a clock that was ahead, as a master does until it is replaced for that.
func (t *timer) restartedDue(props []byte, stored int64, u timerlog.Unit, now int64) (due int64, ok bool) {
	_, relative := message.Property(props, duetime.PropertyNotBefore)
	if !relative || stored-now < nodeclock.Tolerance.Milliseconds() || !t.o.Spool.Clock().Read().Wall.Confirmed {
		return 0, false
	}
	var a ask
	a.read(props)
	if a.seconds == nil && a.millis == nil { // Accept and levels leave only the due time
		return now + u.Due - stored + stepMillis, u.Due > stored-stepMillis
	}
	due, err := a.time(now)
	return due, err == nil
}

func (t *timer) noteIfProlonged(v *message.View, u timerlog.Unit) {
	_, ok := t.earlierDue(v.Properties(), v.StoreTimestamp(), u, t.o.readClocks())
	if ok {
		t.prolonged.before = max(t.prolonged.before, v.PhysicalOffset()+1)
	}
}

// findProlonged examines a batch of the messages that waited during a step back, or before the clock was confirmed.
// more reports that others follow.
func (t *timer) findProlonged() (more bool, err error) {
	p, wall := &t.prolonged, t.o.Spool.Clock().Read().Wall
	if wall.Confirmed && !p.wall.Confirmed { // the newest messages show a former clock that was ahead
		newest := max(t.read-batchMessages, 0)
		if p.from >= p.to || p.from > newest {
			p.from = newest
		}
		p.to = t.read
	}
	if wall.Zero < p.wall.Zero && t.o.Monotonic {
		p.from, p.to = t.log.Lowest(t.passed.due()), t.read
	}
	p.wall = wall
	if p.from >= p.to {
		return false, nil
	}
	r := t.o.Spool.Read(t.queue, p.from, spool.Limit{Messages: batchMessages, Bytes: batchBytes}, nil, &t.records)
	defer t.records.Release()
	t.records.Each(func(record []byte) bool {
		v, err := message.ViewOf(record)
		if err != nil {
			return true
		}
		u := readWait(v.Properties(), v.QueueOffset(), v.StoreTimestamp()).Unit
		if !t.passed.has(u) {
			t.noteIfProlonged(&v, u)
		}
		return true
	})
	p.from = max(r.Next, p.from+1)
	return true, errors.Join(r.Err, t.records.Err())
}

// shorten gives the copy of a prolonged message its true due time. A recall acts only at its own time, so a message
// that shares that with one keeps it, and loses its mark.
func (t *timer) shorten(m *message.Message, u timerlog.Unit) error {
	now := t.o.readClocks()
	due, ok := t.earlierDue(m.Properties, m.StoreTimestamp, u, now)
	if !ok {
		return nil
	}
	err := t.loadRecalled()
	m.Properties = message.AppendPropertiesWithout(nil, m.Properties, duetime.PropertyNotBefore)
	if !t.prolonged.recalled[u.Due] && !t.recalls.has(m, u.Due) {
		m.Properties = retimed(t.o.appendMark(m.Properties, duetime.PropertyNotBefore, due, now), due)
	}
	return err
}

func (t *timer) loadRecalled() error {
	if t.prolonged.recalled != nil {
		return nil
	}
	recalled := map[int64]bool{}
	_, _, err := t.log.Next(1, func(u timerlog.Unit) bool {
		if u.Recall {
			recalled[u.Due] = true
		}
		return false
	})
	if err == nil {
		t.prolonged.recalled = recalled
	}
	return err
}
