package protocol

import (
	"maps"
	"slices"
	"strings"
)

const (
	// FieldLogical, with the value "false", makes a request about a static topic name a physical queue and
	// physical offsets. With "true" it asks GET_TOPIC_CONFIG for the topic's mapping.
	FieldLogical = "lo"
	// GlobalScope is the scope of the static topics that Apache's tools create.
	GlobalScope = "__global__"
)

// A LogicQueueMappingItem is one range of a logical queue, stored in one physical queue.
type LogicQueueMappingItem struct {
	BrokerName  string `json:"bname"`
	EndOffset   int64  `json:"endOffset"`   // physical and exclusive; -1: the end of the physical queue
	Gen         int32  `json:"gen"`         // rises with each move
	LogicOffset int64  `json:"logicOffset"` // the logical offset of StartOffset; -1 until a move has decided it
	QueueID     int32  `json:"queueId"`
	StartOffset int64  `json:"startOffset"` // physical
	TimeOfEnd   int64  `json:"timeOfEnd"`
	TimeOfStart int64  `json:"timeOfStart"`
}

func (i *LogicQueueMappingItem) defaults() {
	*i = LogicQueueMappingItem{EndOffset: -1, TimeOfEnd: -1, TimeOfStart: -1}
}

// Logical returns the logical offset of a physical one, or -1 while LogicOffset is undecided.
func (i *LogicQueueMappingItem) Logical(physical int64) int64 {
	if i.LogicOffset < 0 {
		return -1
	}
	return i.LogicOffset + max(physical, i.StartOffset) - i.StartOffset
}

// Physical returns the physical offset of a logical one, and at least StartOffset.
func (i *LogicQueueMappingItem) Physical(logical int64) int64 {
	const noOverflow = 1 << 62
	return i.StartOffset + min(max(logical, i.LogicOffset), noOverflow) - i.LogicOffset
}

// TopicQueueMappingDetail is one broker's mapping of a static topic: the body of UPDATE_AND_CREATE_STATIC_TOPIC.
type TopicQueueMappingDetail struct {
	BrokerName string `json:"bname"`
	Dirty      bool   `json:"dirty"`
	Epoch      int64  `json:"epoch"`
	// HostedQueues has the items of each logical queue, oldest first. The broker of the last one leads the queue.
	HostedQueues map[int32][]LogicQueueMappingItem `json:"hostedQueues"`
	Scope        string                            `json:"scope"`
	Topic        string                            `json:"topic"`
	TotalQueues  int32                             `json:"totalQueues"`
}

func (d *TopicQueueMappingDetail) defaults() { *d = TopicQueueMappingDetail{Scope: GlobalScope} }

// TopicConfigAndQueueMapping is a topic's settings with its mapping, which is nil unless the topic is static.
type TopicConfigAndQueueMapping struct {
	TopicConfig
	MappingDetail *TopicQueueMappingDetail `json:"mappingDetail,omitempty"`
}

// LogicalQueues returns the queues of a static topic that a broker leads, sorted by id. Each has its leader's
// name: of several brokers that claim a queue during a move, that with the highest epoch.
func (r *TopicRouteData) LogicalQueues(topic string) []MessageQueue {
	leaders := map[int32]string{}
	for _, name := range slices.Sorted(maps.Keys(r.TopicQueueMappingByBroker)) {
		mapping := r.TopicQueueMappingByBroker[name]
		for id := range mapping.CurrIDMap {
			if other, ok := leaders[id]; !ok || r.TopicQueueMappingByBroker[other].Epoch < mapping.Epoch {
				leaders[id] = name
			}
		}
	}
	queues := make([]MessageQueue, 0, len(leaders))
	for _, id := range slices.Sorted(maps.Keys(leaders)) {
		queues = append(queues, MessageQueue{Topic: topic, BrokerName: leaders[id], QueueID: id})
	}
	return queues
}

// LogicalBrokerName returns the broker name that Apache's clients give the logical queues of a scope.
func LogicalBrokerName(scope string) string {
	if scope == GlobalScope {
		scope = strings.TrimPrefix(scope, "__")
	}
	return "__syslo__" + scope
}
