package client

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestOnlySteadyUseAfterAPauseStartsTheWatch(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const pause = 30 * time.Second
		var u routeUse
		u.record(pause)
		time.Sleep(pause)
		started := u.event.next()
		for range 1000 {
			u.record(pause)
		}
		if started.Err() != nil {
			t.Error("one burst has started the watch")
		}
		for range 200 {
			time.Sleep(10 * time.Millisecond)
			u.record(pause)
		}
		if started.Err() == nil {
			t.Error("two seconds of steady use have not started the watch")
		}
	})
}
