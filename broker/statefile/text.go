package statefile

import (
	"bytes"
	"hash/crc32"
	"io"

	"github.com/sluicemq/sluice/protocol"
)

// A Streamer is a state that writes its own JSON text in pieces, so that a File never holds all of it
// in memory. The text must have no line ends, and must be the same on each call during a save.
type Streamer interface {
	StreamJSON(w io.Writer) error
}

// A text is an encoded state.
type text struct {
	write func(io.Writer) error
	size  int
	sum   uint32 // segment.Checksum
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Write adds to the size and the checksum.
func (t *text) Write(p []byte) (int, error) {
	t.size, t.sum = t.size+len(p), crc32.Update(t.sum, castagnoli, p)
	return len(p), nil
}

func encode(state any) (*text, error) {
	t := new(text)
	if s, ok := state.(Streamer); ok {
		t.write = s.StreamJSON
	} else {
		data, err := protocol.Marshal(state)
		if err != nil {
			return nil, err
		}
		t.write = func(w io.Writer) error {
			_, err := w.Write(data)
			return err
		}
	}
	return t, t.write(t)
}

// marshal returns the text of a change.
func marshal(change any) ([]byte, error) {
	s, ok := change.(Streamer)
	if !ok {
		return protocol.Marshal(change)
	}
	var buf bytes.Buffer
	err := s.StreamJSON(&buf)
	return buf.Bytes(), err
}
