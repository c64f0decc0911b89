package topics

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"

	"github.com/sluicemq/sluice/protocol"
)

// Limits of a mapping. Name servers accept the first two, and sums of offsets cannot overflow.
const (
	maxHostedQueues = 1 << 12
	maxScopeBytes   = 127
	maxTotalQueues  = 1 << 16
	maxItemOffset   = 1 << 60
)

type item = protocol.LogicQueueMappingItem

// A Mapping places the logical queues of a static topic in physical queues. It never changes.
type Mapping struct {
	protocol.TopicQueueMappingDetail
	led       []int32         // the logical queues that this broker leads
	logicalID map[int32]int32 // of those, by their physical queue
}

func newMapping(d protocol.TopicQueueMappingDetail) (*Mapping, error) {
	switch {
	case d.TotalQueues < 1 || d.TotalQueues > maxTotalQueues:
		return nil, fmt.Errorf("totalQueues is %d, want 1 to %d", d.TotalQueues, maxTotalQueues)
	case len(d.HostedQueues) > maxHostedQueues:
		return nil, fmt.Errorf("it has %d queues on this broker, and the limit is %d", len(d.HostedQueues), maxHostedQueues)
	case d.Scope == "" || len(d.Scope) > maxScopeBytes:
		return nil, fmt.Errorf("the scope has %d bytes, want 1 to %d", len(d.Scope), maxScopeBytes)
	case d.HostedQueues == nil:
		d.HostedQueues = map[int32][]item{}
	}
	m := &Mapping{TopicQueueMappingDetail: d, logicalID: map[int32]int32{}}
	for _, id := range slices.Sorted(maps.Keys(d.HostedQueues)) {
		items := d.HostedQueues[id]
		if id < 0 {
			return nil, fmt.Errorf("logical queue %d has a negative id", id)
		}
		if err := checkItems(items); err != nil {
			return nil, fmt.Errorf("logical queue %d: %w", id, err)
		}
		if last := items[len(items)-1]; last.BrokerName == d.BrokerName {
			if other, taken := m.logicalID[last.QueueID]; taken {
				return nil, fmt.Errorf("logical queues %d and %d share physical queue %d", other, id, last.QueueID)
			}
			m.led, m.logicalID[last.QueueID] = append(m.led, id), id
		}
	}
	return m, nil
}

func checkItems(items []item) error {
	if len(items) == 0 {
		return errors.New("it has no item")
	}
	for i, it := range items {
		switch {
		case it.Gen < 0, it.QueueID < 0, it.StartOffset < 0, it.LogicOffset < -1, max(it.LogicOffset, it.StartOffset, it.EndOffset) > maxItemOffset:
			return fmt.Errorf("item %d has a number that is out of range", i)
		case it.EndOffset != -1 && it.EndOffset < it.StartOffset:
			return fmt.Errorf("item %d ends before it starts", i)
		case i == 0:
		case items[i-1].LogicOffset < 0:
			return fmt.Errorf("item %d has no logicOffset, and is not the last", i-1)
		case it.Gen <= items[i-1].Gen:
			return fmt.Errorf("gen does not rise at item %d", i)
		case it.LogicOffset >= 0 && it.LogicOffset <= items[i-1].Logical(items[i-1].EndOffset):
			return fmt.Errorf("logicOffset does not rise at item %d", i)
		}
	}
	return nil
}

// Detail returns the mapping as it is stored and sent, or nil for a nil Mapping.
func (m *Mapping) Detail() *protocol.TopicQueueMappingDetail {
	if m == nil {
		return nil
	}
	return &m.TopicQueueMappingDetail
}

func (m *Mapping) equal(o *Mapping) bool { return m == o || reflect.DeepEqual(m, o) }

// Info returns the mapping as name servers get it.
func (m *Mapping) Info() protocol.TopicQueueMappingInfo {
	ids := make(map[int32]int32, len(m.led))
	for physical, logical := range m.logicalID {
		ids[logical] = physical
	}
	return protocol.TopicQueueMappingInfo{
		BrokerName: m.BrokerName, CurrIDMap: ids, Epoch: m.Epoch, Scope: m.Scope, Topic: m.Topic, TotalQueues: m.TotalQueues,
	}
}

// Items returns the items of a logical queue, oldest first. It fails with code 501 unless this broker leads the queue.
func (m *Mapping) Items(id int32) ([]protocol.LogicQueueMappingItem, error) {
	items := m.HostedQueues[id]
	if len(items) == 0 || items[len(items)-1].BrokerName != m.BrokerName {
		return nil, protocol.Errorf(protocol.NotLeaderForQueue, "broker %s does not lead queue %d of static topic %s", m.BrokerName, id, m.Topic)
	}
	return items, nil
}

