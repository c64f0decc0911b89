package bodyfield

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"math/bits"
	"strconv"
	"sync"

	"github.com/sluicemq/sluice/protocol/message"
)

const (
	// MaxPaths is the most paths that one Read takes.
	MaxPaths = 64
	// maxUnpacked bounds a compressed body that is unpacked, in bytes.
	maxUnpacked = 4 << 20
)

// A Body is the body of a message as it is stored.
type Body struct {
	Bytes []byte
	Flag  message.SysFlag // says how Bytes are compressed
}

// Of returns the body of a message.
func Of(m *message.Message) Body { return Body{m.Body, m.SysFlag} }

// OfRecord returns the body of a record.
func OfRecord(v *message.View) Body { return Body{v.Body(), v.SysFlag()} }

// Field is Read for one path.
func (b Body) Field(path Path) Value {
	var values [1]Value
	b.Read([]Path{path}, values[:])
	return values[0]
}

// Read sets values[i] to the field at paths[i], in one pass. The values may alias the body. All are nil unless the whole
// body is one JSON value. Of two members with one name, the last counts.
func (b Body) Read(paths []Path, values []Value) {
	clear(values)
	if len(paths) == 0 {
		return
	}
	text, err := message.Decompress(b.Flag, b.Bytes, maxUnpacked)
	if err != nil {
		return
	}
	text = bytes.TrimPrefix(text, []byte("\uFEFF"))

	d := decoders.Get().(*decoder)
	defer d.release()
	d.open(text)
	s := search{paths: paths, values: values}
	if s.descend(d, 1<<len(paths)-1, 0) != nil || !d.atEnd() {
		clear(values)
	}
}

// A decoder reads one body in place.
type decoder struct {
	jsontext.Decoder
	input bytes.Buffer
	text  []byte
}

var decoders = sync.Pool{New: func() any { return new(decoder) }}

// lenient keeps a flaw in one member from hiding the others.
var lenient = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

func (d *decoder) open(text []byte) {
	d.text = text
	d.input = *bytes.NewBuffer(text)
	d.Reset(&d.input, lenient...)
}

func (d *decoder) release() {
	d.open(nil)
	decoders.Put(d)
}

func (d *decoder) atEnd() bool {
	_, err := d.ReadToken()
	return errors.Is(err, io.EOF)
}

// A search looks for paths. Its sets of paths are bit masks of their indexes.
type search struct {
	paths  []Path
	values []Value
}

// descend reads the next value, into which the first depth bytes of some paths lead.
func (s *search) descend(d *decoder, paths uint64, depth int) error {
	kind := d.PeekKind()
	if paths == 0 || kind != '{' && kind != '[' {
		_, err := d.ReadValue()
		return err
	}
	_, err := d.ReadToken()
	var digits [20]byte
	for index := int64(0); err == nil && d.PeekKind() != '}' && d.PeekKind() != ']'; index++ {
		if kind == '[' {
			err = s.member(d, strconv.AppendInt(digits[:0], index, 10), paths, depth)
			continue
		}
		var quoted jsontext.Value
		if quoted, err = d.ReadValue(); err == nil {
			err = s.member(d, Value(quoted).Text(), paths, depth)
		}
	}
	if err == nil {
		_, err = d.ReadToken()
	}
	return err
}

// member reads the value of a member or an element, and keeps it for the paths that end there.
func (s *search) member(d *decoder, name []byte, paths uint64, depth int) error {
	var ending, deeper uint64
	for ; paths != 0; paths &= paths - 1 {
		i := bits.TrailingZeros64(paths)
		switch rest := s.paths[i][depth:]; {
		case len(rest) < len(name) || string(rest[:len(name)]) != string(name):
		case len(rest) == len(name):
			ending |= 1 << i
		case rest[len(name)] == '.':
			deeper |= 1 << i
		}
	}
	start := d.InputOffset()
	if err := s.descend(d, deeper, depth+len(name)+1); err != nil {
		return err
	}
	for ; ending != 0; ending &= ending - 1 {
		s.values[bits.TrailingZeros64(ending)] = bytes.TrimLeft(d.text[start:d.InputOffset()], ",: \t\r\n")
	}
	return nil
}
