package offsetfile

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
)

const (
	formatVersion = 1
	// maxFileBytes bounds what Open reads. It is enough for about 100,000 queues.
	maxFileBytes = 16 << 20
)

var errDamaged = errors.New("it is damaged or not an offset file; repair it, or remove it to discard the offsets")

type document struct {
	Version int     `json:"version"`
	Group   string  `json:"group"`
	Offsets []entry `json:"offsets"`
}

// An entry has pointers so that a missing number is not taken for 0.
type entry struct {
	Topic  string `json:"topic"`
	Broker string `json:"broker"`
	Queue  *int32 `json:"queue"`
	Offset *int64 `json:"offset"`
	Epoch  string `json:"epoch,omitempty"` // older releases ignore and drop it
}

func encode(group string, all offsets) ([]byte, error) {
	entries := make([]entry, 0, len(all))
	for q, p := range all {
		e := entry{Topic: q.Topic, Broker: q.BrokerName, Queue: &q.QueueID, Offset: &p.Offset}
		if p.Epoch != (queueepoch.Epoch{}) {
			e.Epoch = p.Epoch.String()
		}
		entries = append(entries, e)
	}
	slices.SortFunc(entries, func(a, b entry) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Broker, b.Broker), cmp.Compare(*a.Queue, *b.Queue))
	})
	data, err := json.MarshalIndent(document{formatVersion, group, entries}, "", "\t")
	if err != nil {
		return nil, err
	}
	if len(data) >= maxFileBytes {
		return nil, fmt.Errorf("the offsets of %d queues exceed the limit of %d bytes", len(all), maxFileBytes)
	}
	return append(data, '\n'), nil
}

func decode(data []byte, group string) (offsets, error) {
	if len(data) > maxFileBytes {
		return nil, fmt.Errorf("%w: larger than %d bytes", errDamaged, maxFileBytes)
	}
	var doc document
	err := json.Unmarshal(data, &doc)
	switch {
	case doc.Version > formatVersion: // before err: the fields of a later version may have other types
		return nil, fmt.Errorf("it has format version %d, and this client reads version %d", doc.Version, formatVersion)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	case doc.Version != formatVersion || doc.Group == "" || doc.Offsets == nil:
		return nil, fmt.Errorf("%w: version, group or offsets is missing", errDamaged)
	case doc.Group != group:
		return nil, fmt.Errorf("it belongs to group %q, not %q", doc.Group, group)
	}
	all := make(offsets, len(doc.Offsets))
	for i, e := range doc.Offsets {
		if err := all.add(e); err != nil {
			return nil, fmt.Errorf("%w: entry %d: %w", errDamaged, i+1, err)
		}
	}
	return all, nil
}

func (all offsets) add(e entry) (err error) {
	if e.Queue == nil || e.Offset == nil {
		return errors.New("queue or offset is missing")
	}
	q := protocol.MessageQueue{Topic: e.Topic, BrokerName: e.Broker, QueueID: *e.Queue}
	if _, ok := all[q]; ok {
		return fmt.Errorf("queue %+v appears twice", q)
	}
	p := Position{Offset: *e.Offset}
	if e.Epoch != "" {
		if p.Epoch, err = queueepoch.Parse([]byte(e.Epoch)); err != nil {
			return err
		}
	}
	all[q] = p
	return checkEntry(q, *e.Offset)
}

// checkEntry rejects entries that are meaningless or that JSON would alter.
func checkEntry(q protocol.MessageQueue, offset int64) error {
	if q.Topic == "" || q.BrokerName == "" || q.QueueID < 0 || !utf8.ValidString(q.Topic) || !utf8.ValidString(q.BrokerName) {
		return fmt.Errorf("invalid queue %+v", q)
	}
	if offset < 0 {
		return fmt.Errorf("negative offset %d for queue %+v", offset, q)
	}
	return nil
}
