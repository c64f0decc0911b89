package namesrv

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// changeAtRandom applies one request of a broker or an operator.
func changeAtRandom(rt *RouteTable, rng *rand.Rand, topics []string) {
	r, group := master(&fakeConn{}), rng.IntN(2)
	r.Name, r.Addr, r.ID = fmt.Sprint("broker-", group), fmt.Sprintf("10.0.%d.%d:1", group, rng.IntN(8)/7), rng.Int64N(8)/7
	r.Version.Counter, r.Complete, r.Topics = rng.Int64(), true, nil
	r.Mappings = map[string]protocol.TopicQueueMappingInfo{}
	for _, topic := range topics {
		if rng.IntN(8) > 0 {
			r.Topics = append(r.Topics, config(topic, 4+rng.Int32N(8)/7, 6))
		}
		if rng.IntN(4) == 0 {
			r.Mappings[topic] = protocol.TopicQueueMappingInfo{CurrIDMap: map[int32]int32{rng.Int32N(2): 0}}
		}
	}
	switch rng.IntN(10) {
	case 0:
		rt.Unregister(Unregistration{r.Cluster, r.Name, r.Addr, r.ID, r.Conn})
	case 1:
		rt.DeleteTopic(topics[0], "")
	case 2:
		rt.SetWritePerm(r.Name, rng.IntN(2) == 0)
	default:
		_, _ = rt.Register(r, at) // a rejection changes nothing
	}
}

func TestEveryChangeOfARouteIsListed(t *testing.T) {
	rt, rng, confirmed := NewRouteTable(RouteOptions{}), rand.New(rand.NewPCG(1, 1)), 0
	for step := range 10_000 {
		before, found := rt.routeWithAbsent("t1")
		version := rt.changes.Version
		changeAtRandom(rt, rng, []string{"t1", "t2", "t3"})
		changed := func(b protocol.BrokerData) bool { return !rt.changes.Unchanged(b.BrokerName, version) }
		if !found || len(before.AbsentQueueDatas) > 0 || !rt.changes.Unchanged("t1", version) || slices.ContainsFunc(before.BrokerDatas, changed) {
			continue
		}
		confirmed++
		if after, _ := rt.routeWithAbsent("t1"); !reflect.DeepEqual(before, after) {
			t.Fatalf("step %d has changed %+v to %+v", step, before, after)
		}
	}
	if confirmed < 500 {
		t.Errorf("only %d routes were confirmed", confirmed)
	}
}

// lookUps counts the requests of a client.
type lookUps struct{ atomic.Int64 }

func (l *lookUps) count(string, protocol.RequestCode, *protocol.Command, error) { l.Add(1) }

func TestAQuietClientLooksUpOnlyChangedRoutes(t *testing.T) {
	const topics = 20
	otherGroup := func(r *Registration, topic string) {
		r.Name, r.Addr, r.Topics = "broker-b", "10.0.0.9:10911", []protocol.TopicConfig{config(topic, 4, 6), config("b", 4, 6)}
	}
	for _, tt := range []struct {
		name            string
		change          func(*NameServer, *Registration)
		queues          int   // of t7 afterwards
		lookUps, steady int64 // in the first interval, and in the third
	}{
		{"nothing", func(*NameServer, *Registration) {}, 4, 1, 1},
		{"new topics", func(_ *NameServer, r *Registration) {
			for i := range 1000 {
				r.Topics = append(r.Topics, config(fmt.Sprint("new", i), 4, 6))
			}
		}, 4, 1, 1},
		{"a group for other topics", func(_ *NameServer, r *Registration) { otherGroup(r, "other") }, 4, 1, 1},
		{"an added group", func(_ *NameServer, r *Registration) { otherGroup(r, "t7") }, 8, 2, 1},
		{"more queues", func(_ *NameServer, r *Registration) { r.Topics[7].WriteQueueNums = 6 }, 6, 2, 1},
		{"no write permission", func(_ *NameServer, r *Registration) { r.Topics[7].Perm = protocol.PermRead }, 0, 2, 1},
		{"a deleted topic", func(_ *NameServer, r *Registration) { r.Topics = slices.Delete(r.Topics, 7, 8) }, 4, 2, 2},
		{"another master", func(_ *NameServer, r *Registration) { r.Addr = "10.0.0.2:10911" }, 4, topics, 1},
		{"an absent group", func(n *NameServer, _ *Registration) {
			b := master(&fakeConn{id: 2})
			otherGroup(b, "t7")
			_, _ = n.routes.Register(b, time.Now())
			n.routes.ConnClosed(b.Conn)
		}, 4, 2, 2},
		{"an unknown version", func(n *NameServer, _ *Registration) {
			n.routes.mu.Lock()
			defer n.routes.mu.Unlock()
			n.routes.changes.Version += 1 << 20
		}, 4, topics, 1},
		{"no list of changes", func(n *NameServer, _ *Registration) { n.live.orderMessages.Store(true) }, 4, topics, topics},
	} {
		t.Run(tt.name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				network, asked := memnet.New(), new(lookUps)
				n := start(t, Options{BrokerTimeout: time.Hour, Server: remoting.ServerOptions{Network: network}})
				r := master(&fakeConn{id: 1 << 40})
				r.Complete, r.Topics = true, nil
				for i := range topics {
					r.Topics = append(r.Topics, config(fmt.Sprint("t", i), 4, 6))
				}
				c, err := client.Connect(t.Context(), client.Options{NameServers: []string{n.Addr().String()}, Network: network, Quiet: true, OnOutcome: asked.count})
				fixture.Must(t, err)
				defer func() { _ = c.Close() }()
				route := func(i int) *client.Route {
					route, err := c.PublishRoute(t.Context(), fmt.Sprint("t", i), client.DefaultTopic, 4)
					fixture.Must(t, err)
					return route
				}
				interval := func() int64 {
					r.Version.Counter++
					_, err := n.routes.Register(r, time.Now())
					fixture.Must(t, err)
					time.Sleep(40 * time.Second)
					asked.Store(0)
					for i := range topics {
						route(i)
					}
					return asked.Load()
				}
				interval()
				tt.change(n, r)
				if got := interval(); got != tt.lookUps || len(route(7).Write) != tt.queues {
					t.Errorf("%d look-ups have led to %d queues", got, len(route(7).Write))
				}
				interval()
				if got := interval(); got != tt.steady {
					t.Errorf("%d look-ups without a change", got)
				}
				time.Sleep(40 * time.Second)
				asked.Store(0)
				for i := range topics {
					c.UseRoute(fmt.Sprint("t", i))
				}
				synctest.Wait()
				if got := asked.Load(); got != tt.steady {
					t.Errorf("%d look-ups for routes that are due together", got)
				}
			})
		})
	}
}
