package history

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
)

const (
	steadyPause   = 100 * time.Millisecond
	steadyBurst   = 4                // most requests between two pauses
	steadyTimeout = 15 * time.Second // longer than a fail-over, so that a deposed master's late responses count
)

// StartSteady sends some messages at a time to one server, whatever its role, until End is called.
// It reconnects after failures, but never sends a message twice. door may be empty.
func StartSteady(l *Ledger, network sockets.Network, rocketmq, door string) *Load {
	w := &Load{Ledger: l, Network: network, MayFail: true}
	ctx, cancel := context.WithCancel(l.t.Context())
	w.prepare(rocketmq, cancel)
	l.t.Cleanup(w.End)
	sends, posts := SplitRand(l.Rand), SplitRand(l.Rand)
	w.group.Go(func() {
		for ; ctx.Err() == nil; wake.Sleep(ctx, steadyPause) {
			_ = harness.ConnectedOn(ctx, network, func(client *remoting.Client) error { return w.sendSteadily(ctx, client, sends) })
		}
	})
	if door != "" {
		w.group.Go(func() { w.postSteadily(ctx, posts, door) })
	}
	return w
}

// sendSteadily sends until a request gets no response.
func (w *Load) sendSteadily(ctx context.Context, client *remoting.Client, rng *rand.Rand) error {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	slots := make(chan struct{}, inFlight)
	for ; ctx.Err() == nil; wake.Sleep(ctx, steadyPause) {
		for range min(1+rng.IntN(steadyBurst), inFlight-len(slots)) {
			slots <- struct{}{}
			keys, cmd := w.sendRequest(rng)
			calls.Go(func() {
				if err := w.call(ctx, client, keys, cmd); err != nil {
					fail(err)
				}
				<-slots
			})
		}
	}
	return context.Cause(ctx)
}

func (w *Load) call(ctx context.Context, client *remoting.Client, keys []string, cmd *protocol.Command) error {
	ctx, cancel := context.WithTimeout(ctx, steadyTimeout)
	defer cancel()
	response, err := client.Call(ctx, w.server, cmd)
	if err == nil {
		w.answered(keys, response)
	}
	return err
}

func (w *Load) postSteadily(ctx context.Context, rng *rand.Rand, door string) {
	client := harness.HTTPClient(w.Network)
	defer client.CloseIdleConnections()
	client.Timeout = steadyTimeout
	for ; ctx.Err() == nil; wake.Sleep(ctx, 2*steadyPause) {
		w.post(ctx, client, rng, door, rng.IntN(4) == 0)
	}
}
