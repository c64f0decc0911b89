package rocketmq

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/forward"
)

// autoCreatedQueues is the number of queues on each broker of a topic that its first message creates.
const autoCreatedQueues = 4

// plainState is what a RocketMQ sender knows about brokers that take only plain sends.
type plainState struct {
	limits   limitTable
	queues   plainQueues
	requests sync.Pool // of *plainRequest
}

// CanDelay reports whether the cluster holds delayed messages until they are due, as far as is known.
func (s *Driver) CanDelay() bool { return !s.plain.limits.delaysLimited() }

// plainSend delivers the next messages of a batch by ordinary send requests, one at a time.
// Apache handles the requests of a connection concurrently, so several in flight could be reordered.
type plainSend struct {
	*publisher
	slots    []forward.Slot
	queue    *plainQueue // nil unless its token is held
	req      *plainRequest
	response forward.Response

	log forward.LogID

	retyped bool // the topic type has been corrected once
}

// preparePlain takes the queue's token, looks for a loss, and packs the next request.
func (p *publisher) preparePlain(slots []forward.Slot) (_ forward.Request, err error) {
	if log := p.conn.logOf(p.target); p.plain == nil || p.plain.log != log {
		p.plain = &plainSend{publisher: p, log: log}
	}
	send, shared := p.plain, &p.s.plain
	if send.queue, err = shared.queues.acquire(p.ctx, p.target, p.conn); err != nil {
		return nil, err
	}
	if send.req, _ = shared.requests.Get().(*plainRequest); send.req == nil {
		send.req = new(plainRequest)
	}
	send.slots, send.response = slots, forward.Response{}
	return send, send.prepare()
}

func (p *plainSend) prepare() error {
	from, short, err := p.checkQueue()
	if err != nil {
		return p.transient(err)
	}
	err = p.state.EnterQueue(p.log, p.rest[0].QueueOffset)
	if err != nil {
		return err
	}
	err = p.pack()
	if err == nil && short {
		p.state.NoteShortEnd(from)
	}
	return err
}

// release returns the queue's token and the request's buffers.
func (p *plainSend) release() {
	if p.queue == nil {
		return
	}
	p.s.plain.queues.release(p.log.Queue, p.queue)
	if max(cap(p.req.entries), cap(p.req.compressed)) <= 2*p.s.o.MaxBatchBytes {
		p.s.plain.requests.Put(p.req)
	}
	p.queue, p.req = nil, nil
}

// Send makes one request and waits for its response. It leaves no error if a different request may be stored.
func (p *plainSend) Send() (int, error) {
	defer p.release()
	n, tail := p.req.count, p.s.Ledger().Tails().Ask(p.log)
	resp, err := p.call(p.command(), p.t.Apart)
	if err == nil {
		err = p.checkStored(resp)
	}
	if err == nil || !classifySend(err).mayBeStored() {
		p.state.ShortEnd = 0
	}
	status := forward.Unknown
	if err == nil {
		if err = p.recordOffset(resp, p.rest[:n], &tail); err == nil {
			status = forward.Stored
			p.queue.batchBytes, p.retyped = max(p.queue.batchBytes, 2*len(p.req.entries)), false
		}
	} else {
		failure := classifySend(err)
		switch {
		case failure.mayBeStored():
			p.state.UnansweredInQueue(p.log, p.rest[:n])
		case resp != nil:
			status = forward.Refused
		default:
			status = forward.Unsent
		}
		err = p.handleFailure(failure, err)
	}
	forward.Mark(p.slots[:n], status)
	p.response.Err = err
	return n, nil
}

// Wait is not needed, because Send has waited.
func (p *plainSend) Wait() {}

// Settle implements forward.Request.
func (p *plainSend) Settle() forward.Response { return p.response }

// pack fills p.req. It rejects a message that the broker is known not to accept.
func (p *plainSend) pack() error {
	limits := p.limits()
	maxBody := limits.maxBody.or(math.MaxInt)
	o := plainOptions{
		edge: p.s.Ledger().Edge(), compression: p.t.Compression, topicType: p.queue.topicType,
		maxBytes: min(p.queue.batchBytes, limits.maxBatch.or(math.MaxInt), maxBody, p.s.o.MaxBatchBytes),
	}
	if !p.conn.apache.Load() && p.s.Ledger().OfSidecar() {
		o.hop = identity.NewHop(o.edge, p.s.Destination())
	}
	if rejected := p.req.pack(p.rest, o); rejected != nil {
		return rejected
	}
	if size := len(p.req.body); !p.req.batch && size > maxBody {
		return &forward.RejectedError{Reason: fmt.Sprintf("the message body of %d bytes is over the limit of %d", size, maxBody)}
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
		if _, err := p.call(endRequest(p.target), 0); err != nil {
			return fmt.Errorf("cannot ask broker %s for its version: %w", p.target.BrokerName, err)
		}
	}
	switch maxDelay := p.limits().maxDelay.or(math.MaxInt64); {
	case maxDelay == 0:
		return &forward.RejectedError{Reason: "the broker has no timers", NotBefore: p.req.due}
	case time.Until(p.req.due) > maxDelay:
		return &forward.RejectedError{Reason: fmt.Sprintf("the broker delays by at most %s", maxDelay), NotBefore: p.req.due}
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
func (p *plainSend) call(req *protocol.Command, apart int) (*protocol.Command, error) {
	resp, err := p.conn.await(p.ctx, p.conn.startOn(p.ctx, req, apart))
	if err == nil {
		p.s.plain.limits.observeVersion(p.target.BrokerName, resp.Version)
	}
	return resp, err
}

// checkStored returns nil if resp says that the messages are stored, even if not durably.
func (p *plainSend) checkStored(resp *protocol.Command) error {
	switch resp.ResponseCode() {
	case protocol.FlushDiskTimeout, protocol.SlaveNotAvailable, protocol.FlushSlaveTimeout:
		p.response.Unconfirmed = true
		return nil
	}
	return responseError(resp)
}

// handleFailure returns nil if a different request should be tried at once, a RejectedError if one
// of its messages is at fault, and otherwise a transient error.
func (p *plainSend) handleFailure(f sendFailure, err error) error {
	size, several, delayed := len(p.req.body), p.req.count > 1, !p.req.due.IsZero()
	switch f.kind {
	case failureUnknown, failureException:
		if f.kind == failureException && several {
			p.queue.batchBytes = size / 2
			return nil
		}
		if errors.Is(err, forward.ErrUnanswered) {
			p.queue.batchBytes = max(size/2, leastBatchBytes)
		}
	case failureIllegal:
		if f.maxBody > 0 {
			p.updateLimits(func(l *brokerLimits) { l.maxBody = learn(f.maxBody, maxBodyLifetime) })
		}
		return &forward.RejectedError{Reason: err.Error()}
	case failureBatchSize:
		if !several {
			return &forward.RejectedError{Reason: err.Error()}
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
			return &forward.RejectedError{Reason: err.Error(), NotBefore: p.req.due}
		}
	case failureNotStored:
	}
	return p.transient(err)
}

func (p *plainSend) handleTopicType(expected topicType, err error) error {
	changed := p.queue.topicType != expected
	p.queue.topicType = expected
	switch {
	case !p.req.due.IsZero():
		return &forward.RejectedError{Reason: err.Error(), NotBefore: p.req.due}
	case changed && !p.retyped:
		p.retyped = true
		return nil
	case !changed && p.req.single:
		return &forward.RejectedError{Reason: err.Error()}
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
