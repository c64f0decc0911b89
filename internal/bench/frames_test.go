package bench

import (
	"bytes"
	"encoding/binary"
	"math"
	"testing"

	"github.com/sluicemq/sluice/protocol"
)

// skim must survive any input, and agree with the full decoder on every frame that an encoder produces.
func FuzzSkim(f *testing.F) {
	for _, coding := range []protocol.Coding{protocol.JSON, protocol.Binary} {
		for _, opaque := range []int32{0, 7, -1, math.MaxInt32} {
			w := protocol.BeginFrame(nil, coding, 0, protocol.FlagResponse, opaque, `"opaque":3,`)
			w.Int("code", 5)
			f.Add(w.End(append(w.BeginBody(), "body"...)))
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = newFrameReader(bytes.NewReader(data)).skim()
		want, err := newFrameReader(bytes.NewReader(data)).read()
		if err != nil || len(data) > bufferBytes/8 { // escapes could make a longer header exceed the buffer
			return
		}
		frames := newFrameReader(bytes.NewReader(want.AppendTo(nil)))
		got, err := frames.skim()
		if err != nil || got.code != want.Code || got.flag != want.Flag || got.opaque != want.Opaque || frames.in.Buffered() != 0 {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
	})
}

func TestSkimReadsOtherJSONLayouts(t *testing.T) {
	for _, header := range []string{
		`{"code":0,"extFields":{"opaque":"9"},"flag":1,"opaque":7}`,
		`{ "opaque": 7, "flag" : 1, "code":0 }`,
		`{"subcode":3,"code":0,"flag":1,"opaque":7}`,
	} {
		frame := binary.BigEndian.AppendUint32(nil, uint32(4+len(header)))
		frame = append(binary.BigEndian.AppendUint32(frame, uint32(len(header))), header...)
		if got, err := newFrameReader(bytes.NewReader(frame)).skim(); err != nil || got != (envelope{flag: 1, opaque: 7}) {
			t.Errorf("%s: %+v, %v", header, got, err)
		}
	}
}
