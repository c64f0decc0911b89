package lanes

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/protocol/cargo"
)

func TestBrokerReportsWrongTimesOnlyOfItsOwnMessages(t *testing.T) {
	for name, properties := range map[string][]string{"from an edge": {cargo.PropertyEdge, "shop-1"}, "sent at the core": nil} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				host := new(hostclock.Host)
				host.Set(time.Hour)
				s.clock, s.brokerID = host.Boot(), "broker-a-1"
				s.start()
				s.put("t", "key", 1, properties...)
				s.drained()
				host.Synchronize()
				pass(time.Minute)
				want(t, "reported", strings.Contains(fmt.Sprint(s.Problems()), "before the clock was set"), properties == nil)
			})
		})
	}
}
