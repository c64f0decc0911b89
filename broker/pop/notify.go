package pop

import (
	"strconv"

	"github.com/sluicemq/sluice/internal/rocketmq/popext"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// notify answers 200054: whether there is something to pop, now or within the time.
func (s *stream) notify(req *protocol.Command, w *remoting.Writer) {
	var h protocol.NotificationRequest
	err := req.DecodeHeader(&h)
	if err == nil {
		err = checkAttempt(h.AttemptID)
	}
	client, subscribes := req.Fields.Get(popext.Client)
	if after, ends := millisField(req, popext.EndLease); ends && err == nil { // which must not create a deleted group again
		held := s.leases.review(leaseName(string(h.ConsumerGroup), client), s.conn, req)
		s.leases.dismiss(held, s.conn)
		s.endLease(held, after)
		s.answerWith(req, w, nil, &protocol.NotificationResponse{})
		return
	}
	var sub *subject
	if err == nil {
		sub, err = s.subjectOf(h.Topic, h.ConsumerGroup, h.QueueID)
	}
	if req.IsOneWay() {
		return
	}
	if err != nil {
		w.Buf = appendRefusal(w.Buf, req.Coding, req.Opaque, true, err)
		return
	}
	if subscribes {
		s.subscribe(req, w, sub, client)
		return
	}
	s.want = want{subject: sub, queue: max(h.QueueID, protocol.AnyQueue), ordered: h.Order, attempt: h.AttemptID, permit: s.permit(req, sub)}
	s.supersede(&s.want)
	found, full := s.available(&s.want) || s.inflight.canRepeat(&s.want), false
	if !found {
		switch s.park(req, h.PollTime, s.nextFree(&s.want), true) {
		case protocol.Success:
			return
		case protocol.PollingFull:
			full = true
		}
	} else if h.PollTime == 0 { // this may withdraw a request that has just been notified
		s.wakeFirst(sub.topic, sub.group, s.want.queue)
	}
	w.Buf = appendNotice(w.Buf, req.Coding, req.Opaque, found, full)
}

// subscribe responds to a notification with popext.Client.
func (s *stream) subscribe(req *protocol.Command, w *remoting.Writer, sub *subject, client []byte) {
	s.leases.review(leaseName(sub.group, client), s.conn, req).renew()
	start := want{subject: sub, fromLast: true}
	start.age, start.hasAge = millisField(req, popext.Age)
	if topic, ok := s.Topics.Get(sub.topic); ok && start.hasAge && !s.started(&start, topic.ReadQueueNums) && s.Spool.Suspended() == nil {
		s.fixStart(&start, topic.ReadQueueNums)
	}
	f := protocol.BeginFrame(w.Buf, req.Coding, int32(protocol.Success), protocol.FlagResponse, req.Opaque, "")
	f.Header(&protocol.NotificationResponse{})
	f.Int(popext.Age, s.Missed.Subscribe(sub.topic, sub.group).Age().Milliseconds())
	w.Buf = f.End(f.BeginBody())
}

// millisField returns a duration from an ext field. A malformed one counts as absent.
func millisField(req *protocol.Command, name string) (ms int64, ok bool) {
	text, ok := req.Fields.Get(name)
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseUint(string(text), 10, 48)
	return int64(n), err == nil
}
