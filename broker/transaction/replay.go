package transaction

import (
	"bytes"
	"hash/maphash"
	"strconv"

	"github.com/sluicemq/sluice/protocol/message"
)

// A replay makes the table follow a part of the log.
type replay struct {
	*Coordinator
	// owed are places in the half topic that an op record is to end, and as what. Where a
	// torn write took the record, they are left over.
	owed map[int64]state
	// byKey has the newest half message of each unique key, by the key's hash.
	byKey  map[uint64]int64
	seed   maphash.Seed
	filled bool // with what was open before, too
}

func (c *Coordinator) newReplay() *replay {
	return &replay{Coordinator: c, owed: map[int64]state{}, byKey: map[uint64]int64{}, seed: maphash.MakeSeed()}
}

// replay takes in what the log says from an offset on.
func (c *Coordinator) replay(from int64) error {
	r := c.newReplay()
	err := c.o.Spool.EachRecord(from, func(v *message.View) bool {
		r.record(v)
		return true
	})
	c.progress.missing = r.owed
	return err
}

func (r *replay) record(v *message.View) {
	of := r.table.whereNow(v.PreparedTransactionOffset())
	switch tx := v.SysFlag().Transaction(); {
	case isHalf(v):
		r.half(v)
	case tx == message.TransactionCommit && r.table.isOpen(of):
		half, ok := r.Coordinator.half(of)
		if !ok || !sameKey(half.Properties, v.Properties()) {
			return
		}
		r.table.decide(of, committed)
		if half.Topic == message.TopicTransactionHalf {
			r.owed[half.QueueOffset] = committed
		}
	case tx == message.TransactionRollback && state(v.Flag()) != moved && r.table.isOpen(of):
		r.table.decide(of, endedAs(v))
	case string(v.Topic()) == message.TopicTransactionOp:
		eachEnded(v.Body(), func(at int64) { r.end(at, v) })
	}
}

// end takes in that an op record names a place in the half topic.
func (r *replay) end(at int64, op *message.View) {
	delete(r.owed, at)
	offset, ok, _ := r.halfAt(at) // after an error it stays open, and its producer is asked
	if offset = r.table.whereNow(offset); ok && state(op.Flag()) != moved && r.table.isOpen(offset) {
		r.table.decide(offset, endedAs(op))
	}
}

// endedAs is what an op record says of half messages whose commit was not seen before it.
func endedAs(v *message.View) state {
	if state(v.Flag()) == givenUp {
		return givenUp
	}
	return rolledBack
}

// half takes in a half message, which may be a copy of another one:
//
//	ours, see removal               takes the place of the first
//	Apache's, to be asked about     the same, unless the first has ended: Apache's broker notes
//	                                that late, and asks meanwhile
//	Apache's, to be asked later     the same, but an op record of the first one counts for both
func (r *replay) half(v *message.View) {
	first, ours := r.origin(v.PreparedTransactionOffset(), v.Properties())
	same, copied := r.sameMessage(v)
	if !ours {
		first = same
	}
	first = r.table.whereNow(first)
	if copied = (copied || ours) && first < v.PhysicalOffset(); copied && r.table.hasEnded(first) {
		r.table.decide(v.PhysicalOffset(), r.table.stateOf(first)) // the next copy is one of this
		r.owed[v.QueueOffset()] = committed
		return
	}
	r.takeIn(v)
	if copied {
		r.supersede(first, v, ours)
	}
}

// supersede lets a copy take the place of an open half message.
func (r *replay) supersede(first int64, v *message.View, ours bool) {
	if !r.table.isOpen(first) || !r.table.isOpen(v.PhysicalOffset()) {
		return
	}
	u, original := r.describe(v), r.table.open[first]
	u.size, u.due = original.size, original.due
	r.table.move(first, u)
	if half, ok := r.Coordinator.half(first); ok && ours && half.Topic == message.TopicTransactionHalf {
		r.owed[half.QueueOffset] = moved
	}
}

// sameMessage finds the half message before v with the same key, if v is a copy.
func (r *replay) sameMessage(v *message.View) (first int64, ok bool) {
	_, asked := message.Property(v.Properties(), message.PropertyTransactionCheckTimes)
	_, later := message.Property(v.Properties(), message.PropertyTransactionPreparedOffset)
	copied := asked || later
	if copied && !r.filled {
		r.filled = true
		for _, offset := range r.table.offsets() {
			if half, found := r.Coordinator.half(offset); found {
				if hash, _ := r.hash(half.Properties); r.byKey[hash] < offset {
					r.byKey[hash] = offset
				}
			}
		}
	}
	hash, keyed := r.hash(v.Properties())
	if !keyed {
		return 0, false
	}
	first, ok = r.byKey[hash]
	r.byKey[hash] = v.PhysicalOffset()
	return first, ok && copied
}

func (r *replay) hash(properties []byte) (sum uint64, ok bool) {
	key, ok := message.Property(properties, message.PropertyUniqueKey)
	return maphash.Bytes(r.seed, key), ok
}

func sameKey(a, b []byte) bool {
	keyA, _ := message.Property(a, message.PropertyUniqueKey)
	keyB, _ := message.Property(b, message.PropertyUniqueKey)
	return bytes.Equal(keyA, keyB)
}

// eachEnded calls f with the offsets in the half topic that the body of an op record names.
func eachEnded(body []byte, f func(at int64)) {
	for text := range bytes.SplitSeq(body, []byte{','}) {
		if at, err := strconv.ParseInt(string(text), 10, 64); err == nil && at >= 0 {
			f(at)
		}
	}
}
