package upstream

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// autoCreatedQueues is the number of queues on each broker of a topic that its first message creates.
const autoCreatedQueues = 4

// plainState is what a RocketMQ sender knows about brokers that take only plain sends.
type plainState struct {
	limits   limitTable
	queues   plainQueues
	requests sync.Pool     // of *plainRequest
	cut      chan struct{} // notifies keepPositions of a loss
}

// CanDelay reports whether the cluster holds delayed messages until they are due, as far as is known.
func (s *RocketMQ) CanDelay() bool { return !s.plain.limits.delaysLimited() }

// plainSend delivers the next messages of an attempt by ordinary send requests, one at a time.
// Apache handles the requests of a connection concurrently, so several in flight could be reordered.
type plainSend struct {
	*attempt
	queue *plainQueue
	req   *plainRequest

	key      tailKey
	position streamPosition // the decoded Note.Offsets

	// suspects is the number of next messages that were rejected together. They are sent in halves
	// until the invalid one is found. If there is none, the rejectedBytes of their batch were too many.
	suspects      int
	rejectedBytes int
	retyped       bool // the topic type has been corrected once
}

// sendPlain stores at least one of the remaining messages or returns an error. It needs state.mu.
func (a *attempt) sendPlain() error {
	a.state.recoverTail()
	plain := &a.s.plain
	queue, err := plain.queues.acquire(a.ctx, a.target, a.conn)
	if err != nil {
		return err
	}
	defer plain.queues.release(a.target, queue)
	req, ok := plain.requests.Get().(*plainRequest)
	if !ok {
		req = new(plainRequest)
	}
	p := plainSend{attempt: a, queue: queue, req: req, key: a.conn.tailKey(a.target)}
	err = p.checkQueue()
	for before := len(a.rest); err == nil && (len(a.rest) == before || p.suspects > 0); {
		err = p.sendNext()
	}
	if max(cap(req.entries), cap(req.compressed)) <= 2*a.s.o.MaxBatchBytes {
		plain.requests.Put(req)
	}
	return err
}

// sendNext makes one request. It returns nil if that was stored, or if a different request may be.
func (p *plainSend) sendNext() error {
	st := p.state
	st.reportDuplicates(p.rest[0].QueueOffset, CauseUnanswered)
	if err := p.pack(); err != nil {
		return err
	}
	ms := p.rest[:p.req.count]
	if err := st.announce(p.rest); err != nil {
		return err
	}
	tail := st.ledger.tails.get(p.key)
	resp, err := p.call(p.command())
	if err == nil {
		err = p.checkStored(resp, ms)
	}
	var failure sendFailure
	if err != nil {
		failure = classifySend(err)
	}
	if resp != nil || failure.mayBeStored() {
		p.s.resent.Add(uint64(countBelow(ms, st.Sent)))
	}
	if err == nil {
		if err = p.recordOffset(resp, ms, &tail); err == nil {
			p.stored()
			st.deferSave()
		}
		return err
	}
	if failure.mayBeStored() {
		p.recordUnanswered(len(ms))
		st.Sent = max(st.Sent, offsetAfter(ms))
	}
	return p.handleFailure(failure, err)
}

// pack fills p.req. It rejects a message that the broker is known not to accept.
func (p *plainSend) pack() error {
	limits := p.limits()
	maxBody := limits.maxBody.or(math.MaxInt)
	o := plainOptions{
		edge: p.state.ledger.o.Edge, compression: p.compression, topicType: p.queue.topicType,
		maxBytes:    min(p.queue.batchBytes, limits.maxBatch.or(math.MaxInt), maxBody, p.s.o.MaxBatchBytes),
		maxMessages: len(p.rest),
	}
	if p.suspects > 0 {
		o.maxMessages = p.suspects / 2
	}
	if rejected := p.req.pack(p.rest, o); rejected != nil {
		return rejected
	}
	if size := len(p.req.body); !p.req.batch && size > maxBody {
		return &RejectedError{Reason: fmt.Sprintf("the message body of %d bytes is over the limit of %d", size, maxBody)}
	}
	if p.req.due.IsZero() {
		return nil
	}
	return p.checkTimer()
}

// checkTimer returns nil only if the broker will either hold the packed message or reject it.
func (p *plainSend) checkTimer() error {
	if limits := p.limits(); !limits.version.valid() && limits.maxDelay.or(math.MaxInt64) > 0 {
		// Any response states the version, even one that denies the request.
		h := protocol.GetMaxOffsetRequest{Topic: p.topic, QueueID: p.target.QueueID}
		probe := protocol.NewRequest(protocol.GetMaxOffset, &h, nil)
		probe.AddField("bname", p.target.BrokerName)
		if _, err := p.call(probe); err != nil {
			return fmt.Errorf("cannot ask broker %s for its version: %w", p.target.BrokerName, err)
		}
	}
	switch maxDelay := p.limits().maxDelay.or(math.MaxInt64); {
	case maxDelay == 0:
		return &RejectedError{Reason: "the broker has no timers", NotBefore: p.req.due}
	case time.Until(p.req.due) > maxDelay:
		return &RejectedError{Reason: fmt.Sprintf("the broker delays by at most %s", maxDelay), NotBefore: p.req.due}
	}
	return nil
}

