package node_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// newSmallCore returns a core that can hold about 300 padded messages, and whose Kafka cluster is down.
func newSmallCore(t *testing.T, settings ...string) *routingCore {
	core := newRoutingCore(t, append(settings, "broker.store.segment=128KiB", "broker.store.max_bytes=1MiB", "broker.max_message=16KiB")...)
	core.kafka.Stop()
	return core
}

const deleteUnread = "broker.store.delete_unread=true"

// startShop starts an edge whose batches are small beside the store of a small core.
func (c *routingCore) startShop(settings ...string) *member {
	return &member{t: c.t, Node: nodetest.Start(c.t, c.network, c.t.TempDir(), append([]string{
		"roles=sidecar", "sidecar.edge_id=shop-1", "sidecar.upstreams.core={kind: rocketmq, namesrv: [127.0.0.1:9876], batch: {messages: 16}}",
	}, settings...)...)}
}

// sendAt stores messages of a topic at an edge, and gives it time to forward them.
func (c *routingCore) sendAt(shop *member, topic string, bodies ...string) {
	c.t.Helper()
	conn := connect(c.t, client.Options{Network: c.network, NameServers: []string{shop.Addr(node.SidecarRocketMQ)}})
	c.sendAndClose(conn, topic, bodies)
}

func (c *routingCore) expectStored(topic string, want int64) {
	c.t.Helper()
	var stored int64
	for q := range c.Broker().Queries().Spool.Queues() {
		if q.Topic() == topic {
			stored += q.Max()
		}
	}
	if stored != want {
		c.t.Fatalf("the core has stored %d messages of %s, want %d", stored, topic, want)
	}
}

func TestCoreThatIsShortOfSpaceMakesEdgesWait(t *testing.T) {
	fixture.Slow(t)
	t.Run("by default", func(t *testing.T) { testEdgesWait(t, nil, 300, "unrouted-topic") })
	t.Run("delete_unread", func(t *testing.T) { testEdgesWait(t, []string{deleteUnread}, 400) })
}

// testEdgesWait wants at least atEdge of 600 messages to wait there, and some problems to be left at the core in the end.
func testEdgesWait(t *testing.T, settings []string, atEdge int64, left ...string) {
	fixture.Bubble(t, func(t *testing.T) {
		core := newSmallCore(t, settings...)
		core.start(kafkaRoute(core.kafka))
		shop := core.startShop()
		bodies, numbers := padded(0, 600)
		core.sendAt(shop, "demo", bodies...)
		core.expectProblems("edges-waiting", "upstream-offline")
		core.expectControl("GET", "/v1/status", http.StatusOK, "edges have to keep their messages of demo, because the backlog of the route to upstream lake")
		shop.expectProblems("upstream-full")
		shop.expectControl("GET", "/v1/status", http.StatusOK, "broker broker-a is short of space, and accepts no more of demo until its route to lake")

		core.Stop()
		core.start(kafkaRoute(core.kafka))
		time.Sleep(time.Hour)
		core.expectProblems("edges-waiting", "upstream-offline")
		if edges := core.processReport().Broker.Edges; edges.Undelivered < atEdge || edges.Causes[0].Code != "upstream-full" {
			t.Errorf("the core's summary of its edges is %+v", edges)
		}
		if u := shop.Sidecar().Status().Upstreams[0]; u.Sender.WireBytes > 1<<20 || u.Healings["restart"] > 0 {
			t.Errorf("the edge has sent %d bytes, and taken the recovery steps %v", u.Sender.WireBytes, u.Healings)
		}

		core.sendAt(shop, "other", "another topic")
		core.expectStored("other", 1)
		core.send("demo", "direct")

		core.kafka.Restart()
		time.Sleep(10 * time.Minute)
		core.expectAtKafka(append(numbers, "direct")...)
		core.expectProblems(left...)
		shop.expectProblems()
		if u := shop.Sidecar().Status().Upstreams[0]; len(u.Sender.Ranges) > 0 {
			t.Errorf("the edge doubts %+v", u.Sender.Ranges)
		}
	})
}

func TestDrainWaitsForTheEdgesThatHadToWait(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		core := newSmallCore(t)
		core.start(kafkaRoute(core.kafka))
		shop := core.startShop()
		bodies, numbers := padded(0, 600)
		core.sendAt(shop, "demo", bodies...)
		time.Sleep(time.Hour)
		if edges := core.processReport().Broker.Forwarding.Upstreams[0].Waiting.Edges; len(edges) != 1 || edges[0] != "shop-1" {
			t.Errorf("the upstream waits for the edges %q, want shop-1", edges)
		}

		core.kafka.Restart()
		response, order := httptest.NewRecorder(), strings.NewReader(`{"upstream": "lake"}`)
		core.ControlHandler().ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), "POST", "/v1/upstreams/drain", order))
		if got := len(valuesAt(core.kafka, "demo")); response.Code != http.StatusOK || got != len(numbers) {
			t.Errorf("the drain has ended with %d %s after %d of %d messages", response.Code, response.Body, got, len(numbers))
		}
	})
}

