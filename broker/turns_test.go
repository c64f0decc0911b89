package broker

import (
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestQueuesTakeTurns(t *testing.T) {
	const queues = 3
	fixture.Bubble(t, func(t *testing.T) {
		for pause, turnLength := range map[time.Duration]int{0: turnSends, turnTime / 3: 4, 2 * turnTime: 1} {
			var all turns
			var got, want []int32
			first := all.queue("readings", queues)
			for number := int32(1); number < 3*queues; number++ {
				sends := turnLength
				if number < queues {
					sends = 1
				}
				for range sends {
					time.Sleep(pause)
					all.queue("alarms", queues)
					got = append(got, all.queue("readings", queues))
					want = append(want, (first+number)%queues)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("sends that are %v apart go to %v, want %v", pause, got, want)
			}
		}
	})
}
