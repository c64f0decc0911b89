package sidecar

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/streams"
)

// wantNumbered sends a numbered message to "orders", and checks the response.
func (i *instance) wantNumbered(sequence string, code protocol.ResponseCode, level, repeated string) {
	i.t.Helper()
	response := i.request(protocol.SendMessage, &protocol.SendMessageRequest{
		ProducerGroup: []byte("p"), Topic: []byte("orders"), DefaultTopic: []byte(message.TopicAutoCreate), Sequence: []byte(sequence),
	}, []byte(sequence))
	gotLevel, _ := response.Fields.Get(protocol.FieldLevel)
	gotRepeated, _ := response.Fields.Get(protocol.FieldRepeated)
	if response.Code != int32(code) || string(gotLevel) != level || string(gotRepeated) != repeated {
		i.t.Errorf("%s: code %d (%s), level %q, repeats %q; want %d, %q, %q", sequence, response.Code, response.Remark, gotLevel, gotRepeated, code, level, repeated)
	}
}

func TestARepeatPassesAFullStreamAndWaitsForItsLevel(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		up := unreachable()
		i := start(t, t.TempDir(), core(up), withPolicy(streams.Policy{MaxMessages: 1, Ack: protocol.LevelUpstream, AckTimeout: 5 * time.Second}))
		i.wantNumbered("a/0", protocol.FlushSlaveTimeout, "flushed", "0")
		i.wantNumbered("b/0", protocol.ServiceNotAvailable, "", "")
		i.wantNumbered("a/0", protocol.FlushSlaveTimeout, "flushed", "1")
		up.rejudge(nil)
		i.drained("core", "orders")
		i.wantNumbered("a/0", protocol.Success, "upstream", "1")
		i.wantNumbered("b/0", protocol.Success, "upstream", "0") // a rejection has not used up its number
		up.wantBodies(t, "orders/0", 0, []string{"a/0", "b/0"})
		if repeated := i.sidecar.Status().Repeated; repeated != 2 {
			t.Errorf("the status counts %d repeats", repeated)
		}
	})
}

func TestDeduplicateRecognizesAnIDFromAnotherInput(t *testing.T) {
	bubble(t, func(t *testing.T) {
		up := newScript(nil)
		i := start(t, t.TempDir(), core(up), func(s *setup) { s.Deduplicate, s.DefaultQueues = true, 1 })
		i.sendOrder("order", "UNIQ_KEY=one")
		if receipt := i.must("orders", "order", "X-Sluice-Id", "one"); receipt.ID != "one" || receipt.Offset != 0 {
			t.Errorf("the repeat got %+v", receipt)
		}
		i.must("orders", "order", "X-Sluice-Id", "two")
		i.drained("core", "orders")
		if len(i.sidecar.Status().Health) > 0 || i.sidecar.Status().Accepted != 2 {
			t.Errorf("status: %+v", i.sidecar.Status())
		}
	})
}
