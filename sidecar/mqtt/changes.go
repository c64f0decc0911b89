package mqtt

import (
	"maps"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/internal/storage/state"
)

// maxChanges bounds a changeTable. When it is full, its older half is dropped.
const maxChanges = 1 << 15

// A changeTable has, for each MQTT topic, the log offset of the last message with which the site itself has set or
// cleared the retained value. That tells whether the change is still on its way to an upstream.
type changeTable struct {
	offsets map[string]*int64 // by changeKey
	unsaved map[string]*int64 // nil: removed
}

func changeKey(name string) string { return strconv.FormatUint(xxhash.Sum64String(name), 36) }

func newChangeTable(saved map[string]*int64) changeTable {
	t := changeTable{map[string]*int64{}, map[string]*int64{}}
	maps.Copy(t.offsets, saved)
	maps.DeleteFunc(t.offsets, func(_ string, offset *int64) bool { return offset == nil })
	return t
}

// last returns the offset of a topic's last change, or -1.
func (t *changeTable) last(name string) int64 {
	if offset := t.offsets[changeKey(name)]; offset != nil {
		return *offset
	}
	return -1
}

func (t *changeTable) add(name string, logOffset int64) {
	key := changeKey(name)
	t.offsets[key], t.unsaved[key] = &logOffset, &logOffset
	if len(t.offsets) > maxChanges {
		state.EvictOldest(t.offsets, t.unsaved, 2, func(offset *int64) int64 { return *offset })
	}
}

// noteChange records a retained message of the site that has been stored.
func (r *retained) noteChange(name string, logOffset int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.changes.add(name, logOffset)
	r.saver.Changed()
}

// RetainedSince reports whether the site itself has set or cleared the retained value of an MQTT topic, with a message
// at or after a log offset.
func (d *Door) RetainedSince(name string, logOffset int64) bool {
	r := d.retained
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changes.last(name) >= logOffset
}
