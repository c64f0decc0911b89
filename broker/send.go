package broker

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/internal/commands"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// sender serves the remoting send requests 10, 310 and 320 with one sendStream per connection.
type sender struct {
	*producePath
	// asked notes that a client waits for replies over a connection.
	asked func(c clients.Conn, clientID string)
	// resent decides about messages to retry topics; see returns.resent.
	resent func(m *message.Message, h *protocol.SendMessageRequest, version int32) (props []byte, err error)
	broker string // its name, for recall handles
	screen Screen // may be nil
	drops  *dropReporter
	order  *commands.OrderCheck

	committer committer
}

// streams makes a sendStream for each connection that sends.
func (s *sender) streams() *remoting.StreamFactory {
	forms := sync.OnceValue(s.newReceiptForms)
	return &remoting.StreamFactory{New: func(c *remoting.Conn) remoting.Stream {
		return &sendStream{sender: s, conn: c, born: c.RemoteAddr(), forms: forms()}
	}}
}

// A sendStream stages all sends that have arrived on a connection (a burst), and responds to them
// after one append and one flush.
type sendStream struct {
	*sender
	conn   *remoting.Conn
	born   netip.AddrPort
	forms  *receiptForms
	asker  string       // the client that was last noted to wait for replies over conn
	late   atomic.Int64 // messages whose responses wait for an upstream
	staged *staging     // nil between bursts
	next   footprint    // of the request that StagingSize has measured
	recent int          // bytes of recent bursts, to select a staging

	measured protocol.SendMessageRequest // scratch of measure; a field, so that it is not allocated
}

// sendBurst is the part of a staging that only remoting sends use.
type sendBurst struct {
	header         protocol.SendMessageRequest // of the current request
	topic          *topics.Topic               // of the last request that was admitted
	mark           landing.Mark                // of its next message; zero if it has no numbers
	owed           []owed                      // one for each request that was not rejected
	began          time.Time                   // when the first of owed arrived
	screened       []byte                      // properties of the current message that passed the Screen
	transactionIDs []byte                      // unique keys of half messages, for the responses
}

func (b *sendBurst) reset() {
	b.topic, b.owed, b.transactionIDs = nil, b.owed[:0], b.transactionIDs[:0]
}

// owed is a response that waits for the burst's append.
type owed struct {
	coding   protocol.Coding
	opaque   int32
	oneWay   bool
	numbered bool // the request has a protocol.FieldSequence
	moved    bool // it has placeholders; see originqueue.go
	send     int  // its index in staging.sends; -1 if it has only repeats
	topic    string
	repeats  [2]int // its range of staging.repeats
	first    int    // index of the request's first message in the batch
	count    int    // of those in the batch
	bytes    int    // of the records
	bodies   int    // bytes of the bodies; set only for a one-way send
	queueID  int32
	counts   *stats.Topic // of the topic that they are stored in
	recall   string       // handle of a message that waits for its time, else ""
	// transaction is where the unique key of a half message is in sendBurst.transactionIDs.
	transaction [2]int
	mapping     *topics.Mapping // nil unless the response names a logical queue

	logOffset, queueOffset int64 // of its message after the append, if count is 1
}

// Request stages one send, or rejects it at once.
func (s *sendStream) Request(req *protocol.Command, w *remoting.Writer) {
	err := s.stageRequest(req)
	for errors.Is(err, landing.ErrBusy) {
		wait := s.staged.claims.Waiter()
		if st := s.appendBurst(); st != nil { // not deferred, because the burst's memory is also that of req
			s.complete(st, w)
		}
		if err = errRepeatInFlight; wait(s.conn.Context()) == nil {
			err = s.stageRequest(req)
		}
	}
	s.conn.Observe(req, err)
	if err == nil {
		return
	}
	s.counters.Refused.Add(1)
	s.drops.rejected(req, protocol.AsError(err).Code)
	if !req.IsOneWay() {
		w.Buf = appendSendRefusal(w.Buf, req.Coding, req.Opaque, protocol.AsError(err), s.region)
	}
}

// Flush stores the burst and appends its responses to w, or leaves them to the committer.
func (s *sendStream) Flush(w *remoting.Writer) {
	st := s.appendBurst()
	if st == nil {
		return
	}
	if st.deferrable() {
		if d, ok := w.Defer(); ok {
			s.committer.add(deferredBurst{d, s, st})
			return
		}
	}
	s.complete(st, w)
}

