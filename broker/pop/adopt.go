package pop

import (
	"context"
	"math"
	"math/bits"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

const (
	// reviveGroup is the group whose offsets tell how far Apache's broker, or this one
	// after it, has taken over the revive topic: that of the last message done.
	reviveGroup = message.SystemGroupPrefix + "REVIVE_GROUP"
	// adoptPause is how long a check point of Apache's broker waits for acknowledgements:
	// they come up to a second after it.
	adoptPause = 2 * time.Second
)

// A foreignCheck is a check point as Apache's broker writes it to the topic
// rmq_sys_REVIVE_LOG_<cluster>, with the tag ck; it comes there a second before its time.
// An acknowledgement, with the tag ack or bAck, names the same delivery.
type foreignCheck struct {
	Start     int64   `json:"so"`
	PopTime   int64   `json:"pt"`
	Invisible int64   `json:"it"`
	Acked     uint32  `json:"bm"` // bit i: message i
	Count     int32   `json:"n"`
	Queue     int32   `json:"q"`
	Topic     string  `json:"t"`
	Group     string  `json:"c"`
	Distances []int32 `json:"d"`   // of the messages from the first; none when they follow one another
	Offset    int64   `json:"ao"`  // of an ack
	Offsets   []int64 `json:"aol"` // of a bAck
}

// adopt takes over what was in flight when Apache's broker had the store, until ctx ends.
// Only a store that it had has its revive topic.
func (s *Service) adopt(ctx context.Context) error {
	topic, ok := s.Topics.Get(message.ReviveTopicPrefix + s.Cluster)
	if !ok {
		return nil
	}
	var queues errgroup.Group
	for id := range topic.ReadQueueNums {
		queues.Go(func() error { return s.adoptFrom(ctx, s.Spool.Queue(topic.Name, id)) })
	}
	return queues.Wait()
}

func (s *Service) adoptFrom(ctx context.Context, queue *spool.Queue) error {
	next := queue.Min()
	if done, ok := s.Offsets.Query(queue.Topic(), reviveGroup, queue.ID()); ok {
		next = max(done+1, next)
	}
	var records spool.Records
	for queue.Wait(ctx, next) == nil {
		r := s.Spool.Read(queue, next, spool.Limit{Messages: maxMessages}, nil, &records)
		records.Each(func(record []byte) bool {
			var m message.Message
			if err := message.Decode(record, &m); err == nil {
				s.adoptOne(&m)
			}
			return true
		})
		records.Release()
		switch {
		case r.Next > next:
		case r.Err == nil:
			return nil // the topic was deleted
		default:
			wake.Sleep(ctx, reviveRetry)
			continue
		}
		next = r.Next
		// Whoever saves the offset saves the check points before.
		if err := s.Offsets.Commit(offsets.Committer{}, queue.Topic(), reviveGroup, queue.ID(), next-1); err != nil {
			return err
		}
	}
	return nil
}

// adoptOne takes over one message of the revive topic.
func (s *Service) adoptOne(m *message.Message) {
	var c foreignCheck
	if err := protocol.Unmarshal(m.Body, &c); err != nil {
		s.Logger.Error("cannot read a checkpoint of Apache's broker", "offset", m.QueueOffset, "err", err)
		return
	}
	p := place{c.Topic, c.Group, c.Queue}
	switch tag, _ := m.Property(message.PropertyTags); tag {
	case "ck":
		s.inflight.adopt(p, &c, time.Duration(c.PopTime+c.Invisible-s.Now().UnixMilli())*time.Millisecond+adoptPause)
	case "ack":
		s.inflight.ack(p, c.Start, c.PopTime, c.Offset)
	case "bAck":
		for _, offset := range c.Offsets {
			s.inflight.ack(p, c.Start, c.PopTime, offset)
		}
	}
}

// adopt puts a foreign check point into the table.
func (t *inflight) adopt(p place, f *foreignCheck, wait time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	count := min(max(int(f.Count), 0), maxMessages)
	if len(f.Distances) > 0 {
		count = min(len(f.Distances), maxMessages)
	}
	left := uint32(uint64(1)<<count-1) &^ f.Acked
	if bits.OnesCount32(left) == 0 || p.topic == "" || p.group == "" {
		return
	}
	l := t.lanes[p]
	if l == nil {
		l = &lane{place: p, next: -1}
		t.lanes[p] = l
	}
	d := delivery{l, f.Start, f.PopTime}
	if t.checks[d] == nil {
		c := &check{delivery: d, due: t.now() + max(wait, 0), end: math.MaxInt64, left: left}
		if len(f.Distances) > 0 {
			c.offsets = f.Distances[:count]
		}
		t.addLocked(c)
	}
}
