package client_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/client/rebalance"
	"github.com/sluicemq/sluice/protocol"
)

// Apache's broker handles the commits of one connection side by side. Here a periodic one is slow
// while the consumer goes on and then gives up its queue.
func TestLastCommitIsNotOvertakenByAnOlderOne(t *testing.T) {
	for _, ending := range []string{"stop", "rebalance"} {
		t.Run(ending, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster, _, p := consuming(t, 1, 1)
				c, _ := start(t, cluster, client.Options{CallTimeout: time.Minute})
				commits, release := make(chan struct{}, 16), make(chan struct{})
				cluster.Control(protocol.UpdateConsumerOffset, func(clienttest.Request) clienttest.Verdict {
					commits <- struct{}{}
					<-release
					return clienttest.Verdict{}
				})
				var got inbox
				var share resigning
				o := pushOptions(got.listen)
				o.Strategy = &share
				member, halt := consumer(t, c, o)
				<-commits
				fill(t, p, 0, 3)
				clienttest.Await(t, "3 messages", func() bool { return got.count() >= 3 })
				var halting sync.WaitGroup
				if ending == "stop" {
					halting.Go(halt)
				} else {
					share.resigned.Store(true)
					member.RebalanceNow()
				}
				select {
				case <-commits:
					t.Error("the last commit was sent while an older one was under way")
				case <-time.After(200 * time.Millisecond):
				}
				close(release)
				halting.Wait()
				halt()
				if offset := cluster.Broker("broker-a").Offset("group", "orders", 0); offset != int64(got.count()) {
					t.Errorf("the group is at %d, want %d", offset, got.count())
				}
			})
		})
	}
}

// resigning takes the queues of "orders", and then none.
type resigning struct {
	rebalance.Average
	resigned atomic.Bool
}

func (r *resigning) Allocate(_ string, _ []string, queues []protocol.MessageQueue) []protocol.MessageQueue {
	if r.resigned.Load() || len(queues) == 0 || queues[0].Topic != "orders" {
		return nil
	}
	return queues
}
