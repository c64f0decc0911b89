package wake

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleepOrEndsAtTheFirstOfItsCauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		began, signal := time.Now(), NewSignal()
		time.AfterFunc(2*time.Second, signal.Notify)
		for _, step := range []struct {
			sleep, endsAt time.Duration
			woken         bool
		}{{time.Second, time.Second, false}, {time.Hour, 2 * time.Second, true}, {Forever, 3 * time.Second, false}} {
			if woken := SleepOr(ctx, step.sleep, signal); woken != step.woken || time.Since(began) != step.endsAt {
				t.Errorf("%+v: returned %v at %v", step, woken, time.Since(began))
			}
		}
	})
}