// appendBurst ends the burst and writes it to the log. The caller must complete the result, unless it is nil.
func (s *sendStream) appendBurst() *staging {
	const maxRecent = 512 << 10 // more than a burst of small requests; a large request selects its own staging
	st := s.staged
	if st == nil {
		return nil
	}
	s.staged, s.recent = nil, min(max(st.batch.Size(), s.recent/8*7), maxRecent)
	st.append(s.conn.Context())
	for i := range st.burst.owed { // now, because the records will have left the CPU's cache after a flush
		if o := &st.burst.owed[i]; o.count == 1 {
			o.logOffset, o.queueOffset = st.batch.Offsets(o.first)
		}
	}
	st.forgetRequest()
	return st
}

// complete waits for the commit of an appended burst, appends its responses to w and recycles it. The committer
// calls it too, so it must not use the fields of s that change.
func (s *sendStream) complete(st *staging, w *remoting.Writer) {
	if len(st.burst.owed) > 0 {
		level, err := st.wait(context.Background()) // also during shutdown: the outcome must be definite
		s.counters.SendLatency.Add(time.Since(st.burst.began), st.batch.Len())
		s.answerAll(st, w, level, err)
	}
	st.recycle()
}

func (s *sendStream) stageRequest(req *protocol.Command) error {
	if s.staged == nil {
		s.staged = s.borrow(max(s.recent, s.next.records))
	}
	st := s.staged
	st.grow(s.next)
	h, m := &st.burst.header, &st.message
	if err := h.DecodeSend(req); err != nil {
		return err
	}
	if err := checkSendHeader(h); err != nil {
		return err
	}
	var err error
	if st.burst.mark, err = st.sequenceMark(req, h); err != nil {
		return err
	}
	topic, queueID, err := st.admitSend(req, h)
	if err != nil {
		return suspensionError(err)
	}
	*m = message.Message{} // a literal with the values would be built on the stack and then copied
	m.Topic, m.QueueID, m.Flag, m.SysFlag, m.ReconsumeTimes = topic.Name, queueID, h.Flag, message.SysFlag(h.SysFlag), h.ReconsumeTimes
	m.BornTimestamp, m.BornHost, m.Body, m.Properties = h.BornTimestamp, s.born, req.Body, h.Properties
	if strings.HasPrefix(topic.Name, message.RetryPrefix) {
		if h.Batch {
			return protocol.Errorf(protocol.MessageIllegal, "batch is not supported by retry topics")
		}
		if m.Properties, err = s.resent(m, h, req.Version); err != nil {
			return suspensionError(err)
		}
	}
	var o owed
	o.coding, o.opaque, o.oneWay, o.numbered = req.Coding, req.Opaque, req.IsOneWay(), len(h.Sequence) > 0
	o.topic, o.queueID, o.mapping, o.send = topic.Name, m.QueueID, topic.Mapping, -1
	before, repeats, wait := st.batch.Size(), st.repeats.len(), false
	send, err := st.request(topic.Name, func() (err error) {
		if h.Batch {
			wait, err = s.stageBatch(req)
		} else {
			wait, err = s.stageSingle(req, &o)
		}
		return err
	})
	if err != nil {
		return storeError(err)
	}
	if o.repeats = [2]int{repeats, st.repeats.len()}; send != nil {
		send.NoWait = !wait
		if topic.WriteQueueNums > 1 && !st.traits.ordered && lookup.IsCommandTopic(m.Topic) {
			s.order.Note(m)
		}
		s.noteStaged(&o, req, send, st.batch.Size()-before)
	}
	if len(st.burst.owed) == 0 {
		st.burst.began = time.Now()
	}
	st.burst.owed = append(st.burst.owed, o)
	return nil
}

// admitSend is admit for a request of a burst. It looks up a topic once for all consecutive requests to it.
func (s *staging) admitSend(req *protocol.Command, h *protocol.SendMessageRequest) (topic *topics.Topic, queueID int32, err error) {
	if topic = s.burst.topic; topic == nil || topic.Name != string(h.Topic) {
		if topic, err = s.find(h.Topic, h.DefaultTopic, h.DefaultTopicQueueNums, h.UnitMode); err != nil {
			return nil, 0, err
		}
		s.burst.topic = topic
	}
	if topic.Mapping != nil && routing.IsPhysical(req) {
		topic = topic.Unmapped()
	}
	return s.admitTo(topic, h.QueueID)
}