func (p *plainSend) command() *protocol.Command {
	r, code := p.req, protocol.SendMessageV2
	if r.batch {
		code = protocol.SendBatchMessage
	}
	return protocol.NewRequest(code, &protocol.SendMessageRequestV2{
		ProducerGroup: []byte(p.group()), Topic: []byte(p.topic), BrokerName: []byte(p.target.BrokerName), QueueID: p.target.QueueID,
		DefaultTopic: []byte(client.DefaultTopic), DefaultTopicQueueNums: autoCreatedQueues,
		Batch: r.batch, Flag: r.flag, SysFlag: int32(r.sysFlag), BornTimestamp: r.born, Properties: r.properties,
	}, r.body)
}

// group returns the producer group of a request. A receiving sidecar keeps loop markers and gap records
// only from a group with the default one as its prefix.
func (p *plainSend) group() string {
	if group := p.s.o.Group; p.conn.apache.Load() || strings.HasPrefix(group, defaultGroup) {
		return group
	}
	return defaultGroup + "_" + p.s.o.Group
}

// call waits for the response to a request for as long as bytes move.
func (p *plainSend) call(req *protocol.Command) (*protocol.Command, error) {
	resp, err := p.conn.await(p.ctx, p.conn.start(p.ctx, req))
	if err == nil {
		p.s.plain.limits.observeVersion(p.target.BrokerName, resp.Version)
	}
	return resp, err
}

// checkStored returns nil if resp says that ms are stored. It reports them if they are not durable.
func (p *plainSend) checkStored(resp *protocol.Command, ms []message.Message) error {
	switch resp.ResponseCode() {
	case protocol.FlushDiskTimeout, protocol.SlaveNotAvailable, protocol.FlushSlaveTimeout:
		// Sending them again would only add duplicates.
		p.state.ledger.report(p.state.Source, ms[0].QueueOffset, offsetAfter(ms), CauseNotDurable)
		p.result.Unconfirmed = true
		return nil
	}
	return resp.Err()
}

// stored accepts the messages of the request and adjusts the size of the next.
func (p *plainSend) stored() {
	p.accept(p.req.count)
	p.queue.batchBytes = max(p.queue.batchBytes, 2*len(p.req.entries))
	if p.suspects > 0 {
		if p.suspects -= p.req.count; p.suspects == 0 {
			p.limitBatches(p.rejectedBytes / 2)
		}
	}
}

// handleFailure returns nil if a different request should be tried at once, a RejectedError if the
// first message is at fault, and otherwise a transient error.
func (p *plainSend) handleFailure(f sendFailure, err error) error {
	size, several, delayed := len(p.req.body), p.req.count > 1, !p.req.due.IsZero()
	switch f.kind {
	case failureUnknown, failureException:
		if f.kind == failureException && several {
			p.queue.batchBytes = size / 2
			return nil
		}
		if errors.Is(err, ErrUnanswered) {
			p.queue.batchBytes = max(size/2, leastBatchBytes)
		}
	case failureIllegal:
		return p.handleIllegal(f, err)
	case failureBatchSize:
		if !several {
			return &RejectedError{Reason: err.Error()}
		}
		p.limitBatches(size / 2)
		return nil
	case failureTopicType:
		return p.handleTopicType(f.topicType, err)
	case failureTopicUnknown:
		err = fmt.Errorf("the proxy finds no usable type for the topic; create it with one, or check that the broker is up: %w", err)
	case failureTimersOff, failureTimerRange, failureTimerOverload:
		if delayed {
			if f.kind == failureTimersOff || f.maxDelay > 0 && time.Until(p.req.due) > f.maxDelay {
				p.updateLimits(func(l *brokerLimits) { l.maxDelay = learn(f.maxDelay, limitLifetime) })
			}
			return &RejectedError{Reason: err.Error(), NotBefore: p.req.due}
		}
	case failureNotStored:
	}
	return p.transient(err)
}

func (p *plainSend) handleIllegal(f sendFailure, err error) error {
	if f.maxBody > 0 {
		p.updateLimits(func(l *brokerLimits) { l.maxBody = learn(f.maxBody, maxBodyLifetime) })
	}
	if p.req.count > 1 {
		if p.suspects == 0 {
			p.rejectedBytes = len(p.req.body)
		}
		p.suspects = p.req.count
		return nil
	}
	if p.suspects > 0 {
		// Invalid messages often come in runs. Start again with one, so that each crosses the link once.
		p.queue.batchBytes = 0
	}
	return &RejectedError{Reason: err.Error()}
}

func (p *plainSend) handleTopicType(expected topicType, err error) error {
	changed := p.queue.topicType != expected
	p.queue.topicType = expected
	switch {
	case !p.req.due.IsZero():
		return &RejectedError{Reason: err.Error(), NotBefore: p.req.due}
	case changed && !p.retyped:
		p.retyped = true
		return nil
	case !changed && p.req.single:
		return &RejectedError{Reason: err.Error()}
	}
	return p.transient(err)
}

func (p *plainSend) transient(err error) error {
	return fmt.Errorf("cannot send to %s queue %d of %s: %w", p.topic, p.target.QueueID, p.target.BrokerName, err)
}

func (p *plainSend) limitBatches(bytes int) {
	p.updateLimits(func(l *brokerLimits) { l.maxBatch = learn(bytes, limitLifetime) })
	p.s.logger.Warn("the broker rejects large batches; sending smaller ones", "broker", p.target.BrokerName, "bytes", bytes)
}

func (p *plainSend) limits() brokerLimits { return p.s.plain.limits.get(p.target.BrokerName) }

func (p *plainSend) updateLimits(change func(*brokerLimits)) {
	p.s.plain.limits.update(p.target.BrokerName, change)
}
