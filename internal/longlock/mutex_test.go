package longlock

import (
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
