package transaction

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// Streams answers END_TRANSACTION (37): one endStream for each connection.
func (c *Coordinator) Streams() *remoting.StreamFactory {
	return &remoting.StreamFactory{New: func(conn *remoting.Conn) remoting.Stream { return &endStream{Coordinator: c, conn: conn} }}
}

// An endStream takes the decisions of one connection. All that have arrived are stored with
// one append. Most are one-way: nobody waits for them, so that they share the flush of those
// who do.
type endStream struct {
	*Coordinator
	conn    *remoting.Conn
	header  protocol.EndTransactionRequest
	ends    []end
	records spool.Records
	halves  []byte // the records of half messages
	store   endings
}

// An end is one request of a burst.
type end struct {
	answer
	to     state
	offset int64 // of the half message in the log
	at     int64 // in its queue
	own    bool  // it is in its own topic
	host   netip.AddrPort
	record []byte

	settled bool // there is nothing to store: it was decided before, or err says why not
	err     error
}

// An answer is who waits for one, and for what.
type answer struct {
	coding protocol.Coding
	opaque int32
	oneWay bool
}

// maxHalves is how many bytes of messages a burst has. A larger message comes alone.
const maxHalves = 1 << 20

// Request takes one decision, or answers at once.
func (s *endStream) Request(req *protocol.Command, w *remoting.Writer) {
	e := end{answer: answer{req.Coding, req.Opaque, req.IsOneWay()}}
	if err := s.take(req, &e); err != nil || e.to == 0 { // the producer does not know yet
		s.reply(w, e.answer, err)
		return
	}
	s.ends = append(s.ends, e)
	if len(s.halves) > maxHalves {
		s.Flush(w)
	}
}

var errNotFound = protocol.Errorf(protocol.SystemError, "Find prepared transaction message failed")

// take finds the half message that a request means, and copies it.
func (s *endStream) take(req *protocol.Command, e *end) error {
	h := &s.header
	if err := req.DecodeHeader(h); err != nil || h.CommitOrRollback == 0 {
		return err
	}
	if h.CommitOrRollback != int32(committed) && h.CommitOrRollback != int32(rolledBack) {
		return protocol.Errorf(protocol.InvalidParameter, "commitOrRollback is %d, want 8 or 12", h.CommitOrRollback)
	}
	e.to, e.offset = state(h.CommitOrRollback), s.table.whereNow(h.CommitLogOffset)
	from := len(s.halves)
	if err := s.copyHalf(e.offset); err != nil {
		return err
	}
	e.record = s.halves[from:]
	v, err := message.ViewOf(e.record)
	if err != nil {
		return errNotFound
	}
	group, _ := message.Property(v.Properties(), message.PropertyProducerGroup)
	switch {
	case !namedBy(h, &v):
		err = errOtherMessage
	case string(group) != string(h.ProducerGroup):
		err = protocol.Errorf(protocol.SystemError, "The producer group wrong")
	case e.offset == h.CommitLogOffset && v.QueueOffset() != h.TranStateTableOffset:
		err = protocol.Errorf(protocol.SystemError, "The transaction state table offset wrong")
	case s.o.MayEnd != nil:
		err = s.o.MayEnd(s.conn, req, topicOf(&v))
	}
	e.at, e.own, e.host = v.QueueOffset(), inOwnTopic(&v), v.StoreHost()
	if err != nil || e.to == rolledBack {
		s.halves = s.halves[:from]
	}
	return err
}

var errOtherMessage = protocol.Errorf(protocol.SystemError,
	"cannot end the transaction: its message is lost, as after a restore of the store, and another one has its place; send it again")

// namedBy reports whether a request may mean a half message. A store that has lost messages gives their offsets to
// others. Clients name a message by its unique key in either field, or else by its offset id.
func namedBy(h *protocol.EndTransactionRequest, half *message.View) bool {
	key, _ := message.Property(half.Properties(), message.PropertyUniqueKey)
	return len(key) == 0 || len(h.MsgID) == 0 || bytes.Equal(h.MsgID, key) || bytes.Equal(h.TransactionID, key) ||
		bytes.HasSuffix(h.MsgID, fmt.Appendf(nil, "%016X", h.CommitLogOffset))
}

