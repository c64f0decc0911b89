package forward

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"maps"
	"slices"
)

// Rows are rows of a Table on their way to or from a file, by topic. Ranges have the empty topic, and a later row
// replaces an earlier one. They are encoded and decoded one at a time, because the text takes some 20 MB with 40,000 queues.
type Rows map[string][]packedRow

type packedRow struct {
	upstream string
	note     packed // zero in a row of ranges
	ranges   []Range
}

// A row is a note, or the ranges of an upstream. Its JSON is a released format.
type row struct {
	Upstream string  `json:"upstream"`
	Note     *Note   `json:"note,omitempty"`
	Ranges   []Range `json:"ranges,omitempty"`
}

func (r *row) key() string {
	if r.Note == nil {
		return r.Upstream
	}
	return r.Upstream + "/" + r.Note.Source.Key()
}

// add appends a row unless it has never been staged. The caller holds Table.mu.
func (rows Rows) add(id rowID) {
	switch {
	case id.record == nil && id.section.ranges != nil:
		rows[""] = append(rows[""], packedRow{upstream: id.section.upstream, ranges: slices.Clone(id.section.ranges)})
	case id.record != nil && id.record.staged != packed{}:
		rows[id.topic] = append(rows[id.topic], packedRow{upstream: id.section.upstream, note: id.record.staged})
	}
}

// all yields the rows in the same order every time. Each is valid until the next.
func (rows Rows) all() iter.Seq[row] {
	return func(yield func(row) bool) {
		var n Note
		for _, topic := range slices.Sorted(maps.Keys(rows)) {
			for _, p := range rows[topic] {
				r := row{Upstream: p.upstream, Ranges: p.ranges}
				if p.note != (packed{}) {
					n, r.Note = p.note.unpack(topic).Note, &n
				}
				if !yield(r) {
					return
				}
			}
		}
	}
}

// UnmarshalJSON adds the members of a JSON object.
func (rows *Rows) UnmarshalJSON(text []byte) error {
	d := json.NewDecoder(bytes.NewReader(text))
	if first, _ := d.Token(); first != json.Delim('{') {
		return errors.New("the rows are not an object")
	}
	if *rows == nil {
		*rows = Rows{}
	}
	for d.More() {
		if _, err := d.Token(); err != nil { // the key, which the row repeats
			return err
		}
		var r row
		if err := d.Decode(&r); err != nil {
			return err
		}
		topic, p := "", packedRow{upstream: r.Upstream, ranges: r.Ranges}
		if r.Note != nil {
			topic, p.note = r.Note.Source.Topic, pack(stateValues{Note: *r.Note})
		}
		(*rows)[topic] = append((*rows)[topic], p)
	}
	return nil
}

// WriteJSON writes the rows as the members of a JSON object, between two texts and without line ends.
func (rows Rows) WriteJSON(w io.Writer, before, after string) error {
	text := bytes.NewBufferString(before)
	encoder, separator := json.NewEncoder(text), ""
	put := func(prefix string, value any) error {
		text.WriteString(prefix)
		if err := encoder.Encode(value); err != nil {
			return err
		}
		text.Truncate(text.Len() - len("\n"))
		_, err := text.WriteTo(w)
		return err
	}
	for r := range rows.all() {
		if err := errors.Join(put(separator, r.key()), put(":", r)); err != nil {
			return err
		}
		separator = ","
	}
	_, err := io.WriteString(w, text.String()+after)
	return err
}
