package delay

import (
	"fmt"
	"strings"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// recordOverhead is the estimated size of a waiting record without its body.
const recordOverhead = 400

const (
	// localPrefix and a topic's name are the key under which counts has its local copies. No topic contains ':'.
	localPrefix = "local:"
	// allLocalCopies is the key under which an earlier version counted the local copies of all topics.
	allLocalCopies = "%LOCAL%"
)

// Pending counts messages that wait in the timer.
type Pending struct {
	Messages int64
	Bytes    int64 // of their records, estimated from the bodies
}

// Pending sums up the waiting messages of the topics that match, without local copies and retries.
// A message is counted shortly after it is stored. Pending never waits for the disk; match must
// not call the Scheduler.
func (s *Scheduler) Pending(match func(topic string) bool) (sum Pending) {
	c := s.timer.counts
	c.mu.Lock()
	defer c.mu.Unlock()
	for topic, n := range c.topics {
		if !strings.HasPrefix(topic, localPrefix) && !strings.HasPrefix(topic, message.RetryPrefix) && match(topic) {
			sum.Messages += n.Count
			sum.Bytes += n.Bytes + n.Count*recordOverhead
		}
	}
	return sum
}

// PendingByTopic returns the number of waiting messages of each topic, as Pending counts them.
func (s *Scheduler) PendingByTopic() map[string]int64 {
	byTopic := map[string]int64{}
	s.Pending(func(topic string) bool {
		byTopic[topic] = s.timer.counts.topics[topic].Count // Pending holds the lock
		return false
	})
	return byTopic
}

// Waiting returns how many messages of a topic wait in the timer or on a delay level. It reads those of the levels from the disk.
func (s *Scheduler) Waiting(topic string) (int64, error) {
	counter := topicCounter{topic: topic}
	for _, l := range s.levels.all {
		for at, end := l.at.Load(), l.queue.Max(); at < end; {
			var none spool.Records
			result := s.o.Spool.Read(l.queue, at, spool.Limit{Messages: 1, Bytes: 1}, &counter, &none)
			none.Release()
			if result.Err != nil {
				return 0, fmt.Errorf("cannot read delay level %d: %w", l.number, result.Err)
			}
			at = max(result.Next, at+1)
		}
	}
	return counter.messages + s.Pending(func(name string) bool { return name == topic }).Messages, nil
}

// A topicCounter is a spool.Filter that counts the delayed messages of a topic, and selects none.
type topicCounter struct {
	topic    string
	messages int64
}

func (*topicCounter) MatchTags(int64) bool { return true }

func (c *topicCounter) MatchProperties(properties []byte) bool {
	if topic, _ := message.Property(properties, message.PropertyRealTopic); string(topic) == c.topic {
		c.messages++
	}
	return false
}

// LocalCopies returns how many messages wait for local consumers only; see Accept.
func (s *Scheduler) LocalCopies() (sum int64) {
	c := s.timer.counts
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, n := range c.topics {
		if strings.HasPrefix(key, localPrefix) {
			sum += n.Count
		}
	}
	return sum
}

// count adds a waiting message to the counts, or removes it with n = -1. Only a sidecar counts
// bytes and local copies, so that a broker's file keeps Apache's format.
func (t *timer) count(props []byte, bodyBytes int, n int64) {
	topic, _ := message.Property(props, message.PropertyRealTopic)
	if !t.o.Sidecar {
		bodyBytes = 0
	} else if _, local := message.Property(props, PropertyLocal); local {
		topic = append([]byte(localPrefix), topic...)
	}
	t.counts.add(topic, n, n*int64(bodyBytes))
}
