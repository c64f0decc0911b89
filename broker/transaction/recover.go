package transaction

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// maxReplay is how much of the log a start reads to bring the table up to date. Only another
// broker leaves more behind; the half and the op topic then are the shorter way.
var maxReplay int64 = 256 << 20 // a variable for tests

// recover fills the table from its files and from what the log has since. Without them it
// makes it anew.
func (c *Coordinator) recover() error {
	read, ok, err := c.progress.files.load(c.table.restore)
	if err != nil {
		return err
	}
	c.table.continueFrom(c.progress.files.savedAt, c.saveTime())
	end := c.o.Spool.End()
	if ok = ok && read <= end && c.o.Spool.RecordBytes(read, end) <= maxReplay; ok {
		if err = c.replay(read); errors.Is(err, spool.ErrNoBoundary) {
			ok, err = false, nil
		}
	}
	if !ok {
		c.table, c.progress.missing = newTable(), nil
		err = c.rebuild()
	}
	if err != nil {
		return err
	}
	if err := c.dropPassed(); err != nil {
		return err
	}
	c.correctTimes()
	c.next = c.halves.Max()
	c.table.sawUntil(end, c.next)
	c.progress.read = read
	c.progress.at = stretch{c.passed(c.ops), c.passed(c.halves)}
	c.progress.ops = c.progress.at
	if n := c.table.size(); n > 0 {
		c.o.Logger.Info("transactions are open", "number", n)
	}
	return nil
}

// rebuild makes the table anew. Where the log is long it does as Apache's broker: from the
// half and the op topic, and how far its group is in them. But a store of RocketMQ 3 has half
// messages that are in no queue.
func (c *Coordinator) rebuild() error {
	begin, end, _ := c.o.Spool.Extent()
	switch old := c.ofRocketMQ3(); {
	case old:
		c.o.Logger.Info("the log is read for transactions of RocketMQ 3")
		c.progress.due = true // once is enough
		return c.replay(0)
	case c.halves.Max() == 0:
		return nil
	case c.o.Spool.RecordBytes(begin, end) <= maxReplay:
		return c.replay(0)
	}
	c.readTopics()
	return nil
}

func (c *Coordinator) ofRocketMQ3() bool {
	for _, name := range []string{"statetable", "redolog"} {
		if _, err := c.o.FS.Stat(filepath.Join(c.o.Dir, name)); err == nil {
			return true
		}
	}
	return false
}

// readTopics takes in the half messages that no op record names, nor another copy of them.
func (c *Coordinator) readTopics() {
	base := c.halves.Min()
	bits := make([]uint64, (c.halves.Max()-base)/64+1) // one for each half message
	c.each(c.ops, c.passed(c.ops), func(v *message.View) {
		eachEnded(v.Body(), func(at int64) {
			if at >= base && at < c.halves.Max() {
				bits[(at-base)/64] |= 1 << ((at - base) % 64)
			}
		})
	})
	r := c.newReplay()
	c.each(c.halves, c.passed(c.halves), func(v *message.View) {
		at := v.QueueOffset() - base
		before, copied := r.sameMessage(v)
		if bits[at/64]&(1<<(at%64)) != 0 {
			if copied && c.table.isOpen(before) {
				c.table.decide(before, ended)
			}
			return
		}
		first, later := number(v.Properties(), message.PropertyTransactionPreparedOffset)
		if first -= base; later && first >= 0 && first/64 < int64(len(bits)) && bits[first/64]&(1<<(first%64)) != 0 {
			return
		}
		if copied && !c.table.isOpen(before) { // asked about after it had ended
			r.owed[v.QueueOffset()] = committed
			return
		}
		c.takeIn(v)
		if copied {
			r.supersede(before, v, false)
		}
	})
	c.progress.missing = r.owed
}

// passed is how far the group is in a queue: what is before is done.
func (c *Coordinator) passed(q *spool.Queue) int64 {
	at, _ := c.o.Offsets.Query(q.Topic(), Group, q.ID())
	return max(at, q.Min())
}

// dropPassed drops what the group has passed in the half topic. Apache's broker passes also
// what is open, after it has stored it anew.
func (c *Coordinator) dropPassed() error {
	at := c.passed(c.halves)
	bound := int64(math.MaxInt64)
	for ; at < c.halves.Max(); at++ {
		offset, ok, err := c.halfAt(at)
		if err != nil {
			return fmt.Errorf("cannot read the oldest open transaction: %w", err)
		}
		if ok {
			bound = offset
			break
		}
	}
	c.table.dropBefore(bound)
	return nil
}

// correctTimes brings questions forward that an earlier release put off while the clock was ahead. It looks at
// no more than a round does: the others are seen when their messages are stored anew.
func (c *Coordinator) correctTimes() {
	l := c.Limits()
	soon := c.now() + uint32(max(l.Timeout, l.CheckInterval).Seconds()) + 1
	for _, u := range c.table.dueAfter(soon, picked) {
		half, ok := c.half(u.offset)
		if !ok {
			continue
		}
		if due := c.unit(half.Properties, u.offset).due; due < u.due {
			c.table.postpone(u.dueAt(due), true)
		}
	}
}
