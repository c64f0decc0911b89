package wsstream

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func inflate(blocks []byte) ([]byte, error) {
	return io.ReadAll(&Inflater{From: bufio.NewReader(bytes.NewReader(blocks)), Admit: func() bool { return true }})
}

// Some of the streams have an encoder to themselves, and the others take theirs from each other.
func TestInterleavedStreamsKeepTheirContent(t *testing.T) {
	fixture.Slow(t)
	random := rand.New(rand.NewPCG(1, 2))
	var text []byte
	for len(text) < 3*Window {
		text = fmt.Appendf(text, `{"device": "pump-%d", "rpm": %d}`, random.IntN(40), random.Int())
	}
	for len(text) < 5*Window {
		text = binary.BigEndian.AppendUint64(text, random.Uint64())
	}
	var streams [len(encoders) + 2]struct {
		Deflater
		blocks, want []byte
	}
	for range 5000 {
		i := random.IntN(len(streams))
		s, p := &streams[i], text[random.IntN(4*Window):][:max(Window>>random.IntN(14)-random.IntN(3), 0)]
		s.Keep, s.want = Window>>(i%3), append(s.want, p...)
		if random.IntN(5) == 0 {
			s.blocks = s.AppendPlain(s.blocks, p)
		} else {
			s.blocks = s.Append(s.blocks, p)
		}
	}
	for i, s := range streams {
		if got, err := inflate(s.blocks); err != nil || !bytes.Equal(got, s.want) {
			t.Errorf("stream %d has changed: %v", i, err)
		}
	}
}

func TestBadBlocksAreRejected(t *testing.T) {
	d, text := Deflater{Keep: Window}, []byte("a reading that another stream has sent before")
	if _, err := inflate(d.Append(nil, text)); err != nil {
		t.Fatal(err)
	}
	for name, block := range map[string][]byte{
		"another stream's history": d.Append(nil, text),
		"one byte too many":        new(Deflater).Append(nil, make([]byte, Window+1)),
		"bomb":                     new(Deflater).Append(nil, make([]byte, 4<<20)),
		"huge length":              binary.AppendUvarint(nil, kinds<<40+deflateBlock),
		"no DEFLATE":               {kinds + deflateBlock, 0xff},
	} {
		if got, err := inflate(block); len(got) > 0 || !errors.Is(err, ErrBlock) {
			t.Errorf("%s: got %d bytes and %v", name, len(got), err)
		}
	}
}

func FuzzInflater(f *testing.F) {
	f.Add(new(Deflater).AppendPlain(new(Deflater).Append(nil, bytes.Repeat([]byte("reading"), 20)), []byte("plain")))
	f.Fuzz(func(t *testing.T, input []byte) {
		if got, _ := inflate(input); len(got) > len(input)/2*Window {
			t.Errorf("%d bytes have become %d", len(input), len(got))
		}
		d, p := Deflater{Keep: Window}, input[:min(len(input), Window)]
		if got, err := inflate(d.Append(d.Append(nil, p), p)); err != nil || !bytes.Equal(got, bytes.Repeat(p, 2)) {
			t.Errorf("got %q and %v", got, err)
		}
	})
}
