package deadletters

import (
	"errors"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// A lane that retries at the limits would otherwise postpone for ever the unpacking that makes room for it.
func TestRejectedBundleDoesNotPostponeUnpacking(t *testing.T) {
	inRig(t, Settings{MaxMessages: 1}, func(t *testing.T, r *rig) {
		r.setAside("a0")
		time.Sleep(unpackDelay - time.Second)
		m, _ := order("a1")
		if err := r.SetAside(t.Context(), "core", []message.Message{*m}); !errors.Is(err, ErrFull) {
			t.Fatalf("got %v, want ErrFull", err)
		}
		time.Sleep(time.Second)
		if later, err := r.unpack(t.Context(), "core"); later != nil || err != nil {
			t.Errorf("postponed: %t, error: %v", later != nil, err)
		}
	})
}
