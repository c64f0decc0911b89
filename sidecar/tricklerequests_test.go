package sidecar

import (
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

// requestCounts counts requests by their code.
type requestCounts struct {
	mu     sync.Mutex
	byCode map[protocol.RequestCode]int
}

func (c *requestCounts) add(code protocol.RequestCode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byCode != nil {
		c.byCode[code]++
	}
}

// during returns the requests that are made while f runs.
func (c *requestCounts) during(f func()) map[protocol.RequestCode]int {
	c.mu.Lock()
	c.byCode = map[protocol.RequestCode]int{}
	c.mu.Unlock()
	f()
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.byCode)
}

func TestTheOtherRequestsOfATrickleDoNotGrowWithItsTopics(t *testing.T) {
	fixture.Slow(t)
	const seconds = 200
	for _, count := range []int{20, 200} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				hub, link, topics := startCluster(t), &tap{Network: network}, numbered("t", count)
				sender := sure(rocketmq.New(rocketmq.Options{NameServers: []string{hub.namesrv}, Network: link}))
				runWithoutSpool(t, sender, topics, nil)
				sent := count
				trickle := func(n int, pause time.Duration) {
					for range n {
						m := message.Message{Topic: topics[sent%count], QueueOffset: int64(sent / count), Body: []byte("x")}
						sure(forwardtest.Send(deadline(t), sender, forward.Batch{Source: forward.Source{Topic: m.Topic}, Messages: []message.Message{m}}))
						sent++
						time.Sleep(pause)
					}
				}
				time.Sleep(5 * time.Second)
				trickle(count, 0) // finds the routes of the new topics
				dials := link.dials.Load()
				got := link.requests.during(func() { trickle(seconds, time.Second) })
				want := map[protocol.RequestCode]int{protocol.LandMessages: seconds, protocol.Heartbeat: seconds / 30, protocol.ReportEdge: 1}
				if !maps.Equal(got, want) || link.dials.Load() != dials {
					t.Errorf("%d new connections and the requests %v, want none and %v", link.dials.Load()-dials, got, want)
				}
			})
		})
	}
}
