package edge

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"unique"

	"github.com/sluicemq/sluice/internal/forward"
)

// A table holds the rows of edge.json. It is a second copy of each ledger's notes, needed because a
// saved note differs from the current one, so it stores them compactly. It has no lock.
type table struct {
	notes  map[string][]packedNote    // by topic
	ranges map[string][]forward.Range // by upstream
}

// A packedNote is a note with the fields that differ between queues split from those that repeat.
type packedNote struct {
	shared unique.Handle[sharedFields]
	own    string // as varints the queue, the target queue, offsetFields and the length of Offsets; then Offsets and the cursor's name
}

// sharedFields are the upstream's name and a note without its topic and the fields in packedNote.own.
type sharedFields struct {
	upstream  string
	note      forward.Note
	sameTopic bool // the target topic is the source topic, and is left out of note
}

func offsetFields(n *forward.Note) [10]*int64 {
	return [...]*int64{&n.First, &n.Sent, &n.Acked, &n.Fingerprint, &n.LostFrom, &n.LostTo, &n.Landed, &n.Site.First, &n.AckedAt, &n.AckedBelow}
}

func pack(name string, n forward.Note) packedNote {
	own := binary.AppendVarint(make([]byte, 0, 128), int64(n.Source.Queue))
	own = binary.AppendVarint(own, int64(n.Target.QueueID))
	for _, field := range offsetFields(&n) {
		own, *field = binary.AppendVarint(own, *field), 0
	}
	own = append(binary.AppendVarint(own, int64(len(n.Offsets))), n.Offsets...)
	own = append(own, n.Site.Cursor...)
	sameTopic := n.Target.Topic == n.Source.Topic
	if sameTopic {
		n.Target.Topic = ""
	}
	n.Source.Topic, n.Source.Queue, n.Target.QueueID, n.Site.Cursor, n.Offsets = "", 0, 0, "", ""
	return packedNote{unique.Make(sharedFields{name, n, sameTopic}), string(own)}
}

// unpack returns the upstream's name and the note.
func (p *packedNote) unpack(topic string) (string, forward.Note) {
	shared := p.shared.Value()
	n := shared.note
	queue, rest := cutVarint(p.own)
	targetQueue, rest := cutVarint(rest)
	for _, field := range offsetFields(&n) {
		*field, rest = cutVarint(rest)
	}
	size, rest := cutVarint(rest)
	n.Offsets, rest = rest[:size], rest[size:]
	n.Source.Topic, n.Source.Queue, n.Target.QueueID, n.Site.Cursor = topic, int(queue), int32(targetQueue), rest
	if shared.sameTopic {
		n.Target.Topic = topic
	}
	return shared.upstream, n
}

func cutVarint(s string) (value int64, rest string) {
	value, size := binary.Varint([]byte(s[:min(len(s), binary.MaxVarintLen64)]))
	return value, s[size:]
}

// sameSource reports whether two notes of one topic have the same upstream and source.
func (p *packedNote) sameSource(other *packedNote) bool {
	queue, _ := cutVarint(p.own)
	if otherQueue, _ := cutVarint(other.own); queue != otherQueue {
		return false
	}
	a, b := p.shared.Value(), other.shared.Value()
	return a.upstream == b.upstream && a.note.Source == b.note.Source
}

// setNote adds or replaces a note.
func (t *table) setNote(name string, n forward.Note) {
	t.setPacked(n.Source.Topic, pack(name, n))
}

func (t *table) setPacked(topic string, p packedNote) {
	list := t.notes[topic]
	for i := range list {
		if list[i].sameSource(&p) {
			list[i] = p
			return
		}
	}
	if t.notes == nil {
		t.notes = map[string][]packedNote{}
	}
	t.notes[topic] = append(list, p)
}

func (t *table) setRanges(name string, ranges []forward.Range) {
	if t.ranges == nil {
		t.ranges = map[string][]forward.Range{}
	}
	t.ranges[name] = ranges
}

// merge sets all rows of other.
func (t *table) merge(other *table) {
	for topic, list := range other.notes {
		for _, p := range list {
			t.setPacked(topic, p)
		}
	}
	for name, ranges := range other.ranges {
		t.setRanges(name, ranges)
	}
}

func (t *table) empty() bool { return len(t.notes) == 0 && len(t.ranges) == 0 }

// allNotes yields each note with its upstream's name, in the same order every time. The caller may
// replace notes meanwhile.
func (t *table) allNotes() iter.Seq2[string, forward.Note] {
	return func(yield func(string, forward.Note) bool) {
		for _, topic := range slices.Sorted(maps.Keys(t.notes)) {
			list := t.notes[topic]
			for i := range list {
				if !yield(list[i].unpack(topic)) {
					return
				}
			}
		}
	}
}

// notesOf returns the notes of one upstream.
func (t *table) notesOf(name string) []forward.Note {
	count := 0
	for of := range t.allNotes() {
		if of == name {
			count++
		}
	}
	notes := make([]forward.Note, 0, count)
	for of, n := range t.allNotes() {
		if of == name {
			notes = append(notes, n)
		}
	}
	return notes
}
