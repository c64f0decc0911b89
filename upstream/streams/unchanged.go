package streams

import (
	"bytes"
	"maps"
	"time"

	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// This file marks the unchanged messages of streams with OnChange as local, for all inputs.
//
// Messages are compared and appended under one lock, so a reference precedes in the log each message that it has kept
// local. A power cut or a fail-over keeps a prefix of the log and no references, so it never leaves such a message
// without its reference. The mark is part of the record, so all routes and replays follow the same decision.

// UnchangedMark begins the properties of an unchanged message.
var UnchangedMark = message.AppendProperty(nil, delay.PropertyLocal, "unchanged")

// appendCompared is commit.Append for admitted messages of which some have a stream with OnChange.
// The caller holds the fence.
func (t *Table) appendCompared(b *spool.Batch, from, to int) {
	t.comparing.Lock()
	defer t.comparing.Unlock()
	compared := t.markUnchanged(b, from, to)
	failed := commit.Append(t.spool, b, from, to) != nil

	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range compared {
		q, size := b.Record(c.index)
		a := t.accounts[q]
		a.admitted.bytes += int64(size - c.admittedSize)
		a.stream.obstacles = a.stream.references.obstacles
		switch {
		case failed && b.Result(c.index).Err != nil:
			clear(a.stream.references.byKey) // one of them may be a message that is not stored
		case c.unchanged:
			a.stream.unchanged++
		case c.reference != nil:
			c.reference.queue, c.reference.offset = q, b.Result(c.index).QueueOffset
		}
	}
}

// A comparison is what markUnchanged has found for a message.
type comparison struct {
	index        int // in the batch
	admittedSize int // bytes of its record before
	unchanged    bool
	reference    *reference // that it has become, or nil
}

// markUnchanged compares the messages [from, to) of a batch. After a failed append, it compares them again.
func (t *Table) markUnchanged(b *spool.Batch, from, to int) []comparison {
	compared := make([]comparison, 0, to-from)
	now := time.Now()
	var topic string
	var r *references
	var marked []byte
	b.Revise(from, to, len(UnchangedMark), func(i int, m *message.Message, room int) bool {
		if m.Topic != topic {
			topic, r = m.Topic, t.Of(m.Topic).references
		}
		if r == nil || isLocal(topic) {
			return false
		}
		var wasMarked bool
		m.Properties, wasMarked = bytes.CutPrefix(m.Properties, UnchangedMark)
		local, mustGo := kindOf(m)
		if local {
			return false
		}
		c := comparison{index: i, admittedSize: int(m.StoreSize)}
		c.unchanged, c.reference = r.judge(m, mustGo || !wasMarked && room < len(UnchangedMark), now)
		compared = append(compared, c)
		if c.unchanged {
			marked = append(append(marked[:0], UnchangedMark...), m.Properties...)
			m.Properties = marked
		}
		return c.unchanged != wasMarked
	})
	return compared
}

// kindOf reports whether a message is local for another reason, and whether it means more than its fields say.
func kindOf(m *message.Message) (local, mustGo bool) {
	mustGo = m.SysFlag.Transaction() != 0
	message.EachProperty(m.Properties, func(name, value []byte) bool {
		switch string(name) {
		case delay.PropertyLocal:
			local = true
		case message.PropertyDelay:
			mustGo = mustGo || string(value) != "0"
		case message.PropertyTimerDelaySeconds, message.PropertyTimerDelayMillis, message.PropertyTimerDeliverMillis,
			message.PropertyTimerDeleteUniqueKey, message.PropertyRealTopic, message.PropertyTransactionPrepared,
			message.PropertyReplyToClient, message.PropertyInnerMultiDispatch, message.PropertyInnerMultiQueueOffset,
			httpprops.RelayRequest, mqttprops.Response, mqttprops.Retain, mqttprops.Will:
			mustGo = true
		}
		return true
	})
	return local, mustGo
}

// forgetDropped removes the references that an upstream has lost in a gap, so that the next message of each such key
// is forwarded. The caller holds work.
func (t *Table) forgetDropped(g *Gap) {
	r := t.Of(g.Topic).references
	if r == nil || g.Upstream == "" || g.Count == 0 {
		return
	}
	q := t.spool.Queue(g.Topic, g.Queue)
	t.comparing.Lock()
	defer t.comparing.Unlock()
	maps.DeleteFunc(r.byKey, func(_ referenceKey, last *reference) bool {
		return last.queue == q && g.From <= last.offset && last.offset < g.To
	})
}

// unchangedIn sums up the unchanged messages of q in [from, to), as far as they can be read.
func (t *Table) unchangedIn(q *spool.Queue, from, to int64) (sum amount) {
	var records spool.Records
	for from < to {
		result := t.spool.Read(q, from, spool.Limit{Messages: int(min(to-from, 4096)), Bytes: 1 << 20}, nil, &records)
		records.Each(func(record []byte) bool {
			v, err := message.ViewOf(record)
			if err == nil && v.QueueOffset() < to && bytes.HasPrefix(v.Properties(), UnchangedMark) {
				sum = sum.plus(amount{1, int64(len(record))})
			}
			return true
		})
		records.Release()
		if result.Next <= from {
			break
		}
		from = result.Next
	}
	return sum
}
