package sidecar

import (
	"log/slog"
	"testing"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream"
)

// The Router does not run here, as on a host that is too busy to schedule it.
func TestSidecarsWaitForANewTopicThatTheRoutesHaveNotNoticed(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const storeBytes = 1 << 20
		dir, network := t.TempDir(), memnet.New()
		sp := sure(spool.Open(spool.Options{Dir: dir, SegmentBytes: 128 << 10, MaxBytes: storeBytes, MaxMessageBytes: 16 << 10, AgeSparesUnread: true}))
		running(t, sp.Run)
		o := broker.Options{Listen: "127.0.0.1:0", Network: network, Dir: dir, MaxMessageBytes: 8 << 10, Logger: slog.New(slog.DiscardHandler)}
		engine := sure(broker.New(o, sp))
		running(t, engine.Run)
		sender := sure(upstream.NewRocketMQ(upstream.RocketMQOptions{NameServers: []string{"127.0.0.1:1"}, Network: network}))
		router := sure(NewRouter(RouterOptions{Broker: &o, Settings: Settings{
			Lanes:     []LaneRule{{Topics: []string{"*"}, Upstream: "lake"}},
			Upstreams: map[string]Upstream{"lake": {Name: "lake", Sender: sender}},
		}}, engine, sp))
		defer running(t, router.Run) // only at the end, because Run closes its files

		var err error
		for end := int64(0); err == nil && end < storeBytes*3/4; err = router.AdmitForwarded("demo") {
			var batch spool.Batch
			sure(batch.Add(sp.Queue("demo", 0), &message.Message{Topic: "demo", Body: make([]byte, 4000)}))
			fixture.Must(t, sp.Append(&batch))
			end = batch.End()
			fixture.Must(t, sp.FlushTo(t.Context(), end))
		}
		if errcode.ReasonOf(err) != errcode.ShortOfSpace {
			t.Errorf("with three quarters of the store used, a sidecar gets %v", err)
		}
	})
}
