package protocol

import (
	"bytes"
	"encoding/binary"
	"slices"
)

const (
	// maxModelHeader bounds the bytes of a header that a Decoder keeps.
	maxModelHeader = 2 << 10
	// maxVarying bounds the values in which headers may differ from the model. Each one costs a second pass once.
	maxVarying = 12
)

// A Decoder decodes a series of frames faster than Command.Decode, with the same results. The JSON
// headers of a client's requests mostly differ only in a few values. So a Decoder keeps one header as
// a model, compares the next ones with it, and parses only the values that have differed.
//
// The zero value is ready. One goroutine uses it at a time.
type Decoder struct {
	header  []byte // of the model; empty if there is none
	model   Command
	layout  layout
	varying []valueSpan // those of layout in which a header has differed, in their order
}

// A layout lists the values of a header that may change without changing its structure, in their order.
// Its methods do nothing on a nil layout.
type layout struct{ values []valueSpan }

// A valueSpan is the position of a value in a header, without its quotes.
type valueSpan struct {
	from, to int
	field    int // index in Command.Fields, or opaqueValue
}

const opaqueValue = -1

func (l *layout) add(from, to, field int) {
	if l != nil {
		l.values = append(l.values, valueSpan{from, to, field})
	}
}

// dropOpaque and dropFields are called when a key occurs, because it overrides an earlier one.
func (l *layout) dropOpaque() { l.drop(func(v valueSpan) bool { return v.field == opaqueValue }) }

func (l *layout) dropFields() { l.drop(func(v valueSpan) bool { return v.field != opaqueValue }) }

func (l *layout) drop(overridden func(valueSpan) bool) {
	if l != nil {
		l.values = slices.DeleteFunc(l.values, overridden)
	}
}

// Decode is c.Decode(frame). The texts of c.Fields may also alias the memory of d until its next
// Decode, and must not be modified.
func (d *Decoder) Decode(c *Command, frame []byte) error {
	if len(frame) < 4 {
		return c.Decode(frame)
	}
	size := binary.BigEndian.Uint32(frame) // with the coding in its top byte, which is 0 for JSON
	if size > maxModelHeader || int(size) > len(frame)-4 {
		return c.Decode(frame)
	}
	header := frame[4 : 4+size : 4+size]
	if !d.decodeSimilar(c, header) {
		if !d.setModel(header) {
			return c.Decode(frame)
		}
		d.copyModel(c)
	}
	if body := frame[4+size:]; len(body) > 0 {
		c.Body = body
	}
	return nil
}

func (d *Decoder) setModel(header []byte) bool {
	d.header, d.layout.values, d.varying = append(d.header[:0], header...), d.layout.values[:0], d.varying[:0]
	d.model.reset(len(header))
	if !d.model.decodeCompactJSON(d.header, &d.layout) {
		d.header = d.header[:0]
	}
	return len(d.header) > 0
}

func (d *Decoder) copyModel(c *Command) {
	m := &d.model
	c.reset(len(d.header))
	c.Code, c.Language, c.Version, c.Opaque, c.Flag, c.Remark = m.Code, m.Language, m.Version, m.Opaque, m.Flag, m.Remark
	c.Fields = append(c.Fields, m.Fields...)
}

// decodeSimilar decodes a header that differs from the model only in the values of its layout.
// It returns false for any other, and leaves c in an undefined state.
func (d *Decoder) decodeSimilar(c *Command, h []byte) bool {
	for len(d.header) > 0 {
		differsAt, same := d.decodeVarying(c, h)
		if same || !d.addVarying(differsAt) {
			return same
		}
	}
	return false
}

// decodeVarying decodes a header that differs from the model only in the varying values. For any other,
// it returns the position in the model of the first other difference.
func (d *Decoder) decodeVarying(c *Command, h []byte) (differsAt int, same bool) {
	d.copyModel(c)
	i, j := 0, 0 // positions in h and in the model
	for _, v := range d.varying {
		if !bytes.HasPrefix(h[i:], d.header[j:v.from]) {
			return j + commonPrefix(h[i:], d.header[j:]), false
		}
		if i += v.from - j; v.field == opaqueValue {
			c.Opaque, i = compactNumber(h, i)
			j = v.to
		} else {
			c.Fields[v.field].Value, i = c.compactValue(h, i)
			j = v.to + len(`"`)
		}
	}
	if !bytes.Equal(h[i:], d.header[j:]) {
		return j + commonPrefix(h[i:], d.header[j:]), false
	}
	return 0, true
}

// addVarying adds the value at a position of the model. It returns false if there is none to add.
func (d *Decoder) addVarying(at int) bool {
	n := slices.IndexFunc(d.layout.values, func(v valueSpan) bool { return v.from <= at && at <= v.to })
	if n < 0 || len(d.varying) == maxVarying {
		return false
	}
	value := d.layout.values[n]
	place, found := slices.BinarySearchFunc(d.varying, value, func(a, b valueSpan) int { return a.from - b.from })
	if !found {
		d.varying = slices.Insert(d.varying, place, value)
	}
	return !found
}

// commonPrefix returns the number of leading bytes that a and b share.
func commonPrefix(a, b []byte) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}
