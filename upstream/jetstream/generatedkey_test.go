package jetstream

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

func TestAKeyOfApachesGoClientCountsAsGenerated(t *testing.T) {
	key := []byte("C00002021DC3000000008016a2580001")
	sent := time.Date(2026, time.December, 25, 20, 56, 6, 0, time.UTC)
	for born, want := range map[time.Time]bool{sent: true, sent.Add(5 * time.Minute): false} {
		if got := isGeneratedKey(key, &message.Message{BornTimestamp: born.UnixMilli()}); got != want {
			t.Errorf("born at %s: %t, want %t", born, got, want)
		}
	}
}
