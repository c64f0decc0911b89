package offline

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/pack"
	"github.com/sluicemq/sluice/spool/record"
)

// queues compares every unit with its record.
func (c *checker) queues(ctx context.Context) error {
	queues, err := c.s.Queues()
	if errors.Is(err, pack.ErrDamaged) {
		c.report("queues", "%v; the next start rebuilds them from the log", err)
		c.noQueues = true
		return nil
	}
	if err != nil {
		return err
	}
	c.bounds = make(map[string]int64, len(queues))
	for _, q := range queues {
		if err := ctx.Err(); err != nil {
			return err
		}
		c.sum.Queues++
		c.bounds[q.Name()] = q.max
		c.units += q.max
		if err := c.queue(q); err != nil {
			return err
		}
		delete(c.counts, q.Name())
	}
	for name, n := range c.counts {
		c.report("queue "+name, "it has no files, and the log %d messages of it", n)
	}
	return nil
}

// queue compares the units of one queue. Equal findings in a row are one.
func (c *checker) queue(q *Queue) error {
	for i, f := range q.files[:max(len(q.files)-1, 0)] {
		if f.end() != q.files[i+1].base {
			c.report("queue "+q.Name(), "files are missing, or have a wrong size, between offsets %d and %d", f.end()/unitSize, q.files[i+1].base/unitSize)
		}
	}
	good := int64(0)
	run := &findingRun{c: c, q: q}
	err := q.Units(q.min, func(offset int64, u Unit) bool {
		c.sum.Units++
		cause := c.unit(q, offset, u)
		switch cause {
		case "":
			if u.LogOffset >= c.s.Begin() {
				good++
			}
		case unitGap, unitLost:
			c.sum.Lost++
			cause = ""
		}
		run.add(offset, cause)
		return true
	})
	run.end()
	if err != nil {
		return err
	}
	if want := c.counts[q.Name()]; good < want {
		c.report("queue "+q.Name(), "%d of the %d messages that the log has of it have no unit", want-good, want)
	}
	if !c.s.Crashed() {
		return c.behind(q)
	}
	return nil
}

// What a unit without a message is: nothing is wrong with the queue.
const (
	unitGap  = "gap"
	unitLost = "lost"
)

// unit compares one unit with its record; the answer is what is wrong, or "".
func (c *checker) unit(q *Queue, offset int64, u Unit) (cause string) {
	switch {
	case u.Gap():
		return unitGap
	case !u.Written():
		return "no unit was written"
	case c.isGone(u.LogOffset):
		return unitLost
	case u.LogOffset >= c.sum.End.Offset && c.s.Crashed():
		return "" // recovery cuts it
	}
	err := c.s.withRecord(u.LogOffset, func(v *message.View) { cause = differs(q, offset, u, v) })
	if errors.Is(err, ErrNoRecord) || err == nil && cause != "" {
		return "units do not fit their records: " + orNoRecord(cause)
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

func orNoRecord(cause string) string {
	if cause == "" {
		return ErrNoRecord.Error()
	}
	return cause
}

// differs tells in what a unit and the record it points at disagree.
func differs(q *Queue, offset int64, u Unit, v *message.View) string {
	tags, _ := message.Property(v.Properties(), message.PropertyTags)
	switch {
	case record.IsHole(v):
		return "a hole"
	case int(u.Size) != v.Size():
		return "another size"
	case strings.HasPrefix(q.Topic, message.LightQueuePrefix):
		return "" // RocketMQ's broker puts units of other queues' messages there
	case q.Topic != string(v.Topic()) || q.ID != v.QueueID():
		return "another queue"
	case offset != v.QueueOffset():
		return "another queue offset"
	case q.Topic != message.TopicSchedule && u.Tags != message.TagHash(tags):
		return "another tag" // of a delayed message it is the time of delivery
	}
	return ""
}

// behind demands that nothing is behind the end of a queue that was stopped
// properly.
func (c *checker) behind(q *Queue) error {
	if len(q.files) == 0 {
		return nil
	}
	last := q.files[len(q.files)-1]
	stray := int64(-1)
	_, err := eachUnit(last, skipEmptyUnits(last, max(q.max-last.base/unitSize, 0)), func(i int64, u Unit) bool {
		if u != (Unit{}) {
			stray = last.base/unitSize + i
		}
		return stray < 0
	})
	if stray >= 0 {
		c.report("queue "+q.Name(), "something is written at offset %d, behind the end at %d", stray, q.max)
	}
	return err
}

// emptyUnits is a run of units that were never written.
var emptyUnits [2048 * unitSize]byte

// skipEmptyUnits returns the index after the whole runs of empty units that begin at unit i of a file. It stops at
// an error, which the caller's own read then reports.
func skipEmptyUnits(file *file, i int64) int64 {
	in, err := os.Open(file.path)
	if err != nil {
		return i
	}
	defer in.Close()
	buf := make([]byte, len(emptyUnits))
	for ; i*unitSize+int64(len(buf)) <= file.size; i += int64(len(buf)) / unitSize {
		if _, err := in.ReadAt(buf, i*unitSize); err != nil || !bytes.Equal(buf, emptyUnits[:]) {
			break
		}
	}
	return i
}

// A findingRun joins equal findings of offsets in a row.
type findingRun struct {
	c        *checker
	q        *Queue
	from, to int64
	cause    string
}

func (r *findingRun) add(offset int64, cause string) {
	if cause != r.cause {
		r.end()
		r.from, r.cause = offset, cause
	}
	r.to = offset + 1
}

func (r *findingRun) end() {
	if r.cause != "" {
		r.c.report(fmt.Sprintf("queue %s offset %d to %d", r.q.Name(), r.from, r.to), "%s", r.cause)
	}
	r.cause = ""
}