// copyHalf appends the record of a half message to those of the burst.
func (s *endStream) copyHalf(offset int64) error {
	defer s.records.Release()
	if offset < 0 || s.o.Spool.ReadAt(offset, &s.records) != nil {
		return errNotFound
	}
	good := false
	s.records.Each(func(record []byte) bool {
		v, err := message.ViewOf(record)
		good = err == nil && isHalf(&v) && v.Intact()
		return false
	})
	if !good {
		return errNotFound
	}
	s.halves = s.records.AppendTo(s.halves)
	return s.records.Err()
}

// Flush stores the burst's decisions and answers them.
func (s *endStream) Flush(w *remoting.Writer) {
	if len(s.ends) == 0 {
		return
	}
	if err := s.conclude(s.ends); err != nil { // one may be to blame for all
		for i := range s.ends {
			if e := &s.ends[i]; e.err == nil {
				if err := s.conclude(s.ends[i : i+1]); err != nil {
					e.err = err
				}
			}
		}
	}
	for i := range s.ends {
		s.reply(w, s.ends[i].answer, s.ends[i].err)
	}
	clear(s.ends)
	s.ends, s.halves = s.ends[:0], s.halves[:0]
	if cap(s.halves) > 2*maxHalves {
		s.halves = nil
	}
}

// conclude claims and stores decisions together. On an error none of those that are not
// settled is stored.
func (s *endStream) conclude(ends []end) error {
	by := &burst{from: s.o.Spool.Dispatched()}
	defer s.table.giveBack(by) // what is not settled
	oneWay, others := true, int64(0)
	for i := range ends {
		e := &ends[i]
		what, err := s.table.claim(e.offset, e.to, by)
		e.settled, e.err = err != nil || what != claimed, err
		oneWay = oneWay && e.oneWay
		if what == landing {
			_, others, _ = s.o.Spool.Extent()
		}
	}
	end, err := s.store.put(s.Coordinator, ends)
	if err == nil && !oneWay {
		err = commit.WaitForResponse(context.Background(), s.o.Spool, max(end, others), commit.AsConfigured)
	}
	// Unconfirmed records stay in the log, so their transactions must not be ended a second time.
	unconfirmed := errors.Is(err, spool.ErrUnconfirmed)
	if err != nil && !unconfirmed {
		return err
	}
	if oneWay || unconfirmed {
		s.table.leave(by, end)
	} else {
		s.table.settle(by)
	}
	for i := range ends {
		s.count(&ends[i])
		ends[i].err = cmp.Or(ends[i].err, err)
	}
	return nil
}

func (c *Coordinator) count(e *end) {
	switch {
	case e.settled:
	case e.to == committed:
		c.counters.committed.Add(1)
	default:
		c.counters.rolledBack.Add(1)
	}
}

func (s *endStream) reply(w *remoting.Writer, to answer, err error) {
	outcome := protocol.Error{Code: protocol.Success}
	if err != nil {
		outcome = *protocol.AsError(err)
		s.counters.refused.Add(1)
		s.o.Logger.Debug("transaction not ended", "group", string(s.header.ProducerGroup), "err", err)
	}
	if !to.oneWay {
		f := errcode.BeginResponse(w.Buf, to.coding, to.opaque, &outcome)
		w.Buf = f.End(f.BeginBody())
	}
}

// endings makes the records that end transactions. It is used again and again.
type endings struct {
	messages []message.Message
	ended    []int64
	batch    spool.Batch
}

// put appends what ends transactions: first the messages, then the op records.
func (p *endings) put(c *Coordinator, ends []end) (end int64, err error) {
	p.messages, p.ended = p.messages[:0], p.ended[:0]
	defer func() { clear(p.messages) }()
	for i := range ends {
		e := &ends[i]
		if e.settled {
			continue
		}
		if !e.own {
			p.ended = append(p.ended, e.at)
		}
		var half message.Message
		switch {
		case e.to == committed:
			err = message.Decode(e.record, &half)
			p.messages = append(p.messages, asCommitted(&half, c.table.checksOf(e.offset)))
		case e.own:
			err = p.rollBack(c, e)
		}
		if err != nil {
			return 0, err
		}
	}
	p.messages = c.appendOps(p.messages, p.ended, ends[0].host)
	end, err = c.o.Append(p.messages)
	return max(end, p.batch.End()), err
}

// rollBack ends a half message in its own topic.
func (p *endings) rollBack(c *Coordinator, e *end) error {
	half, ok := c.half(e.offset)
	if !ok {
		return errNotFound
	}
	p.batch.Reset()
	p.batch.UseReserve()
	return commit.AppendVerbatim(c.o.Spool, &p.batch, []message.Message{rollback(&half)})
}
