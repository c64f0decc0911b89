package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// ErrAppended is wrapped by an error of Put with code 14 if the messages were appended and their flush
// failed. Unlike messages that were rejected with that code, they may be in the log after a restart.
var ErrAppended = errors.New(protocol.RemarkUnknown)

// An appendedError wraps ErrAppended. Its remark says so too, because inputs show only that to producers.
type appendedError struct{ coded *protocol.Error }

func (e appendedError) Error() string { return e.coded.Error() }

func (e appendedError) Unwrap() []error { return []error{e.coded, ErrAppended} }

// A PutResult says where a message of a Put stands.
type PutResult struct {
	UniqueKey      string
	QueueID        int32
	QueueOffset    int64
	PhysicalOffset int64
	// Level is how safe the message is, Wanted how safe the Gate wants it. Level is less when
	// the message is stored and no upstream has acknowledged it in time.
	Level, Wanted protocol.Level
	// Repeated says that the message was stored before, and that this is the first result. If retention
	// has deleted the record, the queue and the offsets are -1, and UniqueKey is only what the message had.
	Repeated bool
	// Broker names the broker group that has the queue, in the response to protocol.PutMessages.
	Broker string
	// Warning says there why no edge will take a command.
	Warning string `json:",omitempty"`
}

// A putRequest has the arguments of Broker.Put and its variants.
type putRequest struct {
	topic    string
	from     netip.AddrPort
	messages []message.Message
	marks    []landing.Mark // nil, or one for each message
	kind     messageKind
	// conn and req identify a remote sender; see stageOptions.
	conn *remoting.Conn
	req  *protocol.Command
}

// put implements Broker.Put, Broker.PutMarked and, for kind reservedMessage, Broker.PutReserved.
func (p *producePath) put(ctx context.Context, r *putRequest) ([]PutResult, error) {
	results := make([]PutResult, len(r.messages))
	if len(r.messages) == 0 {
		return results, nil
	}
	size := footprintOf(r.messages)
	s := p.borrow(size.records)
	defer s.recycle()
	s.grow(size)
	if r.kind == reservedMessage {
		s.batch.UseReserve()
	}
	began := time.Now()
	send, err := s.requestPut(ctx, r, results)
	if err == nil {
		err = s.commitPut(ctx, send, began, results)
	}
	if err != nil {
		p.counters.Refused.Add(int64(len(r.messages)))
		return nil, storeError(err)
	}
	if send.Count > 0 {
		p.counters.SendLatency.Add(time.Since(began), send.Count)
		p.count(tally{in: s.statsOf(r.topic), messages: int64(send.Count), bytes: int64(s.batch.Size()), requests: 1})
	}
	return results, nil
}

// requestPut stages r as the only request, after any others that have its cursors.
func (s *staging) requestPut(ctx context.Context, r *putRequest, results []PutResult) (*Send, error) {
	for {
		send, err := s.request(r.topic, func() error { return s.stagePut(r, results) })
		switch {
		case errors.Is(err, landing.ErrBusy):
			if s.claims.Waiter()(ctx) != nil {
				return nil, errRepeatInFlight
			}
		case err != nil:
			return nil, err
		case send == nil:
			return new(s.repeatedSend(r.topic)), nil
		default:
			send.Owed = r.kind == reservedMessage
			return send, nil
		}
	}
}

// stagePut stages messages in order, and sets the unique key and the queue of each result.
func (s *staging) stagePut(r *putRequest, results []PutResult) error {
	m, chosen := &s.message, int32(-1)
	for i := range r.messages {
		*m = r.messages[i]
		choose := m.QueueID < 0
		if choose {
			m.QueueID = chosen
		}
		topic, queueID, err := s.admit([]byte(r.topic), []byte(message.TopicAutoCreate), m.QueueID, 0, false)
		if err != nil {
			return err
		}
		if s.mapping = topic.Mapping; choose {
			if chosen = queueID; s.mapping != nil {
				chosen, _ = s.mapping.Logical(queueID, 0)
			}
		}
		m.Topic, m.QueueID, m.BornHost = topic.Name, queueID, r.from
		o, repeats := stageOptions{kind: r.kind, conn: r.conn, req: r.req}, s.repeats.len()
		if r.marks != nil {
			o.marks[0] = r.marks[i]
		}
		if err := s.stage(&o); err != nil {
			return err
		}
		key, ok := message.Property(m.Properties, message.PropertyUniqueKey)
		if !ok && r.kind != reservedMessage && s.repeats.len() == repeats { // the properties left no space for the key that the caller is promised
			return message.ErrPropertiesTooLong
		}
		if s.traits.prioritized || s.traits.moved {
			queueID = m.QueueID
		}
		results[i] = PutResult{UniqueKey: string(key), QueueID: queueID}
	}
	return nil
}

// appendAndWait is append and then, unless the request has failed, wait.
func (s *staging) appendAndWait(ctx context.Context, send *Send) (protocol.Level, error) {
	s.batch.LeaveFlushToCaller()
	defer func() { s.spool.FlushSoon(s.batch.End()) }() // if wait needs no flush, or gives up
	s.append(ctx)
	if send.Err != nil {
		return 0, nil
	}
	return s.wait(ctx)
}

// commitPut appends the only staged request, waits for the level that it needs, and completes results.
func (s *staging) commitPut(ctx context.Context, send *Send, began time.Time, results []PutResult) error {
	level, err := s.appendAndWait(ctx, send)
	if send.Err != nil {
		return send.Err
	}
	if s.elected && errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w: %w", spool.ErrUnconfirmed, err)
	}
	if err = storeError(err); err != nil {
		if protocol.AsError(err).Code == protocol.ServiceNotAvailable {
			return appendedError{sendFailure(err, true)}
		}
		return err
	}
	i := 0
	for at := range s.places(send, 0, s.repeats.len()) {
		r := &results[i]
		r.QueueOffset, r.PhysicalOffset, r.Level, r.Wanted, r.Repeated = at.offset, at.physical, level, send.Wanted, at.repeated
		if at.repeated {
			key, _ := message.Property(at.properties, message.PropertyUniqueKey)
			r.QueueID, r.UniqueKey = at.queueID, cmp.Or(string(key), r.UniqueKey)
		}
		if s.mapping != nil && r.QueueOffset >= 0 {
			r.QueueID, r.QueueOffset = s.mapping.Logical(r.QueueID, r.QueueOffset)
		}
		switch {
		case send.Wanted != protocol.LevelUpstream:
		case at.waits():
			r.Wanted = protocol.LevelFlushed
		case s.confirm(ctx, &at, began.Add(send.Patience)):
			r.Level = protocol.LevelUpstream
		}
		i++
	}
	return nil
}
