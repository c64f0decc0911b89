package broker

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// sender admits messages: it answers requests 10, 310 and 320 (remoting
// protocol, "producing"). One sendStream of it lives on each connection.
type sender struct {
	admission
	spool    *spool.Spool
	counters *Counters
	stats    *stats.Table
	// asked notes that a client waits for replies over a connection.
	asked func(c clients.Conn, clientID string)
	// resent decides about messages to retry topics; see returns.resent.
	resent func(m *message.Message, h *protocol.SendMessageRequest, version int32) (props []byte, err error)
	broker string // its name, for recall handles
	screen Screen // may be nil
}

// streams makes a sendStream for each connection that sends.
func (s *sender) streams() *remoting.StreamFactory {
	return &remoting.StreamFactory{New: func(c *remoting.Conn) remoting.Stream {
		return &sendStream{sender: s, conn: c, born: c.RemoteAddr()}
	}}
}

// sendStream stages every send of a burst and answers them together once the
// burst is durable: one append, one flush and one socket write for however many
// messages had arrived.
type sendStream struct {
	*sender
	conn    *remoting.Conn
	born    netip.AddrPort
	asker   string // the client that was last noted to wait for replies over conn
	batch   spool.Batch
	owed    []owed
	began   time.Time    // when the first of owed arrived
	late    atomic.Int64 // messages whose answers wait for an upstream
	sends   []Send       // one for each of owed
	wait    bool         // a message of the request that is being staged asks for a flush
	copies  int          // local copies that follow the message that is being staged
	header  protocol.SendMessageRequest
	staged  message.Message
	entries []message.Message
	props   []byte
	kept    []byte // properties of the current request that passed the screen
	ids     []byte
	// transactions are the unique keys of half messages: their producers are told them.
	transactions []byte
	topic        string         // of queues and counts
	queues       []*spool.Queue // by id, nil where not asked for yet
	counts       *stats.Topic
}

// owed is an answer that waits for the burst's append.
type owed struct {
	coding  protocol.Coding
	opaque  int32
	oneWay  bool
	first   int // index of the request's first message in the batch
	count   int
	bytes   int // of the records
	queueID int32
	counts  *stats.Topic // of the topic that they are stored in
	recall  string       // handle of a message that waits for its time, else ""
	// transaction is where the unique key of a half message is in sendStream.transactions.
	transaction [2]int
}

// Request stages one send, or answers its refusal at once.
func (s *sendStream) Request(req *protocol.Command, w *remoting.Writer) {
	err := s.stage(req)
	if err == nil {
		return
	}
	s.counters.refused.Add(1)
	if req.IsOneWay() {
		return
	}
	w.Buf = appendSendRefusal(w.Buf, req.Coding, req.Opaque, protocol.AsError(err), s.region)
}

func (s *sendStream) stage(req *protocol.Command) error {
	h := &s.header
	if err := h.DecodeSend(req); err != nil {
		return err
	}
	topic, queueID, err := s.admit(h.Topic, h.DefaultTopic, h.QueueID, h.DefaultTopicQueueNums, h.UnitMode)
	if err != nil {
		return err
	}
	o := owed{coding: req.Coding, opaque: req.Opaque, oneWay: req.IsOneWay(), count: 1, queueID: queueID}
	m := &s.staged
	*m = message.Message{
		Topic: topic.Name, QueueID: queueID, Flag: h.Flag, SysFlag: message.SysFlag(h.SysFlag),
		BornTimestamp: h.BornTimestamp, BornHost: s.born, StoreHost: s.storeHost,
		ReconsumeTimes: h.ReconsumeTimes, Body: req.Body,
	}
	if len(s.owed) == 0 && s.counts != nil && s.counts.Gone() {
		s.topic = "" // it was deleted, and is there again
	}
	if strings.HasPrefix(topic.Name, message.RetryPrefix) && !h.Batch {
		if h.Properties, err = s.resent(m, h, req.Version); err != nil {
			return err
		}
		o.queueID = m.QueueID
	}
	before := s.batch.Size()
	s.wait, s.kept, s.copies = false, s.kept[:0], 0
	if h.Batch {
		o.first, o.count, err = s.stageBatch(req, m)
	} else {
		from := len(s.transactions)
		o.first, err = s.stageOne(req, m, h.Properties)
		o.transaction = [2]int{from, len(s.transactions)}
		if !s.delays.forward { // a sidecar serves no recalls
			o.recall = recallHandleOf(s.broker, topic.Name, m)
		}
	}
	if err != nil {
		return err
	}
	o.bytes, o.counts = s.batch.Size()-before, s.counts
	if len(s.owed) == 0 {
		s.began = time.Now()
	}
	s.owed = append(s.owed, o)
	s.sends = append(s.sends, Send{Topic: topic.Name, First: o.first, Count: o.count, Copies: s.copies, NoWait: !s.wait})
	return nil
}

