package mqtt

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/sched/membudget"
)

func TestLargePublishWaitsUntilAStalledOneIsEvicted(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.o.Budget = membudget.WithInput(2 << 20)
		stalled, large, small := s.connect(4, "stalled"), s.connect(4, "large"), s.connect(4, "small")
		stalled.raw(packets.PUBLISH<<4|2, 0x80, 0x80, 0x30, 0, 1, 't') // announces 768 KiB
		synctest.Wait()
		began, sent := time.Now(), make(chan struct{})
		go func() {
			defer close(sent)
			large.publish(1, 1, "t", strings.Repeat("x", 700_000))
		}()
		synctest.Wait()
		small.publish(1, 1, "t", strings.Repeat("x", 50_000))
		if small.answered(packets.PUBACK, 1, 0); time.Since(began) != 0 {
			t.Errorf("a small publish took %v", time.Since(began))
		}
		<-sent
		if large.answered(packets.PUBACK, 1, 0); time.Since(began) != membudget.StallTimeout {
			t.Errorf("the large publish took %v", time.Since(began))
		}
		stalled.expect(hungUp)
	})
}
