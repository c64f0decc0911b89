package pop

import (
	"bytes"
	"errors"
	"math/bits"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/popext"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// ErrExpired is the response to a strict acknowledgement that may have come too late.
var ErrExpired = protocol.Errorf(protocol.NoMessage, "the receipt handle has expired, so the message may be delivered again")

// acknowledge answers 200051. To acknowledge twice, or when the message is visible again,
// is no error, unless the request has popext.Strict.
func (s *stream) acknowledge(req *protocol.Command, w *remoting.Writer) {
	_, strict := req.Fields.Get(popext.Strict)
	err := req.DecodeHeader(&s.ack)
	if err == nil {
		err = s.ackHeader(&s.ack, strict)
	}
	if err != nil || !strict || req.IsOneWay() {
		s.answer(req, w, err)
		return
	}
	f := protocol.BeginFrame(w.Buf, req.Coding, int32(protocol.Success), protocol.FlagResponse, req.Opaque, popext.Strict)
	w.Buf = f.End(s.ackMore(f.BeginBody(), req))
}

// ackMore acknowledges the popext.MoreOffsets of the request in s.ack, and appends their results.
func (s *stream) ackMore(results []byte, req *protocol.Command) []byte {
	offsets, _ := req.Fields.Get(popext.MoreOffsets)
	for word := range bytes.FieldsSeq(offsets) {
		var err error
		s.ack.Offset, err = strconv.ParseInt(string(word), 10, 64)
		if err == nil {
			err = s.ackHeader(&s.ack, true)
		}
		switch {
		case err == nil:
			results = append(results, popext.Acknowledged)
		case errors.Is(err, ErrExpired):
			results = append(results, popext.Expired)
		default:
			return results
		}
	}
	return results
}

func (s *stream) ackHeader(h *protocol.AckMessageRequest, strict bool) error {
	handle, p, err := s.delivered(h)
	if err != nil {
		return err
	}
	return s.ackOne(p, &handle, h.Offset, strict)
}

// delivered checks what a handle is given back with.
func (s *stream) delivered(h *protocol.AckMessageRequest) (handle protocol.PopHandle, p place, err error) {
	handle, malformed := protocol.ParsePopHandle(h.ExtraInfo)
	topic, ok := s.Topics.GetBytes(h.Topic)
	if ok && malformed == nil && handle.Retry == protocol.PopRetryV2 { // Java clients before 5.2 name the popped topic
		topic, ok = s.Topics.Get(RetryTopic(topic.Name, string(h.ConsumerGroup), handle.Retry))
	}
	if !ok {
		return handle, p, errNoTopic(h.Topic)
	}
	group, ok := s.Groups.GetBytes(h.ConsumerGroup)
	if !ok {
		return handle, p, errNoGroup(h.ConsumerGroup)
	}
	if h.QueueID < 0 || h.QueueID >= topic.ReadQueueNums {
		return handle, p, protocol.Errorf(protocol.MessageIllegal, "queueId[%d] is illegal, topic:[%s] topicConfig.readQueueNums:[%d]",
			h.QueueID, h.Topic, topic.ReadQueueNums)
	}
	queue := s.Spool.Queue(topic.Name, h.QueueID)
	// A message that was deleted in flight can still be acknowledged, or it would be reported as missed.
	if h.Offset < 0 || h.Offset >= queue.Clamp(h.Offset+1) {
		return handle, p, protocol.Errorf(protocol.NoMessage, "offset is illegal, key:%s@%d, commit:%d, store:%d~%d",
			h.Topic, h.QueueID, h.Offset, queue.Min(), queue.Max())
	}
	return handle, place{topic.Name, group.Name, h.QueueID}, malformed
}

func (s *Service) ackOne(p place, h *protocol.PopHandle, offset int64, strict bool) error {
	if h.ReviveQueueID == protocol.PopOrdered {
		return s.ackOrdered(p, h.PopTime, offset, strict)
	}
	final := s.inflight.ack(p, h.Start, h.PopTime, offset)
	if !strict {
		return nil
	}
	if committed, _ := s.Offsets.Query(p.topic, p.group, p.queue); !final || offset >= committed {
		return ErrExpired
	}
	return nil
}

// acknowledgeAll answers 200151.
func (s *stream) acknowledgeAll(req *protocol.Command) error {
	var body protocol.BatchAckRequest
	if err := protocol.UnmarshalRequest(req.Body, &body); err != nil {
		return protocol.Errorf(protocol.InvalidParameter, "acknowledgements: %v", err)
	}
	if len(body.Acks) == 0 {
		return protocol.Errorf(protocol.NoMessage, "no message is acknowledged")
	}
	var first error
	for i := range body.Acks {
		if err := s.ackBatch(&body.Acks[i]); err != nil && first == nil {
			first = err
		}
	}
	return first
}

// ackBatch acknowledges messages of one delivery. Offsets that a topic does not have are
// passed over.
func (s *Service) ackBatch(a *protocol.BatchAck) error {
	if len(a.Retry) != 1 || a.Retry[0] < protocol.PopNormal || a.Retry[0] > protocol.PopRetryV2 {
		return protocol.Errorf(protocol.InvalidParameter, "retry is %.8q, want 0, 1 or 2", a.Retry)
	}
	topic, ok := s.Topics.Get(RetryTopic(a.Topic, a.ConsumerGroup, a.Retry[0]))
	if !ok {
		return errNoTopic(a.Topic)
	}
	group, ok := s.Groups.Get(a.ConsumerGroup)
	if !ok {
		return errNoGroup(a.ConsumerGroup)
	}
	var first error
	p := place{topic.Name, group.Name, a.QueueID}
	handle := protocol.PopHandle{Start: a.StartOffset, PopTime: a.PopTime, ReviveQueueID: a.ReviveQueueID}
	for i, b := range a.Bits {
		for ; b != 0; b &= b - 1 {
			offset := a.StartOffset + int64(8*i+bits.TrailingZeros8(b))
			if err := s.ackOne(p, &handle, offset, false); err != nil && first == nil {
				first = err
			}
		}
	}
	return first
}

// ackOrdered acknowledges a message of an order, and moves the group's offset behind what
// is acknowledged without a gap.
func (s *Service) ackOrdered(p place, popTime, offset int64, strict bool) error {
	defer s.unlock(s.lock(p))
	var late error
	if strict {
		late = ErrExpired
	}
	committed, _ := s.Offsets.Query(p.topic, p.group, p.queue)
	o := s.orders.get(p)
	switch {
	case offset < committed:
		return nil
	case o == nil || o.next != committed: // the group was moved
		return late
	case o.isDone(offset):
		return nil
	case o.PopTime != popTime:
		return late
	}
	o.lease.renew()
	after, next, ok := o.ack(offset, strict)
	if !ok {
		return protocol.Errorf(protocol.MessageIllegal, "offset %d of %s@%d was not popped by %s", offset, p.topic, p.queue, p.group)
	}
	if !s.Offsets.Advance(p.topic, p.group, p.queue, committed, next) {
		return late
	}
	s.noteMove()
	if after != nil {
		after.next = next
	}
	s.orders.set(p, after)
	if after.blockedUntil(nil) <= s.clock.now() {
		s.freed(p)
	}
	return nil
}

// changeTime answers 200053: a message is to be visible again at another time.
func (s *stream) changeTime(req *protocol.Command, w *remoting.Writer) {
	var h protocol.ChangeInvisibleTimeRequest
	answer, err := s.change(req, &h)
	s.answerWith(req, w, err, answer)
}

func (s *stream) change(req *protocol.Command, h *protocol.ChangeInvisibleTimeRequest) (*protocol.ChangeInvisibleTimeResponse, error) {
	answer := &protocol.ChangeInvisibleTimeResponse{}
	if err := req.DecodeHeader(h); err != nil {
		return answer, err
	}
	if err := checkInvisible(h.InvisibleTime); err != nil {
		return answer, err
	}
	handle, p, err := s.delivered(&h.Ack)
	if err != nil {
		return answer, err
	}
	_, strict := req.Fields.Get(popext.Strict)
	_, unsent := req.Fields.Get(popext.Unsent)
	if handle.ReviveQueueID == protocol.PopOrdered {
		if changed := s.changeOrdered(p, handle.PopTime, h.Ack.Offset, h.InvisibleTime, unsent); strict && !changed {
			return answer, ErrExpired
		}
		if committed, _ := s.Offsets.Query(p.topic, p.group, p.queue); h.Ack.Offset >= committed {
			*answer = protocol.ChangeInvisibleTimeResponse{
				PopTime: handle.PopTime, InvisibleTime: s.Now().UnixMilli() + h.InvisibleTime - handle.PopTime, ReviveQueueID: handle.ReviveQueueID,
			}
		}
		return answer, nil
	}
	again, ok, err := s.inflight.change(p, handle.Start, handle.PopTime, h.Ack.Offset, s.Now().UnixMilli(),
		time.Duration(h.InvisibleTime)*time.Millisecond, unsent)
	if err == nil && !ok {
		err = protocol.Errorf(protocol.NoMessage, "offset %d of %s@%d is not in flight with this handle", h.Ack.Offset, h.Ack.Topic, h.Ack.QueueID)
	}
	if err != nil {
		return answer, err
	}
	*answer = protocol.ChangeInvisibleTimeResponse{PopTime: again, InvisibleTime: h.InvisibleTime, ReviveQueueID: handle.ReviveQueueID}
	return answer, nil
}

// changeOrdered does it for a message of an order. Its handle stays, but for the time.
func (s *Service) changeOrdered(p place, popTime, offset, invisible int64, unsent bool) (changed bool) {
	defer s.unlock(s.lock(p))
	o := s.orders.get(p)
	if o == nil || o.PopTime != popTime || offset < o.next || unsent && o.repeated {
		return false
	}
	s.orders.set(p, o.hide(offset, s.clock.now()+invisible))
	s.freed(p) // who waits looks when the queue is free now
	return true
}
