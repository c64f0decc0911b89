package sidecar

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/rocketmq"
	"github.com/sluicemq/sluice/upstream/streams"
)

func siteAddress(n int) string { return fmt.Sprintf("127.0.0.1:%d", 9000+n) }

func rocketMQAt(address string) forward.Sender {
	return sure(rocketmq.New(rocketmq.Options{NameServers: []string{address}, Network: network}))
}

// startSite runs sidecar n, with a route to each of the next ones. change may be nil.
func startSite(t *testing.T, n int, change func(*lanerule.Rule), next ...string) *instance {
	ups := map[string]forward.Sender{}
	for i, address := range next {
		ups[fmt.Sprint("next", i)] = rocketMQAt(address)
	}
	return start(t, t.TempDir(), ups, func(s *setup) {
		s.EdgeID, s.DefaultQueues, s.RocketMQ.Listen = fmt.Sprint("site", n), 1, siteAddress(n)
		for i, rule := range s.Lanes {
			u := s.Upstreams[rule.Upstream]
			u.Backoff = forward.Backoff{Min: time.Second, Max: 15 * time.Second}
			if s.Upstreams[rule.Upstream] = u; change != nil {
				change(&s.Lanes[i])
			}
		}
	})
}

func startRing(t *testing.T, size int, change func(*lanerule.Rule)) (sites []*instance) {
	for n := range size {
		sites = append(sites, startSite(t, n, change, siteAddress((n+1)%size)))
	}
	return sites
}

// redirect reloads a site with another address for its upstream.
func (i *instance) redirect(address string) {
	next := i.sidecar.Settings()
	next.Upstreams = maps.Clone(next.Upstreams)
	u := next.Upstreams["next0"]
	u.Sender = rocketMQAt(address)
	next.Upstreams["next0"] = u
	i.sidecar.Apply(next)
}

func wantStored(t *testing.T, sites []*instance, topic string, want ...int64) {
	t.Helper()
	got := make([]int64, len(sites))
	for n, site := range sites {
		if q := site.spool.LookupQueue([]byte(topic), 0); q != nil {
			got[n] = q.Max()
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the sites have stored %v messages of %s, want %v", got, topic, want)
	}
}

func (i *instance) hasProblem(code string) bool {
	return slices.ContainsFunc(i.sidecar.Status().Health, func(p health.Problem) bool { return p.Code == code })
}

func wantHealthy(t *testing.T, sites ...*instance) {
	t.Helper()
	for n, site := range sites {
		if r := site.sidecar.Status(); r.Status != "ok" {
			t.Errorf("site %d is %s: %q", n, r.Status, r.Problems)
		}
	}
}

func (c *cluster) bodies(topic string) (all []string) {
	for _, queue := range c.read(topic) {
		for _, m := range queue {
			all = append(all, string(m.Body))
		}
	}
	return all
}

func TestARingStopsUntilAnyOfItsSidecarsIsCorrected(t *testing.T) {
	fixture.Slow(t)
	for size := 1; size <= 3; size++ {
		for corrected := range size {
			t.Run(fmt.Sprintf("site %d of %d", corrected, size), func(t *testing.T) {
				bubble(t, func(t *testing.T) { testRing(t, size, corrected) })
			})
		}
	}
}

func testRing(t *testing.T, size, corrected int) {
	core, sites := startCluster(t), startRing(t, size, nil)
	first, last := sites[0], sites[size-1]
	first.mustLines("orders", "k", "a", "b")
	time.Sleep(70 * time.Second)
	wantStored(t, sites, "orders", slices.Repeat([]int64{2}, size)...)
	for _, site := range []*instance{first, last} {
		r := site.sidecar.Status()
		if r.Status != "degraded" || !strings.Contains(strings.Join(r.Problems, "\n"), "routes form a ring") || r.DeadLetters.Messages > 0 {
			t.Errorf("%s: %q", r.Status, r.Problems)
		}
	}

	sites[corrected].redirect(core.namesrv)
	if sites[corrected] != first && sites[corrected] != last {
		if n := sure(first.sidecar.rings.DismissProblems("")); n != 1 {
			t.Errorf("%d rings were dismissed", n)
		}
	}
	time.Sleep(90 * time.Second)
	if got := core.bodies("orders"); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("the core has %q", got)
	}
	wantHealthy(t, sites...)
}

func TestARingStopsOnlyItsTopicEvenIfThatIsRenamed(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		sites := startRing(t, 2, func(r *lanerule.Rule) { r.Rename = "x{topic}" })
		sites[0].must("orders", "a")
		time.Sleep(20 * time.Second)
		sites[1].must("own", "b")
		time.Sleep(20 * time.Second)
		wantStored(t, sites, "xxorders", 0, 0)
		wantStored(t, sites, "xown", 1, 0)
	})
}

func TestTwoSidecarsExchangeTheirOwnMessages(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		sites := startRing(t, 2, func(r *lanerule.Rule) { r.Filter = "SLUICE_EDGE IS NULL" })
		for _, site := range sites {
			site.must("orders", "a")
		}
		gap := streams.Gap{Topic: "orders", To: 1, Count: 1, Upstream: "next0", Cause: streams.Damaged}
		if err := sites[0].sidecar.router.Streams.Lost(deadline(t), gap); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second)
		wantStored(t, sites, "orders", 2, 2)
		wantStored(t, sites, streams.GapTopic, 2, 1) // no filter applies to it
		wantHealthy(t, sites...)
	})
}

func TestADiamondAndARepublishedMessageAreNoRing(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core := startCluster(t)
		sites := []*instance{
			startSite(t, 0, nil, siteAddress(1), siteAddress(2)),
			startSite(t, 1, nil, siteAddress(3)), startSite(t, 2, nil, siteAddress(3)), startSite(t, 3, nil, core.namesrv),
		}
		sites[0].must("orders", "a")
		time.Sleep(20 * time.Second)
		wantStored(t, sites, "orders", 1, 1, 1, 2)
		for _, queue := range core.read("orders") {
			for _, m := range queue {
				sure(newProducer(t, siteAddress(0)).Send(deadline(t), &message.Message{Topic: "orders", Body: m.Body, Properties: m.Properties}))
			}
		}
		time.Sleep(20 * time.Second)
		wantStored(t, sites, "orders", 3, 3, 3, 6)
		wantHealthy(t, sites...)
	})
}
