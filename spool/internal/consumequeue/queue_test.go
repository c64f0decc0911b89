package consumequeue

import (
	"sync"
	"testing"
)

// A watch sees all growth, also when it coincides with the start or the end of a wait. Otherwise this test hangs.
func TestWatchMissesNothing(t *testing.T) {
	const rounds = 20_000
	q := &Queue{topic: &topic{}}
	var watching sync.WaitGroup
	watching.Go(func() {
		grown := make(chan struct{}, 1)
		w := Watch{Grown: func() { grown <- struct{}{} }}
		for at := int64(0); at < rounds; at = q.max.Load() {
			if q.Watch(at, &w) && (at%3 > 0 || !q.Unwatch(&w)) {
				<-grown
			}
		}
	})
	for at := range int64(rounds) {
		q.max.Store(at + 1)
		q.Wake()
	}
	watching.Wait()
}
