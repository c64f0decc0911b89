package sidecar

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestKeyThatAClientMovesDoesNotOvertakeItsBacklog(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		dir, up := t.TempDir(), newIntermittent()
		ups := map[string]forward.Sender{"up": up}
		s := start(t, dir, ups, nil)
		p := newProducer(t, s.sidecar.RocketMQAddr().String())
		var sent []string
		send := func(queue int32, n int) {
			batch, to := make([]message.Message, n), firstQueue("orders")
			for i := range batch {
				sent = append(sent, strconv.Itoa(len(sent)))
				batch[i] = message.Message{Topic: "orders", Body: []byte(sent[len(sent)-1])}
			}
			to.QueueID = queue
			if _, err := p.SendTo(deadline(t), to, batch...); err != nil {
				t.Fatal(err)
			}
		}
		s.setQueues("orders", 4)
		send(3, 1000)
		s.setQueues("orders", 8)
		send(7, 500)
		s.setQueues("orders", 2)
		send(1, 10)
		s.stop()

		up.online.Store(true)
		start(t, dir, ups, nil)
		var arrived []string
		up.until(t, "all messages", func() bool { arrived = up.arrived; return len(arrived) >= len(sent) })
		if !slices.Equal(arrived, sent) {
			t.Errorf("arrival order: %.200v", arrived)
		}
	})
}

func TestAnotherOrderingKeyDoesNotOvertakeTheBacklog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		up := newIntermittent()
		s := start(t, t.TempDir(), map[string]forward.Sender{"up": up}, nil)
		s.setQueues("readings", 8)
		old := numbered("", 1000)
		s.mustLines("readings", "site", old...)
		next := s.sidecar.Settings()
		next.Streams.Policies = []streams.Policy{{Name: streams.DefaultStream, KeyField: "device"}}
		s.sidecar.Apply(next)
		for device := range 8 {
			s.mustLines("readings", "site", fmt.Sprintf(`{"device":%d}`, device))
		}

		up.online.Store(true)
		var arrived []string
		up.until(t, "all messages", func() bool { arrived = up.arrived; return len(arrived) >= len(old)+8 })
		if !slices.Equal(arrived[:len(old)], old) {
			t.Errorf("arrival order: %.200v", arrived)
		}
	})
}
