package forward

import (
	"testing"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

func FuzzReplayStamp(f *testing.F) {
	f.Add([]byte("TAGS\x01a\x02"), "shop-1", int64(7))
	f.Add([]byte("SLUICE_REPLAY\x01shop-2/x\x02"), "shop-1", int64(0))
	f.Fuzz(func(t *testing.T, properties []byte, host string, number int64) {
		_, _, _ = ReplayStamp(properties)
		stamp := AppendReplayStamp(nil, properties, host, number)
		if _, stamped := message.Property(properties, cargo.PropertyReplay); stamped && stamp != nil {
			t.Fatalf("%q gets a second stamp", properties)
		}
		if gotHost, got, ok := ReplayStamp(stamp); stamp != nil && cargo.CheckEdge(host) == nil && (!ok || string(gotHost) != host || got != number) {
			t.Fatalf("%q is read as %q and %d", stamp, gotHost, got)
		}
	})
}

func TestFallbackKeyOfAReplayedMessageIsThatOfItsFirstSending(t *testing.T) {
	first := message.Message{QueueID: 2, QueueOffset: 7, BornTimestamp: 1}
	again := first
	again.QueueOffset, again.Properties = 1000, AppendReplayStamp(nil, nil, "shop-1", first.QueueOffset)
	if a, b := FallbackKey(&first), FallbackKey(&again); a != b {
		t.Errorf("the keys are %s and %s", a, b)
	}
}
