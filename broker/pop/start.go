package pop

import (
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// started reports whether a group has a start in a topic. storeStart sets that of the last queue last.
func (s *Service) started(w *want, queues int32) bool {
	_, known := s.Offsets.Query(w.topic, w.group, queues-1)
	return known || queues == 0
}

// fixStart stores where a group starts in all queues of a topic. If it has an offset in any of them, the others
// were added later, and start at their oldest message.
func (s *Service) fixStart(w *want, queues int32) {
	if !s.storeStart(w, queues) {
		s.Offsets.SaveSoon()
	} else if err := s.Offsets.Save(); err != nil { // else a crash could move the start past messages in flight
		s.Logger.Error("cannot save where a group starts; retrying", "group", w.group, "topic", w.topic, "err", err)
	}
}

// storeStart reports whether the group starts after the oldest message of any queue.
func (s *Service) storeStart(w *want, queues int32) (skips bool) {
	s.starting.Lock()
	defer s.starting.Unlock()
	known := s.Offsets.Queues(w.topic, w.group)
	latest := w.fromLast && len(known) == 0 && retryWord(w.topic) == protocol.PopNormal && !s.Offsets.Lost()
	for id := range queues {
		if _, ok := known[id]; ok {
			continue
		}
		queue := s.Spool.Queue(w.topic, id)
		start := queue.Min()
		if latest && s.movedHere(place{w.topic, w.group, id}, 0) == nil { // else the group may have started at the old broker
			start = s.latestStart(queue)
		}
		if w.hasAge && start > queue.Min() {
			start = min(start, s.Spool.OffsetByTime(queue, s.Now().UnixMilli()-w.age, false))
		}
		l := s.lock(place{w.topic, w.group, id})
		s.committed(l, start)
		s.unlock(l)
		skips = skips || start > queue.Min()
	}
	return skips
}

// latestStart returns where a new group starts that wants only the latest messages.
func (s *Service) latestStart(queue *spool.Queue) int64 {
	if queue.Min() == 0 && s.AtHand(queue) {
		return 0
	}
	return max(queue.Max()-1, queue.Min())
}

// Drop ends a group's deliveries from a queue, so that none of them returns or blocks the queue.
func (s *Service) Drop(topic, group string, queue int32) {
	l := s.lock(place{topic, group, queue})
	defer s.unlock(l)
	s.inflight.forget(l, 0)
	s.orders.set(l.place, nil)
}
