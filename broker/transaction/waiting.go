package transaction

import (
	"iter"
	"maps"
	"strings"

	"github.com/sluicemq/sluice/protocol/message"
)

// Waiting counts the open transactions, including half messages that the next round takes in. abandoned are those
// whose producer group could not be asked and is still not connected; open does not include them.
// Waiting never waits for the disk.
func (c *Coordinator) Waiting() (open, abandoned int64) {
	absent := c.table.absentGroups()
	maps.DeleteFunc(absent, func(_ int32, group string) bool { return c.o.Producer(group) != nil })
	stored := c.halves.Max()
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(absent) > 0 {
		for _, u := range t.open {
			if _, ok := absent[u.group]; ok {
				abandoned++
			}
		}
	}
	return int64(len(t.open)) - abandoned + max(stored-t.next, 0), abandoned
}

// noteAbsent records that no producer of a group could be asked.
func (t *table) noteAbsent(hash int32, group string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.absent[hash] = group
}

func (t *table) absentGroups() map[int32]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.absent)
}

// A Scan finds the open transactions of a stopped store from its log. The zero value is ready.
type Scan struct {
	open map[int64]message.Message // without bodies and properties, by offset in the half topic
}

// Add takes the next record of the log. It ignores those that neither begin nor end a transaction.
func (s *Scan) Add(v *message.View) {
	switch string(v.Topic()) {
	case message.TopicTransactionHalf:
		var half message.Message
		if message.Decode(v.Bytes(), &half) != nil {
			return
		}
		if s.open == nil {
			s.open = map[int64]message.Message{}
		}
		m := addressed(&half)
		s.open[half.QueueOffset] = message.Message{Topic: strings.Clone(m.Topic), QueueID: m.QueueID, StoreTimestamp: m.StoreTimestamp}
	case message.TopicTransactionOp:
		eachEnded(v.Body(), func(at int64) { delete(s.open, at) })
	}
}

// Open yields the destination and store time of each half message that no added record has ended.
func (s *Scan) Open() iter.Seq[message.Message] { return maps.Values(s.open) }
