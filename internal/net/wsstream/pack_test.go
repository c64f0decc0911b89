package wsstream

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"testing"
)

func TestAPackedHistoryIsSmallAndStillServesItsStream(t *testing.T) {
	var link bytes.Buffer
	d, f := Deflater{Keep: Window}, Inflater{From: bufio.NewReader(&link), Admit: func() bool { return true }}
	for i := range 300 {
		sent := fmt.Appendf(nil, `{"code":105,"opaque":%d,"extFields":{"topic":"telemetry"},"language":"GO","version":475}`, i)
		switch i % 5 {
		case 0:
			link.Write(d.AppendPlain(nil, sent))
		case 1, 2:
			link.Write(d.Append(nil, sent))
		default:
			link.Write(d.AppendSimilar(nil, sent))
		}
		got := make([]byte, len(sent))
		_, err := io.ReadFull(&f, got)
		if err != nil || !bytes.Equal(got, sent) || f.Buffered() != 0 {
			t.Fatalf("frame %d: got %q and %v", i, got, err)
		}
		if i%3 != 0 {
			f.Pack()
		}
	}
	if f.model == nil {
		t.Error("the stream had no delta block")
	}
	if f.history != nil || len(f.packed) > Window/8 {
		t.Errorf("%d bytes of history and %d packed ones are left", cap(f.history), len(f.packed))
	}
}
