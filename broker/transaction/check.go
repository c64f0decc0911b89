package transaction

import (
	"context"
	"errors"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

const (
	// picked is how many open transactions one round looks at.
	picked = 16 << 10
	// askedAtOnce is how many questions the producers of one group get in a round: Java
	// clients hold 2000 and drop others.
	askedAtOnce = 500
	// attempts is how many producers of a group are tried for one question.
	attempts = 3
	// keptInPlace is the time after which an open half message is stored anew: what the
	// log begins with is deleted, and a start without a table begins with the oldest.
	keptInPlace = time.Hour
	// longestOpen is the age at which a message is given up however often anybody was asked,
	// as by Apache's broker.
	longestOpen = 72 * time.Hour
)

// checks is what rounds remember of one another.
type checks struct {
	since       uint32        // when place was the end of the log
	place, aged int64         // log offsets: half messages before aged are to be stored anew
	groups      map[int32]int // questions to each in this round, or nobody
	lost        int
	removals    []removal // of this round, not yet stored
	bytes       int       // of them
	full        bool      // the store took none
}

func newChecks() checks { return checks{groups: map[int32]int{}} }

// nobody marks a group without a living producer.
const nobody = -1

// check asks about open transactions that are due, and returns the oldest one.
func (c *Coordinator) check(ctx context.Context) (oldest int64) {
	now := c.now()
	edge := c.edge(now)
	due, oldest := c.table.pick(now, edge, picked)
	clear(c.checks.groups)
	c.checks.lost, c.checks.full = 0, false
	for _, u := range due {
		if ctx.Err() != nil {
			break
		}
		if u.offset < edge {
			c.keep(u)
		} else if c.checks.groups[u.group] == nobody {
			c.later(u)
		} else if c.checks.groups[u.group] < askedAtOnce {
			c.checkOne(u)
		}
	}
	c.replaceAll()
	if n := c.checks.lost; n > 0 {
		c.o.Logger.Error("half messages were deleted before their transactions were decided", "number", n)
	}
	return oldest
}

var errHeld = errors.New("half messages in it are being copied")

// hold is a spool.Holder: it keeps files of the log with open half messages until a round has
// stored those anew.
func (c *Coordinator) hold(before int64) error {
	if c.table.free(before, c.halves.DispatchedMax()) {
		return nil
	}
	for at := c.wanted.Load(); at < before && !c.wanted.CompareAndSwap(at, before); at = c.wanted.Load() {
	}
	return errHeld
}

// edge is the log offset before which open half messages are stored anew: they are an hour
// old, or their file has to go.
func (c *Coordinator) edge(now uint32) int64 {
	k := &c.checks
	if k.since == 0 || now-k.since >= uint32(keptInPlace.Seconds()) {
		end := c.o.Spool.End()
		k.aged, k.place, k.since = k.place, end, now
	}
	return max(k.aged, c.wanted.Load())
}

// later puts a question off that there is nobody for.
func (c *Coordinator) later(u unit) {
	u = u.dueAt(c.now() + uint32(c.Limits().CheckInterval.Seconds()))
	c.table.postpone(u, false)
}

// checkOne asks a producer, or gives the message up when enough were asked.
func (c *Coordinator) checkOne(u unit) {
	half, ok := c.halfOrLost(u)
	if !ok {
		return
	}
	if int(u.checks) >= c.Limits().MaxChecks || c.topicDeleted(&half) {
		c.remove(u, &half, givenUp)
		return
	}
	group, _ := half.Property(message.PropertyProducerGroup)
	setChecks(&half, u.checks+1)
	c.table.postpone(u.checked(), false) // before the question, so that the commit that follows it has this count
	if !c.ask(group, &half) {
		c.checks.groups[u.group] = nobody
		c.table.noteAbsent(u.group, group)
		c.later(u)
		return
	}
	c.checks.groups[u.group]++
	c.counters.asked.Add(1)
	u = u.checked()
	u = u.dueAt(c.now() + uint32(c.Limits().CheckInterval.Seconds()))
	c.table.postpone(u, true)
}

// checked returns u after one more question.
func (u unit) checked() unit {
	u.checks++
	return u
}

// halfOrLost reads an open half message. One that cannot be read any more is no longer open.
func (c *Coordinator) halfOrLost(u unit) (half message.Message, ok bool) {
	half, err := c.readHalf(u.offset)
	switch {
	case isShortage(err):
		c.later(u)
	case err != nil && c.table.isOpen(u.offset):
		c.checks.lost++
		c.counters.lost.Add(1)
		c.table.decide(u.offset, ended)
	}
	return half, err == nil
}

// ask sends the question to a living producer of the group; false when none takes it.
func (c *Coordinator) ask(group string, half *message.Message) bool {
	asked := addressed(half)
	key, _ := half.Property(message.PropertyUniqueKey)
	header := &protocol.CheckTransactionStateRequest{
		Topic: asked.Topic, TranStateTableOffset: half.QueueOffset, CommitLogOffset: half.PhysicalOffset,
		MsgID: key, TransactionID: key, OffsetMsgID: message.OffsetID(half.StoreHost, half.PhysicalOffset), BrokerName: c.o.Broker,
	}
	body, err := message.AppendRecord(nil, &asked, false)
	if err != nil {
		return false
	}
	question := protocol.NewRequest(protocol.CheckTransactionState, header, body)
	for range attempts {
		producer := c.o.Producer(group)
		if producer == nil {
			return false
		}
		if producer.OneWay(question) == nil {
			return true
		}
	}
	return false
}

// keep stores an open half message anew, so that it stays in the log, or gives it up.
func (c *Coordinator) keep(u unit) {
	half, ok := c.halfOrLost(u)
	if !ok {
		return
	}
	to := moved
	if u.ageAt(c.now()) > int64(longestOpen.Seconds()) {
		to = givenUp
	}
	c.remove(u, &half, to)
}
