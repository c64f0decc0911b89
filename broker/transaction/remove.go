package transaction

import (
	"context"
	"errors"
	"strconv"

	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A removal takes an open half message out of its place: it is moved to the end of the half
// topic, or given up and put where an operator finds it. If its topic was deleted, it is rolled back
// instead and gets no copy.
//
//	copy | copy | … | op record that ends the old places
//
// All of a round are one append and one flush. The copy names the old place as the half
// message that it was prepared by, and the op record has the new state as its flag, which
// Apache's broker does not look at. So recovery knows one from the other where a power cut
// tore the append.
type removal struct {
	unit
	half message.Message
	to   state
}

// remove puts one off until there are many.
func (c *Coordinator) remove(u unit, half *message.Message, to state) {
	k := &c.checks
	if c.topicDeleted(half) {
		to = rolledBack
	}
	k.removals = append(k.removals, removal{u, *half, to})
	if k.bytes += int(half.StoreSize); k.bytes > maxHalves {
		c.replaceAll()
	}
}

// replaceAll stores what was put off.
func (c *Coordinator) replaceAll() {
	k := &c.checks
	for _, to := range []state{moved, givenUp, rolledBack} {
		var list []removal
		for _, r := range k.removals {
			if r.to == to {
				list = append(list, r)
			}
		}
		if len(list) > 0 && !k.full { // what is refused once is refused until the next round
			err := c.replace(list, to)
			k.full = err != nil
			if err != nil {
				c.o.Logger.Error("cannot move half messages; retrying", "number", len(list), "err", err)
			}
		}
	}
	clear(k.removals)
	k.removals, k.bytes = k.removals[:0], 0
}

// replace stores copies of open half messages, together with their end in the old places. A
// producer who decides meanwhile is faster. What does not fit into a segment together is
// taken in parts.
func (c *Coordinator) replace(list []removal, to state) error {
	err := c.replaceTogether(list, to)
	if n := len(list) / 2; n > 0 && errors.Is(err, spool.ErrTooLarge) {
		if err = c.replace(list[:n], to); err == nil {
			err = c.replace(list[n:], to)
		}
	}
	return err
}

func (c *Coordinator) replaceTogether(list []removal, to state) error {
	if to == givenUp {
		if err := c.o.Ensure(message.TopicTransactionCheckMax); err != nil {
			return err
		}
	}
	by := &burst{from: c.o.Spool.Dispatched()}
	defer c.table.giveBack(by) // what is not settled
	taken, err := c.appendRemovals(list, to, by)
	if err != nil || len(taken) == 0 {
		return err
	}
	if err := c.awaitCommit(); err != nil {
		return err
	}
	c.settleRemovals(by, taken, to)
	return nil
}

// appendRemovals claims half messages, appends their copies and ends through c.batch, and returns
// those that it has claimed.
func (c *Coordinator) appendRemovals(list []removal, to state, by *burst) (taken []removal, err error) {
	c.o.Deleting.Lock()
	defer c.o.Deleting.Unlock()
	var ended []int64
	var copies, ends []message.Message
	for i := range list {
		r := &list[i]
		if to != rolledBack && c.topicDeleted(&r.half) { // a later round rolls it back
			continue
		}
		if what, err := c.table.claim(r.offset, to, by); err != nil || what != claimed {
			continue
		}
		if copies, err = c.appendCopy(copies, r); err != nil {
			return nil, err
		}
		if taken = append(taken, *r); r.own {
			ends = append(ends, rollback(&r.half))
		} else {
			ended = append(ended, r.half.QueueOffset)
		}
	}
	if len(taken) == 0 {
		return nil, nil
	}
	ends = c.appendOps(ends, ended, taken[0].half.StoreHost)
	for i := range ends {
		ends[i].Flag = int32(to)
	}
	c.batch.Reset()
	c.batch.ReplaceOlder() // the files that hold the originals can be deleted only afterwards
	return taken, commit.AppendVerbatim(c.o.Spool, &c.batch, append(copies, ends...))
}

// appendCopy appends the copy that replaces a half message, or reports the message as dropped.
func (c *Coordinator) appendCopy(copies []message.Message, r *removal) ([]message.Message, error) {
	topic := message.TopicTransactionHalf
	switch r.to {
	case rolledBack:
		return copies, c.o.Dropped(new(addressed(&r.half)))
	case givenUp:
		topic = message.TopicTransactionCheckMax
	}
	m, err := r.copyFor(topic)
	return append(copies, m), err
}

// copyFor returns the half message as it is stored in queue 0 of topic.
func (r *removal) copyFor(topic string) (message.Message, error) {
	m := r.half
	if r.own {
		if err := (Halves{}).SetAside(&m); err != nil {
			return m, err
		}
	}
	m.Topic, m.QueueID, m.PreparedTransactionOffset = topic, 0, r.offset
	setChecks(&m, r.checks)
	return m, nil
}

// setChecks notes how often producers were asked about m, unless its properties have no room.
func setChecks(m *message.Message, checks uint8) {
	without := message.AppendPropertiesWithout(nil, m.Properties, message.PropertyTransactionCheckTimes)
	with := message.AppendProperty(without, message.PropertyTransactionCheckTimes, strconv.Itoa(int(checks)))
	if len(with) <= message.MaxPropertiesLen {
		m.Properties = with
	}
}

// awaitCommit waits for the commit of c.batch.
func (c *Coordinator) awaitCommit() error {
	return commit.Wait(context.Background(), c.o.Spool, c.batch.End(), commit.AsConfigured)
}

func (c *Coordinator) settleRemovals(by *burst, list []removal, to state) {
	if to == rolledBack {
		c.table.settle(by)
		c.counters.rolledBack.Add(int64(len(list)))
		return
	}
	if to == givenUp {
		c.table.settle(by)
		c.counters.givenUp.Add(int64(len(list)))
		c.o.Logger.Warn("no producer has decided these transactions; moving their messages to a system topic", "number", len(list), "now in", message.TopicTransactionCheckMax)
		return
	}
	for i := range list {
		u := list[i].unit
		u.offset, u.own = c.batch.Result(i).PhysicalOffset, false
		c.table.move(list[i].offset, u)
	}
}