// noteStaged completes o for the request that was staged last, whose records have the given bytes.
func (s *sendStream) noteStaged(o *owed, req *protocol.Command, send *Send, bytes int) {
	st := s.staged
	if o.oneWay {
		if o.bodies = len(req.Body); st.burst.header.Batch {
			_, o.bodies = message.MeasureBatch(req.Body)
		}
	}
	o.send, o.first, o.count, o.bytes, o.counts = len(st.sends)-1, send.First, send.Count, bytes, st.statsOf(st.message.Topic)
	o.moved = send.Copies > 0 && !st.traits.delayed // a delayed message is alone in its request
	if !s.delays.forward {                          // a sidecar serves no recalls
		o.recall = recallHandleOf(s.broker, o.topic, &st.message)
	}
}

// stageSingle stages a request with one message, and reports whether it asks for a flush.
func (s *sendStream) stageSingle(req *protocol.Command, o *owed) (wait bool, err error) {
	m, burst := &s.staged.message, &s.staged.burst
	if err := s.screenAndStage(req, newMessage); err != nil {
		return false, err
	}
	t := &s.staged.traits
	if t.prioritized {
		o.queueID = m.QueueID
	}
	if t.asker != nil && m.ReconsumeTimes == 0 {
		s.noteRequester(req, o.topic, string(t.asker))
	}
	if t.half {
		key, _ := message.Property(m.Properties, message.PropertyUniqueKey)
		o.transaction = [2]int{len(burst.transactionIDs), len(burst.transactionIDs) + len(key)}
		burst.transactionIDs = append(burst.transactionIDs, key...)
	}
	return t.wait, nil
}

// stageBatch stages the entries of a batch body one by one, and reports whether any of them asks
// for a flush. Entries keep only their own properties, not those of the request's header.
func (s *sendStream) stageBatch(req *protocol.Command) (wait bool, err error) {
	switch {
	case len(req.Body) > s.maxMessage:
		return false, tooLarge(len(req.Body), s.maxMessage)
	case len(req.Body) == 0:
		return false, protocol.Errorf(protocol.MessageIllegal, "batch body: the batch holds no message")
	case new(traits).scan(0, s.staged.burst.header.Properties).delayed:
		return false, errNotInBatch
	}
	queueID := s.staged.message.QueueID
	for rest := req.Body; len(rest) > 0; {
		s.staged.message.QueueID = queueID // the entry before may have moved
		if rest, err = message.NextBatchEntry(rest, &s.staged.message); err == nil {
			err = s.screenAndStage(req, batchEntry)
		}
		if err != nil {
			return false, batchError(err)
		}
		wait = wait || s.staged.traits.wait
	}
	return wait, nil
}

// batchError gives the error of a batch entry a response code, unless it has one.
func batchError(err error) error {
	if coded := (*protocol.Error)(nil); errors.As(err, &coded) {
		return err
	}
	if errors.Is(err, landing.ErrBusy) || errors.Is(err, landing.ErrNotSaved) {
		return err
	}
	return protocol.Errorf(protocol.MessageIllegal, "batch body: %v", err)
}

// screenAndStage passes the current message through the Screen, or else checkRelayed, and stages it.
func (s *sendStream) screenAndStage(req *protocol.Command, kind messageKind) error {
	m, burst := &s.staged.message, &s.staged.burst
	if s.screen != nil {
		s.addUserToReturnAddress(s.conn, req, m) // a sidecar reserves a place under that address
		screened, err := s.screen(burst.screened[:0], burst.header.ProducerGroup, m.Topic, m.Properties)
		if err != nil {
			return err
		}
		burst.screened, m.Properties = screened, screened
	} else if err := checkRelayed(m.Topic, m.Properties); err != nil {
		return err
	}
	var o stageOptions
	o.kind, o.conn, o.req, o.marks[0] = kind, s.conn, req, burst.mark
	burst.mark.Sequence++
	return s.staged.stage(&o)
}
