package forwarding

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
)

// After a topic gets more queues, its new messages wait until all older ones are forwarded. Only one of the new
// messages can then show that the last old one is at fault.
func TestSuspectBeforeAChangeOfQueuesDoesNotStopItsTopic(t *testing.T) {
	fixture.Slow(t)
	for _, c := range []struct {
		name, laterKey string
		transfers      bool
	}{
		{"same queue", "key-2", false},
		{"other queue", "key-1", false},
		{"after a transfer", "key-2", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				m := newModel(t, kindNamed("mqtt311"), rand.New(rand.NewPCG(1, 1)))
				m.post([]*sent{{topic: orders, key: "key-1", size: 40}})
				m.drain()
				m.link.disconnect(time.Now().Add(time.Second))
				large := &sent{topic: orders, key: "key-2", size: maxBody + 1000}
				m.post([]*sent{large})
				must(t, createTopic(t, m.network, rocketMQInput, orders, 5, readWrite))
				for range 5 {
					m.post([]*sent{{topic: orders, key: c.laterKey, size: 40}})
				}
				if c.transfers {
					next := m.newName("core")
					must(t, m.sidecar.control("POST /v1/upstreams/transfer", object{"upstream": m.config.upstream, "to": next}, nil))
					m.config.upstream = next
					m.reload()
				}
				m.sleep(blameWithin)
				m.collect()
				violations := m.history.check().violations
				if len(violations) > 0 || !m.history.parked(large) {
					t.Errorf("the dead letters are %+v, and the violations %q", m.history.letters, violations)
				}
				if !m.history.reported(m.history.sent[large.number+1]) {
					t.Error("the message that was sent ahead is in no reported range")
				}
			})
		})
	}
}
