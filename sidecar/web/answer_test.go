package web

import (
	"encoding/json"
	"testing"

	"github.com/sluicemq/sluice/protocol"
)

func FuzzReceiptIsWhatTheEncoderWrites(f *testing.F) {
	f.Add("7F00000100002A9F", int32(3), int64(1)<<40, uint8(protocol.LevelFlushed), "")
	f.Add("", int32(0), int64(-1), uint8(0), "broker-a")
	for _, c := range []string{`"`, `\`, "<", ">", "&", "\n", "\x7f", "\xff", "ü", "\u2028"} {
		f.Add("a"+c, int32(0), int64(0), uint8(protocol.LevelUpstream), c)
	}
	f.Fuzz(func(t *testing.T, id string, queue int32, offset int64, level uint8, broker string) {
		r := Receipt{ID: id, Queue: queue, Offset: offset, Level: protocol.Level(level), Broker: broker}
		want, err := json.Marshal(r)
		if got := r.appendLine(nil); err != nil || string(got) != string(want)+"\n" {
			t.Errorf("got %s, want %s (%v)", got, want, err)
		}
	})
}
