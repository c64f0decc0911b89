package serving

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestAPartOutlivesItsRequests(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var slot Slot[int]
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		inRequest, requestEnded := make(chan struct{}), false
		run := slot.Hold(1, func(ctx context.Context) error { <-ctx.Done(); return nil })
		go slot.Use(t.Context(), func(ctx context.Context, _ int) {
			close(inRequest)
			<-ctx.Done()
			requestEnded = true
		})
		<-inRequest
		stop()
		if err := run(ctx); err != nil || !requestEnded {
			t.Errorf("Run returned %v before the request had ended", err)
		}
		if slot.Use(t.Context(), func(context.Context, int) {}) {
			t.Error("the part is used after its Run")
		}
	})
}

func TestOnlyInspectSeesAPartThatStops(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		slot := Slot[string]{Fallback: "standby"}
		expect := func(loaded, inspected string, usable bool) {
			t.Helper()
			synctest.Wait()
			var seen string
			slot.Inspect(func(part string) { seen = part })
			used := slot.Use(t.Context(), func(context.Context, string) {})
			if slot.Load() != loaded || seen != inspected || used != usable {
				t.Errorf("Load, Inspect and Use gave %s, %s, %t; want %s, %s, %t", slot.Load(), seen, used, loaded, inspected, usable)
			}
		}
		expect("standby", "standby", false)
		flushed, read, stopped := make(chan struct{}), make(chan struct{}), make(chan error, 1)
		run := slot.Hold("master", func(context.Context) error { <-flushed; return nil })
		expect("master", "master", true)

		ctx, stop := context.WithCancel(t.Context())
		stop()
		go func() { stopped <- run(ctx) }()
		go slot.Inspect(func(string) { <-read })
		expect("standby", "master", false)

		close(flushed)
		expect("standby", "standby", false)
		if len(stopped) > 0 {
			t.Error("Run returned while the part was being inspected")
		}
		close(read)
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	})
}
