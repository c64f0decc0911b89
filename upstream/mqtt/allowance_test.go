package mqtt

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestSlowServerGetsMoreTimeAtEachAttempt(t *testing.T) {
	for qos := 1; qos <= 2; qos++ {
		run(t, fmt.Sprint("QoS ", qos), mqtttest.Config{}, Options{QoS: qos}, func(t *testing.T, s site) {
			for i, delivered := range []bool{false, false, true, true, true} {
				s.server.Configure(func(c *mqtttest.Config) { c.Delay = 0 }) // for the login
				if err := s.probe(t.Context()); err != nil {
					t.Fatal(err)
				}
				s.server.Configure(func(c *mqtttest.Config) { c.Delay = 70 * time.Second })
				offset := max(i-2, 0)
				_, err := s.deliver(0, forwardtest.Spooled(offset, offset+1), 0)
				if (err == nil) != delivered {
					t.Errorf("attempt %d: got %v", i, err)
				}
			}
			s.server.Configure(func(c *mqtttest.Config) { c.Delay = 0 })
			time.Sleep(2 * time.Minute) // the server's last responses
		})
	}
}
