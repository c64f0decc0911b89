package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// answerAll answers what a burst asked, and counts what it stored.
func (s *sendStream) answerAll(st *staging, w *remoting.Writer, level protocol.Level, flushErr error) {
	var late []lateReceipt
	var stored tally
	burst := &st.burst
	for i := range burst.owed {
		o := &burst.owed[i]
		send := st.outcome(o)
		err := send.Err
		if err == nil {
			err = flushErr
		}
		switch {
		case o.oneWay:
			s.drops.failed(send, o.bodies)
		case errors.Is(err, spool.ErrUnconfirmed) && s.replicatedBroker() && !s.elected:
			w.Buf, err = s.appendReceipt(w.Buf, s.receipt(st, o, send), protocol.FlushSlaveTimeout, level), nil
		case err != nil:
			w.Buf = appendSendRefusal(w.Buf, o.coding, o.opaque, sendFailure(err, send.Err == nil), s.region)
		case send.Wanted == protocol.LevelUpstream:
			late = append(late, s.lateReceipt(st, *o, send, burst.began.Add(send.Patience)))
		default:
			s.answerStored(st, w, o, send, level)
		}
		if err != nil {
			s.conn.Observe(nil, err)
			s.counters.Refused.Add(int64(o.count))
		}
		if err != nil || o.count == 0 {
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

// answerStored appends the response to a send that has reached its level.
func (s *sendStream) answerStored(st *staging, w *remoting.Writer, o *owed, send *Send, level protocol.Level) {
	if form := s.forms.of(o, level); form != nil {
		w.Buf = form.append(w.Buf, o, o.logOffset, o.queueOffset)
		return
	}
	if size := o.messages() * s.idSize(); size > membudget.Allowance {
		w.Reserve(size + membudget.Allowance)
	}
	w.Buf = s.appendReceipt(w.Buf, s.receipt(st, o, send), protocol.Success, level)
}

// sendFailure returns the response to a failed send. If its records were appended, a restart may find them.
func sendFailure(err error, appended bool) *protocol.Error {
	e := protocol.AsError(storeError(err))
	if !appended || e.Reason == errcode.OutcomeUnknown {
		return e
	}
	return errcode.Unknown(e.Code, e.Remark)
}

// outcome returns the Send of a request.
func (s *staging) outcome(o *owed) *Send {
	if o.send < 0 {
		return new(s.repeatedSend(o.topic))
	}
	return &s.sends[o.send]
}

func (o *owed) repeated() int { return o.repeats[1] - o.repeats[0] }

func (o *owed) messages() int { return o.count + o.repeated() }

// A receipt is the answer to a send that was stored.
type receipt struct {
	*owed
	offset        int64 // in the queue, of the first message
	transactionID []byte
	batch         *spool.Batch // has the results of the messages; nil once the burst has ended
	ids           []byte       // replaces batch then; see appendIDs
	places        []place      // of all messages, if some are repeats or have moved
}

// receipt is valid until the burst ends.
func (s *sender) receipt(st *staging, o *owed, send *Send) receipt {
	r := receipt{owed: o, transactionID: st.burst.transactionIDs[o.transaction[0]:o.transaction[1]]}
	if o.repeated() == 0 && !o.moved {
		r.batch, r.offset = &st.batch, st.batch.Result(o.first).QueueOffset
		return r
	}
	r.places = slices.Collect(st.places(send, o.repeats[0], o.repeats[1]))
	for i := range r.places {
		if i > 0 {
			r.ids = append(r.ids, ',')
		}
		r.ids = message.AppendOffsetID(r.ids, s.storeHost, r.places[i].physical)
	}
	first := &r.places[0]
	if r.offset = first.offset; first.repeated && first.queue != nil {
		o.queueID = first.queueID
		if !s.delays.forward {
			o.recall = recallHandleOf(s.broker, o.topic, &message.Message{Topic: first.queue.Topic(), Properties: first.properties})
		}
	}
	if o.moved && !first.repeated {
		r.offset = st.firstOffsetIn(send, o.queueID)
	}
	return r
}

// idSize returns the bytes of one offset id and its comma.
func (s *sender) idSize() int {
	if s.storeHost.Addr().Is4() {
		return 33
	}
	return 57
}

// appendIDs appends the offset ids of the messages of r, joined by commas.
func (s *sender) appendIDs(dst []byte, r *receipt) []byte {
	if r.batch == nil {
		return append(dst, r.ids...)
	}
	for i := r.first; i < r.first+r.count; i++ {
		if i > r.first {
			dst = append(dst, ',')
		}
		dst = message.AppendOffsetID(dst, s.storeHost, r.batch.Result(i).PhysicalOffset)
	}
	return dst
}

func (s *sender) appendReceipt(dst []byte, r receipt, code protocol.ResponseCode, level protocol.Level) []byte {
	f := protocol.BeginFrame(dst, r.coding, int32(code), protocol.FlagResponse, r.opaque, "")
	f.PlainFunc("msgId", func(dst []byte) []byte { return s.appendIDs(dst, &r) })
	queueID, offset := r.queueID, r.offset
	if r.mapping != nil {
		if queueID, offset = r.mapping.Logical(queueID, offset); len(r.transactionID) > 0 {
			offset = r.offset // among the half messages; the producer ends the transaction with it
		}
	}
	f.Int("queueId", int64(queueID))
	f.Int("queueOffset", offset)
	if len(r.transactionID) > 0 {
		f.Plain("transactionId", r.transactionID)
	}
	f.String("MSG_REGION", s.region)
	f.String("TRACE_ON", "true")
	if r.recall != "" {
		f.String("recallHandle", r.recall)
	}
	if r.numbered {
		f.Int(protocol.FieldRepeated, int64(r.repeated()))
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

func (s *sender) lateReceipt(st *staging, o owed, send *Send, deadline time.Time) lateReceipt {
	r := s.receipt(st, &o, send)
	r.ids = s.appendIDs(make([]byte, 0, o.messages()*s.idSize()), &r)
	r.batch, r.transactionID = nil, slices.Clone(r.transactionID)
	var q *spool.Queue
	if r.places == nil {
		q, _ = st.batch.Record(o.first)
	}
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
		n += int64(r.messages())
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
	if len(r.places) > 0 && r.places[0].waits() {
		return s.appendReceipt(dst, r.receipt, protocol.Success, protocol.LevelFlushed)
	}
	if s.confirmAll(ctx, &r) {
		return s.appendReceipt(dst, r.receipt, protocol.Success, protocol.LevelUpstream)
	}
	return s.appendReceipt(dst, r.receipt, protocol.FlushSlaveTimeout, protocol.LevelFlushed)
}

func (s *sender) confirmAll(ctx context.Context, r *lateReceipt) bool {
	if r.places == nil {
		return s.gate.Confirm(ctx, r.queue, r.offset, r.offset+int64(r.count), r.deadline)
	}
	return !slices.ContainsFunc(r.places, func(at place) bool { return !s.confirm(ctx, &at, r.deadline) })
}

// appendSendRefusal answers a send that was not stored. Java clients read the
// ext fields of every send answer without asking whether there are any, so there
// is always one.
func appendSendRefusal(dst []byte, coding protocol.Coding, opaque int32, e *protocol.Error, region string) []byte {
	f := errcode.BeginResponse(dst, coding, opaque, e)
	f.String("MSG_REGION", region)
	return f.End(f.BeginBody())
}
