package upstream

import (
	"context"
	"log/slog"
	"testing"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

// running runs a part until the test ends, and stops the later ones first.
func running(t *testing.T, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	t.Cleanup(func() {
		cancel()
		fixture.Must(t, <-done)
	})
}

// fillIdleRouter appends to a small store for as long as its Router admits a sidecar's messages, and returns the
// rejection. The Router does not run meanwhile, as on a host that is too busy to schedule it.
func fillIdleRouter(t *testing.T) (err error) {
	const storeBytes = 1 << 20
	dir, network := t.TempDir(), memnet.New()
	sp, err := spool.Open(spool.Options{Dir: dir, SegmentBytes: 128 << 10, MaxBytes: storeBytes, MaxMessageBytes: 16 << 10, Core: true})
	fixture.Must(t, err)
	o := broker.Options{Listen: "127.0.0.1:0", Network: network, Dir: dir, MaxMessageBytes: 8 << 10, Logger: slog.New(slog.DiscardHandler)}
	engine, err := broker.New(o, sp)
	fixture.Must(t, err)
	sender, err := rocketmq.New(rocketmq.Options{NameServers: []string{"127.0.0.1:1"}, Network: network})
	fixture.Must(t, err)
	router, err := NewBrokerRouter(Settings{
		Lanes:     []lanerule.Rule{{Topics: []string{"*"}, Upstream: "lake"}},
		Upstreams: map[string]lanes.Upstream{"lake": {Name: "lake", Sender: sender}},
	}, &o, engine, sp)
	fixture.Must(t, err)
	running(t, sp.Run)
	for end := int64(0); err == nil && end < storeBytes*3/4; err = router.AdmitForwarded("demo") {
		var batch spool.Batch
		_, err := batch.Add(sp.Queue("demo", 0), &message.Message{Topic: "demo", Body: make([]byte, 4000)})
		fixture.Must(t, err)
		fixture.Must(t, sp.Append(&batch))
		end = batch.End()
		fixture.Must(t, sp.Flush(t.Context()))
		sp.CatchUp()
	}
	// Each part closes its files when its Run ends.
	running(t, engine.Run)
	running(t, router.Run)
	return err
}

func TestSidecarsWaitForANewTopicThatTheRoutesHaveNotNoticed(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		if err := fillIdleRouter(t); errcode.ReasonOf(err) != errcode.ShortOfSpace {
			t.Errorf("with three quarters of the store used, a sidecar gets %v", err)
		}
	})
}
