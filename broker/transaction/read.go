package transaction

import (
	"cmp"
	"errors"
	"strconv"
	"syscall"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// each calls f with the messages of a queue from an offset on, and returns the offset after
// the last one.
func (c *Coordinator) each(q *spool.Queue, from int64, f func(v *message.View)) (next int64) {
	for next = from; next < q.Max(); {
		r := c.o.Spool.Read(q, next, spool.Limit{Messages: 256}, nil, &c.records)
		c.records.Each(func(record []byte) bool {
			if v, err := message.ViewOf(record); err == nil {
				f(&v)
			}
			return true
		})
		c.records.Release()
		if r.Err != nil || r.Next <= next {
			return next
		}
		next = r.Next
	}
	return next
}

// follow takes in the half messages that are new.
func (c *Coordinator) follow() {
	end := c.o.Spool.Dispatched()
	if gone := c.halves.Min() - c.next; gone > 0 {
		c.o.Logger.Error("half messages were deleted before their first check", "number", gone)
		c.counters.lost.Add(gone)
	}
	c.next = c.each(c.halves, c.next, c.takeIn)
	if c.next < c.halves.Max() {
		end = 0
	}
	c.table.sawUntil(end, c.next)
}

// takeIn adds a half message to the table.
func (c *Coordinator) takeIn(v *message.View) {
	c.table.add(v.PhysicalOffset(), func() unit { return c.describe(v) })
}

func (c *Coordinator) describe(v *message.View) unit {
	u := c.unit(v.Properties(), v.PhysicalOffset())
	u.own = inOwnTopic(v)
	return u
}

// unit is what the table keeps of an open half message. Its waits begin now, because both of its timestamps may be wrong.
func (c *Coordinator) unit(properties []byte, offset int64) unit {
	wait := c.Limits().Timeout.Milliseconds()
	if s, ok := number(properties, message.PropertyCheckImmunityTime); ok && s >= 0 {
		wait = min(s, maxImmunity) * 1000
	}
	group, _ := message.Property(properties, message.PropertyProducerGroup)
	asked, _ := number(properties, message.PropertyTransactionCheckTimes)
	u := unit{offset: offset, due: c.now(), group: int32(message.TagHash(group)), state: open, checks: uint8(min(max(asked, 0), maxChecks))}
	return u.dueAt(u.due + uint32((wait+999)/1000))
}

// maxImmunity is the longest time, in s, that a message may keep its producers from being
// asked: ten years.
const maxImmunity = 10 * 365 * 86400

func number(properties []byte, name string) (n int64, ok bool) {
	text, ok := message.Property(properties, name)
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	return n, err == nil
}

// halfAt is the log offset of the message at an offset in the half topic. err is transient.
func (c *Coordinator) halfAt(at int64) (offset int64, ok bool, err error) {
	var records spool.Records
	defer records.Release()
	result := c.o.Spool.Read(c.halves, at, spool.Limit{Messages: 1}, nil, &records)
	records.Each(func(record []byte) bool {
		v, err := message.ViewOf(record)
		offset, ok = v.PhysicalOffset(), err == nil && v.QueueOffset() == at
		return false
	})
	return offset, ok, result.Err
}

// half reads a copy of the half message at a log offset.
func (c *Coordinator) half(offset int64) (m message.Message, ok bool) {
	m, err := c.readHalf(offset)
	return m, err == nil
}

// readHalf is half with the cause of a failure.
func (c *Coordinator) readHalf(offset int64) (message.Message, error) {
	m, err := c.message(offset)
	if err == nil && m.Topic != message.TopicTransactionHalf && m.SysFlag.Transaction() != message.TransactionPrepared {
		err = errNotFound
	}
	return m, err
}

// message reads a copy of the message at a log offset.
func (c *Coordinator) message(offset int64) (m message.Message, err error) {
	var records spool.Records
	defer records.Release()
	if err := c.o.Spool.ReadAt(offset, &records); err != nil {
		return m, err
	}
	records.Each(func(record []byte) bool {
		err = message.Verify(record)
		return false
	})
	if err := cmp.Or(err, records.Err()); err != nil {
		return m, err
	}
	err = message.Decode(records.AppendTo(nil), &m)
	return m, cmp.Or(records.Err(), err)
}

// isShortage reports whether a read failed for lack of address space or file descriptors, so that a later one may succeed.
func isShortage(err error) bool {
	return errors.Is(err, syscall.ENOMEM) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}
