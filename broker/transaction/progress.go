package transaction

import (
	"context"
	"errors"
	"net/netip"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol/message"
)

// progress is what a restart will find: the table's files, and how far the group is in the
// half and the op topic.
type progress struct {
	files   *files
	missing map[int64]state // places in the half topic whose op record a power cut took
	waiting *note
	read    int64   // log offset of the last mark
	at      stretch // where the group is
	ops     stretch // for a later one
	oldest  message.Message
	due     bool // whatever there is to say
	failing bool
}

// A note is what is to be kept as of one moment. It waits until the log is on disk up to
// where it ended then: no file may know of a decision that a power cut can take back.
type note struct {
	end   int64 // of the log
	whole bool
	units []unit // all, or those that changed
	read  int64
	at    stretch
}

// A stretch is offsets in both topics: the op records before the one are of half messages
// before the other.
type stretch struct{ ops, halves int64 }

// markEvery is how much the log grows before that is noted though there are no transactions:
// a start then need not read it.
const markEvery = 64 << 20

// save keeps what has changed. oldest is the first open half message in the half topic, by
// log offset, or -1.
func (c *Coordinator) save(ctx context.Context, oldest int64) {
	p := &c.progress
	err := c.addMissing(ctx)
	if err == nil && p.waiting != nil && c.o.Spool.Durable() >= p.waiting.end {
		err = c.write(p.waiting)
		p.waiting, p.due = nil, p.due || err != nil
	}
	if err == nil && p.waiting == nil {
		p.waiting = c.note(oldest)
	}
	if err != nil && !p.failing {
		c.o.Logger.Error("cannot save the table of transactions; retrying", "err", err)
	}
	p.failing = err != nil
}

// saveAll leaves the whole table.
func (c *Coordinator) saveAll() error {
	p := &c.progress
	if err := c.addMissing(context.Background()); err != nil {
		return err
	}
	end := c.o.Spool.End()
	if err := commit.Wait(context.Background(), c.o.Spool, end, commit.AsConfigured); err != nil {
		return err
	}
	c.table.settleDurable(end)
	_, oldest := c.table.pick(0, 0, 0)
	p.due = p.due || c.halves.Max() > 0
	p.files.stale = true
	if n := c.note(oldest); n != nil {
		return c.write(n)
	}
	return nil
}

// note takes what is to be written, nil for nothing.
func (c *Coordinator) note(oldest int64) *note {
	p := &c.progress
	begin, end, _ := c.o.Spool.Extent()
	dispatched := c.o.Spool.Dispatched()
	n := &note{end: end, at: c.reach(oldest), whole: p.files.full()}
	grown := dispatched-p.read >= markEvery && c.halves.Max() > 0
	if !p.due && !grown && !c.table.changed() && n.at == p.at {
		return nil
	}
	p.due = false
	if n.whole {
		n.units, n.read = c.table.takeAll(dispatched, begin)
	} else {
		n.units, n.read = c.table.take(dispatched)
	}
	return n
}

func (c *Coordinator) write(n *note) error {
	p := &c.progress
	p.files.savedAt = c.saveTime()
	if n.whole {
		if err := p.files.saveAll(n.units, n.read); err != nil {
			return err
		}
		c.table.forget(n.read, n.end)
	} else if err := p.files.saveChanges(n.units, n.read); err != nil {
		return err
	}
	p.read = n.read
	if n.at == p.at {
		return nil
	}
	p.at = n.at
	return errors.Join(
		c.o.Offsets.Commit(offsets.Committer{}, message.TopicTransactionHalf, Group, 0, n.at.halves),
		c.o.Offsets.Commit(offsets.Committer{}, message.TopicTransactionOp, Group, 0, n.at.ops))
}

// addMissing writes the op records of what was committed when a power cut came between.
func (c *Coordinator) addMissing(ctx context.Context) error {
	p := &c.progress
	if len(p.missing) == 0 {
		return nil
	}
	var ops []message.Message
	for _, as := range []state{committed, moved} {
		var places []int64
		for at, was := range p.missing {
			if was == as {
				places = append(places, at)
			}
		}
		from := len(ops)
		ops = c.appendOps(ops, places, netip.AddrPort{})
		for i := from; i < len(ops) && as == moved; i++ {
			ops[i].Flag = int32(moved)
		}
	}
	end, err := c.o.Append(ops)
	if err == nil {
		err = commit.Wait(ctx, c.o.Spool, end, commit.AsConfigured)
	}
	if err == nil {
		p.missing = nil
	}
	return err
}

// reach is how far the group may be: in the half topic up to the first open message, in the
// op topic up to records that may be of messages from there on.
func (c *Coordinator) reach(oldest int64) stretch {
	p := &c.progress
	at := stretch{p.at.ops, c.next}
	if oldest >= 0 {
		if p.oldest.PhysicalOffset != oldest || p.oldest.Topic == "" {
			half, ok := c.half(oldest)
			if !ok {
				return p.at
			}
			half.Body, half.Properties = nil, nil
			p.oldest = half
		}
		at.halves = p.oldest.QueueOffset
	}
	if p.ops.halves < 0 { // a round later, all queues have what one had
		p.ops.halves = c.halves.Max()
	} else if at.halves >= p.ops.halves {
		at.ops = p.ops.ops
		p.ops = stretch{c.ops.Max(), -1}
	}
	return at
}
