package longlock

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitersGetTheMutexInOrderWhileVirtualTimePasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		var order []int
		var all sync.WaitGroup
		began := time.Now()
		for i := range 4 {
			all.Go(func() {
				m.Lock()
				defer m.Unlock()
				time.Sleep(time.Second)
				order = append(order, i)
			})
			synctest.Wait()
		}
		if m.TryLock() {
			t.Error("TryLock succeeded on a locked mutex")
		}
		all.Wait()
		if !slices.Equal(order, []int{0, 1, 2, 3}) || time.Since(began) != 4*time.Second || !m.TryLock() {
			t.Errorf("order %v after %s", order, time.Since(began))
		}
	})
}

func TestCanceledWaitersLeaveTheMutexToOthers(t *testing.T) {
	for _, granted := range []bool{false, true} { // at the moment of the cancellation
		synctest.Test(t, func(t *testing.T) {
			var m Mutex
			var all sync.WaitGroup
			ctx, cancel := context.WithCancel(t.Context())
			m.Lock()
			for i := range 4 {
				all.Go(func() {
					if i == 2 {
						m.Lock()
					} else if err := m.LockContext(ctx); err != nil {
						return
					} else if !granted {
						t.Error("a canceled waiter has the mutex")
					}
					m.Unlock()
				})
				synctest.Wait()
			}
			if cancel(); !granted {
				synctest.Wait()
			}
			m.Unlock()
			if all.Wait(); !m.TryLock() {
				t.Error("the mutex is not free")
			}
		})
	}
}

func TestWaitingCallersShareAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a Attempt
		var all sync.WaitGroup
		calls, failure := 0, errors.New("timeout")
		try := func() {
			if err := a.Do(t.Context(), func() error { calls++; time.Sleep(time.Second); return failure }); !errors.Is(err, failure) {
				t.Errorf("got %v", err)
			}
		}
		for range 3 {
			all.Go(try)
		}
		all.Wait()
		if try(); calls != 2 {
			t.Errorf("%d calls, want one for the three that have waited and one for the last", calls)
		}
	})
}
