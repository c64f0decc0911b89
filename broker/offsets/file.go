package offsets

import (
	"errors"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// offsetsFile is the text of consumerOffset.json and lmqConsumerOffset.json; keys are
// "topic@group". One without queues is as good as none. Readers of light queues are in a
// table of their own, which knows queue 0 alone.
type offsetsFile struct {
	DataVersion      protocol.DataVersion       `json:"dataVersion"`
	LightOffsetTable map[string]*int64          `json:"lmqOffsetTable,omitempty"`
	OffsetTable      map[string]map[int32]int64 `json:"offsetTable"`
	// PendingResets is ours: queues whose offset waits for the group. Apache's broker
	// forgets them when it stops.
	PendingResets map[string][]int32 `json:"pendingResets,omitempty"`
	// Fences are ours too: the number of the last reset or deletion, by scope.
	Fences map[string]int64 `json:"fences,omitempty"`
}

// set puts in what a group has read of a topic.
func (t *Table) set(f *offsetsFile, k key, queues map[int32]int64) {
	if !t.o.Light || !message.IsLightQueue(k.group) {
		f.OffsetTable[k.String()] = queues
		return
	}
	if f.LightOffsetTable == nil {
		f.LightOffsetTable = map[string]*int64{}
	}
	f.LightOffsetTable[k.String()] = nil
	if offset, ok := queues[0]; ok {
		f.LightOffsetTable[k.String()] = &offset
	}
}

// all are the offsets of both tables by queue.
func (f *offsetsFile) all() map[string]map[int32]int64 {
	for name, offset := range f.LightOffsetTable {
		if offset != nil {
			f.OffsetTable[name] = map[int32]int64{0: *offset}
		}
	}
	return f.OffsetTable
}

func (f *offsetsFile) check() error {
	if f.OffsetTable == nil {
		return errors.New("has no offsetTable")
	}
	return nil
}
