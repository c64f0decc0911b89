// Package query has the read-only operations on a broker's store that remoting and the console share.
// They create no topic, group or queue, move no offset, and check no rights.
package query

import (
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/pop"
	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A Store is the spool and the tables of a broker, a standby or a sidecar. Its methods may be called
// concurrently while the spool is open.
type Store struct {
	Spool   *spool.Spool
	Topics  *topics.Table
	Groups  *groups.Table
	Offsets *offsets.Table
	Clients *clients.Table
	Stats   *stats.Table
	Pops    *pop.Service  // nil in a standby
	Missed  *missed.Table // nil in a standby

	caughtUp bool             // see CaughtUp
	backlogs *backlogsByQueue // of one pass; a pointer keeps the Store comparable
}

// backlogsByQueue has the results of missed.Table.Backlogs for all groups.
type backlogsByQueue map[*spool.Queue]map[string]missed.Backlog

// CaughtUp waits once for dispatch, and returns a Store whose lags do not wait again. It is for one pass over all groups,
// by one goroutine.
func (s *Store) CaughtUp() *Store {
	s.Spool.CatchUp()
	pass := *s
	pass.caughtUp, pass.backlogs = true, &backlogsByQueue{}
	return &pass
}

func (s *Store) end(q *spool.Queue) int64 {
	if s.caughtUp {
		return q.DispatchedMax()
	}
	return q.Max()
}

// Topic returns a topic, or an error with the code TopicNotExist.
func (s *Store) Topic(name string) (*topics.Topic, error) {
	topic, ok := s.Topics.Get(name)
	if !ok {
		return nil, protocol.Errorf(protocol.TopicNotExist, "topic[%s] not exist", name)
	}
	return topic, nil
}

// QueueCount returns the number of a topic's queues that can be read or written.
func QueueCount(topic *topics.Topic) int32 { return max(topic.ReadQueueNums, topic.WriteQueueNums) }

// Ranges returns the offsets and the last store time of each of a topic's queues, indexed by queue id.
func (s *Store) Ranges(topic *topics.Topic) []protocol.TopicOffset {
	ranges := make([]protocol.TopicOffset, QueueCount(topic))
	for id := range ranges {
		if q := s.Spool.LookupQueue([]byte(topic.Name), int32(id)); q != nil && q.Max() > 0 {
			first, end := q.Min(), q.DispatchedMax()
			ranges[id] = protocol.TopicOffset{MinOffset: first, MaxOffset: end, LastUpdateTimestamp: s.Spool.StoreTime(q, end-1)}
		}
	}
	return ranges
}

// GroupsOf returns the groups that subscribe to a topic or have an offset in it, sorted.
func (s *Store) GroupsOf(topic string) []string {
	list := append(s.Clients.Groups(topic), s.Offsets.Groups(topic)...)
	slices.Sort(list)
	return slices.Compact(list)
}

// Subscribed returns the candidates, sorted, without the topics that the group's connected members no longer
// subscribe to. Retry topics stay, because members that pop read them without a subscription. It reuses the slice.
func (s *Store) Subscribed(group string, candidates []string) []string {
	slices.Sort(candidates)
	return slices.DeleteFunc(candidates, func(topic string) bool {
		return !strings.HasPrefix(topic, message.RetryPrefix) && Unsubscribed(s.Clients, group, topic)
	})
}

// Unsubscribed reports whether a group has connected members, none of which subscribes to the topic.
func Unsubscribed(table *clients.Table, group, topic string) bool {
	members, ok := table.Group(group)
	if !ok {
		return false
	}
	_, subscribed := members.Subscription(topic)
	return !subscribed && len(members.Topics()) > 0
}

// Position returns a group's offsets in one queue. A group without a committed offset is at 0. It reads one record.
func (s *Store) Position(group, topic string, queue int32) protocol.OffsetWrapper {
	committed, _ := s.Offsets.Query(topic, group, queue)
	at := protocol.OffsetWrapper{ConsumerOffset: committed, PullOffset: committed}
	q := s.Spool.LookupQueue([]byte(topic), queue)
	if q != nil {
		at.BrokerOffset = q.Max()
	}
	// After a reset the group has not pulled from its new offset yet.
	if next, ok := s.Stats.Place(topic, group, queue); ok && !s.Offsets.ResetWaits(topic, group, queue) {
		at.PullOffset = max(next, committed)
	}
	if committed > 0 {
		at.LastTimestamp = max(s.Spool.StoreTime(q, committed-1), 0)
	}
	return at
}

// Consumed returns those of the candidates that exist and that the group still subscribes to, sorted by name.
// It reuses the slice.
func (s *Store) Consumed(group string, candidates []string) (list []*topics.Topic) {
	for _, name := range s.Subscribed(group, candidates) {
		if topic, ok := s.Topics.Get(name); ok {
			list = append(list, topic)
		}
	}
	return list
}

// Lag returns the number of a group's unconsumed messages in a topic's readable queues.
func (s *Store) Lag(group string, topic *topics.Topic) (messages int64) {
	for queue := range topic.ReadQueueNums {
		messages += s.QueueLag(group, topic.Name, queue).Messages
	}
	return messages
}

// Unconsumed is the part of a queue that a group has yet to consume. It is zero if the queue does not exist.
type Unconsumed struct {
	Queue          *spool.Queue
	From, Messages int64
}

// QueueLag returns the messages that a queue still has from a group's committed offset on, without the commands that
// are addressed to others. It reads no record.
func (s *Store) QueueLag(group, topic string, queue int32) Unconsumed {
	q := s.Spool.LookupQueue([]byte(topic), queue)
	if q == nil {
		return Unconsumed{}
	}
	committed, _ := s.Offsets.Query(topic, group, queue)
	from := max(committed, q.Min())
	lag := Unconsumed{q, from, max(s.end(q)-from, 0)}
	if lag.Messages == 0 {
		return lag
	}
	if b, ok := s.Addressed(group, q); ok {
		lag.From, lag.Messages = b.From, b.Messages
	}
	return lag
}

// OldestUnread returns the age of the oldest message of some topics that a group has not consumed, or 0 if there is none.
// It reads one record of each queue that has a lag.
func (s *Store) OldestUnread(group string, consumed []*topics.Topic) (age time.Duration) {
	now := s.Spool.Clock().Now()
	for _, topic := range consumed {
		for queue := range topic.ReadQueueNums {
			lag := s.QueueLag(group, topic.Name, queue)
			if lag.Messages == 0 {
				continue
			}
			if stored := s.Spool.StoreTime(lag.Queue, lag.From); stored >= 0 {
				age = max(age, now.Sub(time.UnixMilli(stored)))
			}
		}
	}
	return age
}

// Addressed returns the backlog of a group that gets only some commands of a queue. ok is false for any other group.
func (s *Store) Addressed(group string, q *spool.Queue) (b missed.Backlog, ok bool) {
	if s.backlogs == nil {
		b, ok = s.Missed.Backlogs(q, s.end(q), group)[group]
		return b, ok
	}
	all, known := (*s.backlogs)[q]
	if !known {
		all = s.Missed.Backlogs(q, s.end(q), "")
		(*s.backlogs)[q] = all
	}
	b, ok = all[group]
	return b, ok
}

// Unacknowledged counts the messages of a topic that a group has popped and not acknowledged. A standby knows of none.
// Retried messages count in their retry topic.
func (s *Store) Unacknowledged(group, topic string) (sum int64, byQueue map[int32]int64) {
	if s.Pops == nil {
		return 0, nil
	}
	byQueue = s.Offsets.Queues(topic, group) // a copy
	for queue := range byQueue {
		byQueue[queue] = int64(s.Pops.InFlight(topic, group, queue))
		sum += byQueue[queue]
	}
	return sum, byQueue
}

// UnacknowledgedByGroup sums Unacknowledged over all topics, for each group but the system groups.
func (s *Store) UnacknowledgedByGroup() map[string]int64 {
	sums := map[string]int64{}
	s.Offsets.ForEach(func(topic, group string, queue int32, _ int64) bool {
		if s.Pops != nil && !message.IsSystemGroup(group) {
			sums[group] += int64(s.Pops.InFlight(topic, group, queue))
		}
		return true
	})
	return sums
}

// RedeliveryGroup's offset in a dead-letter topic is the first message that has not been redelivered.
// It is a system group, which brokers create on first use even if they create no other groups.
const RedeliveryGroup = message.SystemGroupPrefix + "REDELIVERY"

// DeadLetters returns the number of messages in a dead-letter topic from the first that has not been redelivered.
// It reads no record, so it also counts later ones that were redelivered by id.
func (s *Store) DeadLetters(topic *topics.Topic) (messages int64) {
	for queue := range QueueCount(topic) {
		lag := s.QueueLag(RedeliveryGroup, topic.Name, queue)
		if q := lag.Queue; q != nil && lag.From > s.end(q) { // the offset is from a deleted topic
			lag.Messages = max(s.end(q)-q.Min(), 0)
		}
		messages += lag.Messages
	}
	return messages
}

// DeadLettersByGroup returns DeadLetters for each group that has such a topic. It does not wait for dispatch.
func (s *Store) DeadLettersByGroup() map[string]int64 {
	pass, letters := *s, map[string]int64{}
	pass.caughtUp = true
	for name, topic := range s.Topics.View().All() {
		if group, ok := strings.CutPrefix(name, message.DeadLetterPrefix); ok {
			letters[group] = pass.DeadLetters(topic)
		}
	}
	return letters
}

// IsSystemTopic reports whether a topic is the broker's own, or a group's retry or dead-letter topic.
func IsSystemTopic(t *topics.Topic) bool {
	return t.System || strings.HasPrefix(t.Name, message.RetryPrefix) || strings.HasPrefix(t.Name, message.DeadLetterPrefix)
}
