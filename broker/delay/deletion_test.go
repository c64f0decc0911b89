package delay

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// The deletion holds the timer's lock while it waits. With a sync.Mutex, virtual time would stop and this test would hang.
func TestASlowDeletionPostponesDeliveriesOfOtherTopics(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := start(t, t.TempDir())
		s.send(in(time.Second, "due meanwhile"))
		synctest.Wait()
		err := s.DeleteTopic(t.Context(), "other", func(d Dropped) error {
			t.Errorf("dropped %+v, want nothing", d)
			return nil
		}, func() error {
			time.Sleep(5 * time.Second)
			wantBodies(t, s.came())
			return s.spool.DeleteTopic("other")
		})
		if err != nil {
			t.Fatal(err)
		}
		wantBodies(t, s.await(1), "due meanwhile")
	})
}