// queue is the spool's queue. A connection mostly sends to one topic, so the last
// one's queues are kept at hand; they stay good when the topic is deleted.
func (s *sendStream) queue(topic string, id int32) *spool.Queue {
	if topic != s.topic {
		clear(s.queues)
		s.topic, s.queues, s.counts = topic, s.queues[:0], s.stats.Topic(topic)
	}
	for int(id) >= len(s.queues) {
		s.queues = append(s.queues, nil)
	}
	if s.queues[id] == nil {
		s.queues[id] = s.spool.Queue(topic, id)
	}
	return s.queues[id]
}

func (s *sendStream) stageOne(req *protocol.Command, m *message.Message, props []byte) (int, error) {
	props, err := s.screened(m.Topic, props)
	if err != nil {
		return 0, err
	}
	traits, err := s.inspect(m, props)
	if err == nil && traits.light {
		err = s.mayReach(s.conn, req, props)
	}
	if err != nil {
		return 0, err
	}
	if traits.asker != nil && m.ReconsumeTimes == 0 && string(traits.asker) != s.asker {
		s.asker = string(traits.asker)
		s.asked(s.conn, s.asker)
	}
	s.wait = traits.wait
	s.props = s.stamp(s.props[:0], props, traits)
	m.Properties = s.props
	local, err := s.setAside(m, traits)
	if err != nil {
		return 0, err
	}
	s.props = m.Properties
	if local != nil {
		s.copies = 1
		i, err := s.batch.AddPair(s.queue(m.Topic, m.QueueID), m, s.spool.Queue(local.Topic, local.QueueID), local)
		return i, storeError(err)
	}
	if traits.half {
		key, _ := message.Property(m.Properties, message.PropertyUniqueKey)
		s.transactions = append(s.transactions, key...)
	}
	i, err := s.add(&s.batch, s.queue(m.Topic, m.QueueID), m, traits)
	return i, storeError(err)
}

// stageBatch stages the entries of a batch body as one group, so that all of
// them or none are stored, side by side. Entries keep their own properties only
// (message model, "batch body").
func (s *sendStream) stageBatch(req *protocol.Command, head *message.Message) (first, count int, err error) {
	if strings.HasPrefix(head.Topic, message.RetryPrefix) {
		return 0, 0, protocol.Errorf(protocol.MessageIllegal, "batch is not supported by retry topics")
	}
	if len(head.Body) > s.maxMessage {
		return 0, 0, tooLarge(len(head.Body), s.maxMessage)
	}
	s.entries, s.props = s.entries[:0], s.props[:0]
	err = message.EachBatchEntry(head.Body, func(e *message.Message) (err error) {
		if e.Properties, err = s.screened(head.Topic, e.Properties); err != nil {
			return err
		}
		m := *head
		m.Flag, m.Body, m.Properties = e.Flag, e.Body, e.Properties
		traits, err := s.inspect(&m, e.Properties)
		if err != nil {
			return err
		}
		if traits.half || traits.delayed || traits.light && s.light != nil {
			return errNotInBatch
		}
		if traits.light {
			if err := s.mayReach(s.conn, req, e.Properties); err != nil {
				return err
			}
			e.Properties = message.AppendPropertiesWithout(nil, e.Properties, message.PropertyInnerMultiQueueOffset)
			m.Properties = e.Properties
		}
		s.wait = s.wait || traits.wait
		if !traits.unique {
			// The entry aliases the request, where there is no room behind it.
			from := len(s.props)
			s.props = append(s.props, e.Properties...)
			s.props = append(s.props[:from], s.identify(s.props[from:])...)
			m.Properties = s.props[from:]
		}
		s.entries = append(s.entries, m)
		return nil
	})
	if err == nil && len(s.entries) == 0 {
		err = errors.New("the batch holds no message")
	}
	if err != nil {
		if e := (*protocol.Error)(nil); errors.As(err, &e) {
			return 0, 0, e
		}
		return 0, 0, protocol.Errorf(protocol.MessageIllegal, "batch body: %v", err)
	}
	first, err = s.batch.AddGroup(s.queue(head.Topic, head.QueueID), s.entries)
	return first, len(s.entries), storeError(err)
}

var errNotInBatch = protocol.Errorf(protocol.MessageIllegal, "messages of a batch can neither be delayed nor part of a transaction nor in light queues")

// Flush stores the burst and appends its answers to w.
func (s *sendStream) Flush(w *remoting.Writer) {
	if len(s.owed) == 0 {
		s.batch.Reset()
		return
	}
	if s.gate == nil {
		appendAll(s.spool, &s.batch, s.sends)
	} else {
		s.gate.Append(s.conn.Context(), &s.batch, s.sends)
	}
	level, flushErr := secure(context.Background(), s.spool, &s.batch, s.sends)
	s.counters.puts.add(time.Since(s.began), s.batch.Len())
	s.answerAll(w, level, flushErr)
	s.owed, s.transactions = s.owed[:0], s.transactions[:0]
	s.sends = s.sends[:0]
	s.batch.Reset()
}
