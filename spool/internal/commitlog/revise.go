package commitlog

import (
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
)

// A Reviser may replace the properties of message i of a batch, and reports whether it has. They may grow by room bytes.
// It must keep the message's keys and tag, and must not change a message of light queues.
type Reviser func(i int, m *message.Message, room int) bool

// Revise calls revise for the messages [from, to), which must be whole groups that are not stored yet.
// Each gets growth bytes of room, unless its properties or its group would become too long.
func (b *Batch) Revise(from, to, growth int, revise Reviser) {
	// The records move back by all that they may grow, and are then written to the front again.
	base, shift, size := b.entries[from].start, (to-from)*growth, len(b.buf)
	moved := slices.Grow(b.buf, shift+len(padding))[:size+shift]
	copy(moved[base+shift:], moved[base:size])
	b.buf = moved[:base]

	var m message.Message
	var revised []byte
	light, groupRoom, nextGroup := b.light, 0, from
	for i := from; i < len(b.entries); i++ {
		e := &b.entries[i]
		if i == nextGroup {
			nextGroup = b.groupEnd(i)
			groupRoom = int(b.segmentBytes()-markerLen) - (b.entries[nextGroup-1].end - e.start)
		}
		record := moved[e.start+shift : e.end+shift]
		if i < to && message.Decode(record, &m) == nil &&
			revise(i, &m, min(growth, groupRoom, message.MaxPropertiesLen-message.CRCSuffixLen-len(m.Properties))) {
			revised, _ = message.AppendRecord(revised[:0], &m, !e.target.log.o.PlainRecords) // it was encoded before, and has room
			groupRoom -= len(revised) - len(record)
			record = revised
		}
		for ; len(light) > 0 && light[0].entry <= i; light = light[1:] {
			if light[0].entry == i {
				light[0].digits += len(b.buf) - e.start
			}
		}
		e.start = len(b.buf)
		b.buf = append(b.buf, record...)
		e.end = len(b.buf)
	}
}