func TestOrphanedCursorMakesNoEdgeWaitAndItsLossIsReported(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		core := newSmallCore(t, deleteUnread)
		core.start(kafkaRoute(core.kafka))
		shop := core.startShop()
		bodies, _ := padded(0, 190)
		core.sendAt(shop, "demo", bodies...)
		shop.expectProblems("upstream-full")
		core.Stop()
		core.start("")
		time.Sleep(5 * time.Minute)
		core.expectStored("demo", 190)
		core.expectProblems("backlog-at-risk", "orphaned-backlog")
		shop.expectProblems()

		core.sendAt(shop, "demo", bodies...)
		core.expectStored("demo", 380)
		core.expectProblems("backlog-at-risk", "backlog-deleted", "orphaned-backlog")
		core.expectControl("GET", "/v1/status", http.StatusOK, "; replay from ")
	})
}

func TestDeletedBacklogNamesThePeriodToReplayAtItsEdge(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		core := newSmallCore(t, deleteUnread)
		shop := core.startShop()
		core.sendAt(shop, "demo", "older")
		core.kafka.Restart()
		core.start(kafkaRoute(core.kafka))
		time.Sleep(5 * time.Minute)
		core.Stop()
		core.kafka.Stop()

		began := time.Now()
		bodies, numbers := padded(0, 60)
		core.sendAt(shop, "demo", bodies...)
		time.Sleep(3 * time.Hour) // the messages wait at their edge
		core.start(kafkaRoute(core.kafka))
		time.Sleep(5 * time.Minute)
		noise, _ := padded(0, 400)
		core.send("other", noise...) // all at one time, so that the core has no warning
		core.kafka.Restart()
		time.Sleep(5 * time.Minute)
		core.expectAtKafka("older")
		core.expectControl("GET", "/v1/status", http.StatusOK, "has deleted 60 messages", "replay from "+began.UTC().Format(time.RFC3339))
		core.expectControl("GET", "/metrics", http.StatusOK, `sluice_stream_dropped_messages_total{cause="store-full",stream="default"} 60`)
		records := valuesAt(core.kafka, streams.GapTopic)
		for _, value := range records {
			var gap streams.Gap
			must(t, json.Unmarshal([]byte(value), &gap))
			if gap.StoredFrom.Sub(began).Abs() > time.Second || gap.StoredTo.Sub(began) < 3*time.Hour {
				t.Errorf("the messages were stored from %v on, and a gap record says %s", began, value)
			}
		}
		if len(records) == 0 {
			t.Error("the destination has no gap record")
		}

		order := strings.NewReader(`{"upstream": "core", "topic": "demo", "since": "` + began.UTC().Format(time.RFC3339) + `"}`)
		shop.ControlHandler().ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), "POST", "/v1/upstreams/replay", order))
		time.Sleep(5 * time.Minute)
		core.expectAtKafka(append(numbers, "older")...)
	})
}

func TestCoreWithRoutesReportsATopicThatNothingReads(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		core := newRoutingCore(t)
		core.start(strings.Replace(kafkaRoute(core.kafka), "[demo]", "[deno]", 1))
		core.send("commands", "for edges that have yet to join")
		core.expectProblems()
		core.send("demo", "a", "b")
		core.expectProblems("unrouted-topic")
		core.expectControl("GET", "/metrics", http.StatusOK, "sluice_unrouted_topics 1")
		if left := core.processReport().Broker.Forwarding.Remaining(); left.Total != 2 || left.Err() == nil {
			t.Errorf("undelivered: %+v", left)
		}
		must(t, core.change(kafkaRoute(core.kafka)))
		time.Sleep(15 * time.Second)
		core.expectAtKafka("a", "b")
		core.expectProblems()
	})
}

func TestUpstreamIsNotOnlineBeforeItHasResponded(t *testing.T) {
	fixture.Slow(t)
	for kind, keys := range map[string]string{
		"postgres": "url: 'postgres://u@127.0.0.1:5000/db', table: t", "kafka": "url: 'kafka://127.0.0.1:5000'", "mqtt": "url: 'mqtt://127.0.0.1:5000'",
		"jetstream": "url: 'nats://127.0.0.1:5000', stream: s", "http": "url: 'http://127.0.0.1:5000/in'", "https": "url: 'https://127.0.0.1:5000/in'",
		"rocketmq": "kind: rocketmq, namesrv: [127.0.0.1:5000]",
	} {
		t.Run(kind, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				core := newRoutingCore(t)
				silent, err := core.network.Listen("127.0.0.1:5000")
				must(t, err)
				defer func() { _ = silent.Close() }()
				core.start("upstreams: {far: {" + keys + "}},")
				time.Sleep(time.Second)
				core.expectProblems()
				for range 60 {
					if u := core.processReport().Broker.Forwarding.Upstreams[0]; u.State != lanes.Unverified && u.State != lanes.Offline {
						t.Fatalf("the upstream is %s", u.State)
					}
					time.Sleep(time.Second)
				}
			})
		})
	}
}

func TestMessagesThatWaitForAFirstResponseAreAProblem(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		core := newRoutingCore(t)
		silent, err := core.network.Listen("127.0.0.1:5000")
		must(t, err)
		defer func() { _ = silent.Close() }()
		core.start("upstreams: {far: {url: 'http://127.0.0.1:5000/in', timeout: 1m}},").send("demo", "a")
		core.expectProblems("starting")
	})
}