// WriteQueue returns the physical queue for new messages of a logical one. A negative id selects any that this broker leads.
func (m *Mapping) WriteQueue(id int32) (int32, error) {
	if id < 0 {
		if len(m.led) == 0 {
			return 0, protocol.Errorf(protocol.NotLeaderForQueue, "broker %s leads no queue of static topic %s", m.BrokerName, m.Topic)
		}
		id = m.led[rand.IntN(len(m.led))]
	}
	items, err := m.Items(id)
	if err != nil {
		return 0, err
	}
	return items[len(items)-1].QueueID, nil
}

// Logical returns the logical queue and offset of a position in a result of WriteQueue. Both are -1 for other
// physical queues, and the offset is -1 until a move has decided it.
func (m *Mapping) Logical(queue int32, offset int64) (int32, int64) {
	id, ok := m.logicalID[queue]
	if !ok {
		return -1, -1
	}
	items := m.HostedQueues[id]
	return id, items[len(items)-1].Logical(offset)
}

// Unmapped returns the topic as an ordinary one, for a request that names a physical queue.
func (t *Topic) Unmapped() *Topic {
	physical := *t
	physical.Mapping = nil
	return &physical
}

// HasQueue reports whether clients can address a queue on this broker. For a static topic, id is logical.
func (t *Topic) HasQueue(id int32) bool {
	if t.Mapping != nil {
		_, led := slices.BinarySearch(t.Mapping.led, id)
		return led
	}
	return id >= 0 && id < max(t.ReadQueueNums, t.WriteQueueNums)
}

// UpdateStatic is Update for one topic and its mapping (request 513). The queue counts are physical, and may be 0.
// Logical queues that d omits keep their items. Unless force is set, d must be a successor of the current mapping.
func (t *Table) UpdateStatic(c protocol.TopicConfig, d protocol.TopicQueueMappingDetail, force bool) error {
	shape := c
	if c.ReadQueueNums == 0 && c.WriteQueueNums == 0 {
		shape.ReadQueueNums, shape.WriteQueueNums = 1, 1
	}
	if err := t.checkUpdate(&shape); err != nil {
		return err
	}
	if d.Topic != c.TopicName || d.BrokerName != t.o.Broker {
		return protocol.Errorf(protocol.InvalidParameter, "the mapping is for topic %q on broker %q, not for %s on %s", d.Topic, d.BrokerName, c.TopicName, t.o.Broker)
	}
	return t.rows.Change(func(now *View) (changes, error) {
		old := now.Get(c.TopicName)
		var current *Mapping
		if old != nil {
			current = old.Mapping
		} else if err := t.room(now.Len() + 1); err != nil {
			return nil, err
		}
		next, err := current.successor(d, force)
		if err != nil { // Apache's code
			return nil, protocol.Errorf(protocol.SystemError, "cannot accept the mapping of static topic %s: %v", c.TopicName, err)
		}
		topic, err := t.merge(old, c)
		switch {
		case err != nil:
			return nil, err
		case topic == nil && next.equal(current):
			return nil, nil
		case topic == nil:
			topic = old.Unmapped()
		}
		topic.Mapping = next
		return changes{topic.Name: topic}, nil
	})
}

// successor returns the mapping that d makes of m, which may be nil.
func (m *Mapping) successor(d protocol.TopicQueueMappingDetail, force bool) (*Mapping, error) {
	next, err := newMapping(d)
	if err != nil || m == nil {
		return next, err
	}
	if !force {
		if err := m.checkSuccessor(&d); err != nil {
			return nil, err
		}
	}
	hosted := maps.Clone(m.HostedQueues)
	maps.Copy(hosted, d.HostedQueues)
	d.HostedQueues = hosted
	return newMapping(d)
}

func (m *Mapping) checkSuccessor(d *protocol.TopicQueueMappingDetail) error {
	switch {
	case d.Epoch < m.Epoch:
		return fmt.Errorf("its epoch %d is lower than %d", d.Epoch, m.Epoch)
	case d.Scope != m.Scope:
		return fmt.Errorf("its scope %s is not %s", d.Scope, m.Scope)
	case d.Epoch > m.Epoch:
		return nil
	}
	for id, old := range m.HostedQueues {
		items := d.HostedQueues[id]
		if len(items) == 0 {
			return fmt.Errorf("it omits logical queue %d within epoch %d", id, m.Epoch)
		}
		a, b := old[len(old)-1], items[len(items)-1]
		if a.Gen != b.Gen || a.BrokerName != b.BrokerName || a.QueueID != b.QueueID || a.StartOffset != b.StartOffset {
			return fmt.Errorf("it changes the leader of logical queue %d within epoch %d", id, m.Epoch)
		}
	}
	return nil
}
