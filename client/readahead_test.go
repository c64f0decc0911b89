package client_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// controlPulls lets f judge the pulls of "orders", one at a time. Each pull then takes delay.
func controlPulls(cluster *clienttest.Cluster, f func(*protocol.Command, *protocol.PullMessageRequest) (delay time.Duration, _ clienttest.Verdict)) {
	var mu sync.Mutex
	cluster.Control(protocol.PullMessage, func(r clienttest.Request) clienttest.Verdict {
		var h protocol.PullMessageRequest
		if r.Command.DecodeHeader(&h) != nil || string(h.Topic) != "orders" {
			return clienttest.Verdict{}
		}
		mu.Lock()
		delay, verdict := f(r.Command, &h)
		mu.Unlock()
		time.Sleep(delay)
		return verdict
	})
}

// limitPull makes the broker return at most count messages.
func limitPull(request *protocol.Command, h *protocol.PullMessageRequest, count int32) {
	h.MaxMsgNums = min(h.MaxMsgNums, count)
	request.Fields = protocol.NewRequest(protocol.PullMessage, h, nil).Fields
}

func inOrder() client.ConsumerOptions {
	o := groupOptions()
	o.Concurrency = 1
	return o
}

func TestBacklogIsPulledWithSeveralRequestsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		fill(t, p, 0, 1000)
		controlPulls(cluster, func(request *protocol.Command, h *protocol.PullMessageRequest) (time.Duration, clienttest.Verdict) {
			limitPull(request, h, 10)
			return time.Second, clienttest.Verdict{}
		})
		got := consume(t, c, inOrder(), nil)
		pass(20 * time.Second)
		if !slices.Equal(got.list(), bodiesUpTo(1000)) {
			t.Errorf("100 pulls gave %d messages in 20 round trips, or in the wrong order", len(got.list()))
		}
	})
}

func TestEarlyPullsRespectTheLimits(t *testing.T) {
	for name, limit := range map[string]func(*client.ConsumerOptions){
		"count": func(o *client.ConsumerOptions) { o.MaxQueueMessages = 100 },
		"span":  func(o *client.ConsumerOptions) { o.MaxSpan = 100 },
		"size":  func(o *client.ConsumerOptions) { o.MaxBytes = 100 * (4 + 42) },
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster, c, p := consuming(t, 1, 1)
			fill(t, p, 0, 300)
			controlPulls(cluster, func(request *protocol.Command, h *protocol.PullMessageRequest) (time.Duration, clienttest.Verdict) {
				if limitPull(request, h, 10); h.QueueOffset > 110 {
					t.Errorf("%s: a pull at offset %d", name, h.QueueOffset)
				}
				return 0, clienttest.Verdict{}
			})
			o := inOrder()
			limit(&o)
			consume(t, c, o, func(ctx context.Context, _ *client.Message) error { <-ctx.Done(); return ctx.Err() })
			pass(time.Minute)
		})
	}
}

func TestIrregularResponsesLoseAndRepeatNothing(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			cluster, c, p := consuming(t, 1, 1)
			fill(t, p, 0, 500)
			random := rand.New(rand.NewPCG(seed, 2))
			controlPulls(cluster, func(request *protocol.Command, h *protocol.PullMessageRequest) (time.Duration, clienttest.Verdict) {
				limitPull(request, h, []int32{5, 5, 5, 5, 5, 5, 3, 8}[random.IntN(8)])
				if random.IntN(20) == 0 {
					return 0, clienttest.Refuse(protocol.SystemBusy, "busy")
				}
				return time.Duration(random.IntN(100)) * time.Millisecond, clienttest.Verdict{}
			})
			got := consume(t, c, inOrder(), nil)
			pass(5 * time.Minute)
			if !slices.Equal(got.list(), bodiesUpTo(500)) {
				t.Errorf("seed %d: got %q", seed, got.list())
			}
		})
	}
}

func TestResetInADiscardedEarlyPullTakesEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		fill(t, p, 0, 300)
		controlPulls(cluster, func(request *protocol.Command, h *protocol.PullMessageRequest) (time.Duration, clienttest.Verdict) {
			switch limitPull(request, h, 10); h.QueueOffset {
			case 100: // makes the later predictions wrong
				limitPull(request, h, 3)
			case 110:
				moved := &protocol.PullMessageResponse{NextBeginOffset: 295, MaxOffset: 300}
				return 2 * time.Second, clienttest.Verdict{Answer: protocol.NewResponse(protocol.PullOffsetMoved, "OFFSET_RESET", moved, nil)}
			}
			return time.Second, clienttest.Verdict{}
		})
		got := consume(t, c, inOrder(), nil)
		pass(time.Minute)
		if list := got.list(); slices.Contains(list, "0250") || !slices.Contains(list, "0295") {
			t.Errorf("got %q", list)
		}
	})
}
