//go:build !race

package lanes

import (
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestADayOfTrafficLeavesNothingBehind(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T, s *site) {
		for _, order := range orders {
			s.policies[string(order)] = streams.Policy{Order: order}
		}
		s.start()
		var first usage
		for hour := range 24 {
			s.core = s.add("core")
			s.core.forgetful = true
			s.limit(Profile{Rate: 500, DailyBudget: 1 << 30})
			s.reload()
			for minute := range 60 {
				s.core.behave(map[int]behaviour{0: refusing, 1: silent}[minute/10])
				for _, order := range orders {
					s.put(string(order), fmt.Sprint(hour, minute), 5)
				}
				pass(time.Minute)
			}
			want(t, "messages of an hour", s.core.seen().stored, 60*5*(len(orders)-1)+60) // latest-wins sends one of five
			if hour == 3 {
				first = usageNow()
			}
		}
		last := usageNow()
		within(t, "goroutines", last.goroutines, 0, first.goroutines+5)
		within(t, "descriptors", last.descriptors, 0, first.descriptors+5)
		within(t, "objects on the heap", last.objects, 0, first.objects+3000) // less than one for each turn
	})
}

type usage struct{ goroutines, descriptors, objects int }

func usageNow() usage {
	runtime.GC()
	runtime.GC() // pools let go in two steps
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	open, _ := os.ReadDir("/proc/self/fd")
	return usage{runtime.NumGoroutine(), len(open), int(m.HeapObjects)}
}
