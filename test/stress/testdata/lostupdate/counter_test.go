// Package lostupdate has a race that the race detector cannot see, and that one processor does not meet without pauses.
package lostupdate

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestIncrements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers, increments = 2, 200
		var (
			mu      sync.Mutex
			counter int
			running sync.WaitGroup
		)
		start := time.Now()
		for range workers {
			running.Go(func() {
				for range increments {
					mu.Lock()
					read := counter
					mu.Unlock()

					mu.Lock()
					counter = read + 1
					mu.Unlock()
				}
			})
		}
		running.Wait()
		if counter != workers*increments {
			t.Errorf("updates were lost within %v of virtual time", time.Since(start))
		}
	})
}
