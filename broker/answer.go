package broker

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/membudget"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// answerAll answers what a burst asked, and counts what it stored.
func (s *sendStream) answerAll(w *remoting.Writer, level protocol.Level, flushErr error) {
	var late []lateReceipt
	var stored tally
	burst := &s.staged.burst
	for i := range burst.owed {
		o, send := &burst.owed[i], &s.staged.sends[i]
		err := cmp.Or(send.Err, flushErr)
		switch {
		case o.oneWay:
		case err != nil:
			w.Buf = appendSendRefusal(w.Buf, o.coding, o.opaque, protocol.AsError(storeError(err)), s.region)
		case send.Wanted == protocol.LevelUpstream:
			late = append(late, s.lateReceipt(*o, burst.began.Add(send.Patience)))
		default:
			r := s.receipt(o)
			if len(r.ids) > membudget.Allowance {
				w.Reserve(len(r.ids) + membudget.Allowance)
			}
			w.Buf = s.appendReceipt(w.Buf, r, protocol.Success, level)
		}
		if err != nil {
			s.counters.refused.Add(int64(o.count))
			continue
		}
		if stored.in != o.counts {
			s.count(stored)
			stored = tally{in: o.counts}
		}
		stored.messages += int64(o.count)
		stored.bytes += int64(o.bytes)
		stored.requests++
	}
	s.count(stored)
	if late != nil {
		s.answerLate(w, late)
	}
}

// A receipt is the answer to a send that was stored.
type receipt struct {
	*owed
	offset        int64  // in the queue, of the first message
	ids           []byte // offset ids, one a message, joined by commas
	transactionID []byte
}

// receipt is valid until the next one is made.
func (s *sendStream) receipt(o *owed) receipt {
	batch, burst := &s.staged.batch, &s.staged.burst
	burst.ids = slices.Grow(burst.ids[:0], o.count*len(",7F00000100002A9F0000000000000000"))
	for i := o.first; i < o.first+o.count; i++ {
		if i > o.first {
			burst.ids = append(burst.ids, ',')
		}
		burst.ids = message.AppendOffsetID(burst.ids, s.storeHost, batch.Result(i).PhysicalOffset)
	}
	return receipt{o, batch.Result(o.first).QueueOffset, burst.ids, burst.transactionIDs[o.transaction[0]:o.transaction[1]]}
}

func (s *sender) appendReceipt(dst []byte, r receipt, code protocol.ResponseCode, level protocol.Level) []byte {
	f := protocol.BeginFrame(dst, r.coding, int32(code), protocol.FlagResponse, r.opaque, "")
	f.Plain("msgId", r.ids)
	f.Int("queueId", int64(r.queueID))
	f.Int("queueOffset", r.offset)
	if len(r.transactionID) > 0 {
		f.Plain("transactionId", r.transactionID)
	}
	f.String("MSG_REGION", s.region)
	f.String("TRACE_ON", "true")
	if r.recall != "" {
		f.String("recallHandle", r.recall)
	}
	if s.gate != nil {
		f.String(protocol.FieldLevel, level.String())
	}
	return f.End(f.BeginBody())
}

// A lateReceipt waits for an upstream, and shares no memory with its burst.
type lateReceipt struct {
	receipt
	queue    *spool.Queue
	deadline time.Time
}

func (s *sendStream) lateReceipt(o owed, deadline time.Time) lateReceipt {
	r := s.receipt(&o)
	r.ids, r.transactionID = slices.Clone(r.ids), slices.Clone(r.transactionID)
	q, _ := s.staged.batch.Record(o.first)
	return lateReceipt{r, q, deadline}
}

// maxLateMessages bounds those of a connection that wait for an upstream while it is read on.
const maxLateMessages = 4096

// answerLate waits beside the connection, so that what else it carries goes on while an
// upstream is away. With too many waiting it is not read meanwhile.
func (s *sendStream) answerLate(w *remoting.Writer, late []lateReceipt) {
	slices.SortStableFunc(late, func(a, b lateReceipt) int { return a.deadline.Compare(b.deadline) })
	n := int64(0)
	for _, r := range late {
		n += int64(r.count)
	}
	if s.late.Add(n) <= maxLateMessages && s.conn.Go(func(ctx context.Context) {
		defer s.late.Add(-n)
		var frame []byte
		for _, r := range late {
			frame = s.appendLate(ctx, frame[:0], r)
			if s.conn.WriteSized(len(frame), func(dst []byte) []byte { return append(dst, frame...) }) != nil {
				return
			}
		}
	}) {
		return
	}
	s.late.Add(-n)
	for _, r := range late {
		w.Buf = s.appendLate(s.conn.Context(), w.Buf, r)
	}
}

// appendLate answers what did not reach an upstream as RocketMQ does what did not reach a slave:
// clients know that as "stored, but only here".
func (s *sender) appendLate(ctx context.Context, dst []byte, r lateReceipt) []byte {
	if s.gate.Confirm(ctx, r.queue, r.offset, r.offset+int64(r.count), r.deadline) {
		return s.appendReceipt(dst, r.receipt, protocol.Success, protocol.LevelUpstream)
	}
	return s.appendReceipt(dst, r.receipt, protocol.FlushSlaveTimeout, protocol.LevelFlushed)
}

// appendSendRefusal answers a send that was not stored. Java clients read the
// ext fields of every send answer without asking whether there are any, so there
// is always one.
func appendSendRefusal(dst []byte, coding protocol.Coding, opaque int32, e *protocol.Error, region string) []byte {
	f := protocol.BeginFrame(dst, coding, int32(e.Code), protocol.FlagResponse, opaque, e.Remark)
	f.String("MSG_REGION", region)
	return f.End(f.BeginBody())
}
