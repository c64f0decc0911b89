package node_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A routingCore is a name server and an unreplicated broker whose file has the keys in member.more, with a Kafka cluster behind it.
type routingCore struct {
	member
	network *memnet.Network
	kafka   *kafkatest.Cluster
}

func newRoutingCore(t *testing.T, settings ...string) *routingCore {
	c := &routingCore{member: member{t: t}, network: memnet.New()}
	c.kafka = kafkatest.Start(t, c.network, kafkatest.Options{Topics: []string{"demo", streams.GapTopic}, MaxBytes: 40 << 10, LimitPlain: true})
	c.options = nodetest.Options(c.network, t.TempDir(), append([]string{"roles=namesrv,broker", "reload.watch=false"}, settings...)...)
	c.options.Loader.File = filepath.Join(t.TempDir(), "sluice.yaml")
	return c
}

func kafkaRoute(kafka *kafkatest.Cluster) string {
	return fmt.Sprintf("upstreams: {lake: {url: %q, backoff: {min: 10ms, max: 1s}}}, routes: [{topics: [demo], upstream: lake}],", kafka.URL())
}

func (c *routingCore) start(keys string) *routingCore {
	fixture.WriteFile(c.t, c.options.Loader.File, "broker: {"+keys+"}")
	c.Node = nodetest.StartWith(c.t, c.options)
	return c
}

func (c *routingCore) change(keys string) error {
	fixture.WriteFile(c.t, c.options.Loader.File, "broker: {"+keys+"}")
	_, err := c.Reload(c.t.Context())
	return err
}

// send stores messages in the first queue of a topic, and gives routes and retention some seconds.
func (c *routingCore) send(topic string, bodies ...string) {
	c.t.Helper()
	conn := connect(c.t, client.Options{Network: c.network})
	must(c.t, admin.CreateTopic(c.t.Context(), conn, c.Addr(node.Broker), oneQueue(topic)))
	time.Sleep(time.Second)
	c.sendAndClose(conn, topic, bodies)
}

// sendAndClose sends messages through a connection, closes it, and waits some seconds.
func (c *routingCore) sendAndClose(conn *client.Client, topic string, bodies []string) {
	c.t.Helper()
	producer, err := conn.NewProducer(client.ProducerOptions{Group: "test"})
	must(c.t, err)
	for _, body := range bodies {
		_, err := producer.Send(c.t.Context(), client.NewMessage(topic, []byte(body)))
		must(c.t, err)
		synctest.Wait() // a full store rejects a producer that is half a segment ahead of the saves that retention has asked for
	}
	must(c.t, conn.Close())
	time.Sleep(15 * time.Second)
}

func (m *member) processReport() (r monitor.Report) {
	m.t.Helper()
	m.controlJSON("GET", "/v1/status", &r)
	return r
}

func (m *member) expectProblems(codes ...string) {
	m.t.Helper()
	var got []string
	r := m.processReport()
	for _, p := range r.Health {
		got = append(got, p.Code)
	}
	slices.Sort(got)
	if !slices.Equal(got, codes) {
		m.t.Fatalf("want the problems %q, have %q", codes, r.Problems)
	}
}

func valuesAt(kafka *kafkatest.Cluster, topic string) (values []string) {
	for _, r := range kafka.Records(topic) {
		values = append(values, strings.TrimRight(string(r.Value), " "))
	}
	slices.Sort(values)
	return values
}

func (c *routingCore) expectAtKafka(want ...string) {
	c.t.Helper()
	if got := valuesAt(c.kafka, "demo"); !slices.Equal(got, want) {
		c.t.Fatalf("Kafka has %.20q, want %q", got, want)
	}
}

// padded returns n numbered bodies of 3,000 bytes, which is below the size that clients compress, and their numbers.
func padded(first, n int) (bodies, numbers []string) {
	for i := range n {
		numbers = append(numbers, fmt.Sprintf("%05d", first+i))
		bodies = append(bodies, fmt.Sprintf("%-3000s", numbers[i]))
	}
	return bodies, numbers
}

func TestReloadGivesABrokerItsFirstRoute(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		core := newRoutingCore(t).start("")
		edge := nodetest.Start(t, core.network, t.TempDir(), "roles=sidecar", "sidecar.edge_id=shop-1")
		post(t, core.network, edge, "before")
		time.Sleep(20 * time.Second)
		core.expectControl("GET", "/v1/upstreams", http.StatusNotFound)
		if files, _ := filepath.Glob(filepath.Join(node.StoreDir(core.Config(), "broker"), "edge.json*")); len(files) > 0 {
			t.Errorf("a broker without routes has %q", files)
		}

		must(t, core.change(kafkaRoute(core.kafka)))
		post(t, core.network, edge, "later")
		core.send("other", "not routed")
		core.expectAtKafka("before", "later")
		for _, r := range core.kafka.Records("demo") {
			headers := map[string]string{}
			for _, h := range r.Headers {
				headers[h.Key] = string(h.Value)
			}
			if headers["SLUICE_ORIGIN"] != "shop-1" || !strings.HasPrefix(headers["SLUICE_EDGE"], "broker-a-") {
				t.Errorf("want the edge as the origin and the broker as the sender, have %q", headers)
			}
		}
		core.expectProblems("unrouted-topic")
		core.expectControl("GET", "/metrics", http.StatusOK, `sluice_lane_forwarded_messages_total{upstream="lake"} 2`)

		must(t, core.change(""))
		core.send("demo", "while a roll-back is possible")
		core.expectProblems()
		time.Sleep(11 * time.Minute)
		core.send("demo", "after the route")
		core.expectProblems()
		core.expectAtKafka("before", "later")
	})
}

func TestRemovedRouteOfABrokerKeepsWhatCameAfterItsDrain(t *testing.T) {
	fixture.Slow(t)
	for name, accept := range map[string]func(*routingCore){
		"during an outage": func(core *routingCore) { core.send("demo", "late") },
		"with a delay": func(core *routingCore) {
			producer, err := connect(core.t, client.Options{Network: core.network}).NewProducer(client.ProducerOptions{Group: "test"})
			must(core.t, err)
			m := client.NewMessage("demo", []byte("late"))
			m.Properties = message.AppendProperty(m.Properties, message.PropertyTimerDelayMillis, "60000")
			_, err = producer.Send(core.t.Context(), m)
			must(core.t, err)
			time.Sleep(time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				core := newRoutingCore(t)
				core.start(kafkaRoute(core.kafka)).send("demo", "early")
				drain := httptest.NewRecorder()
				core.ControlHandler().ServeHTTP(drain, httptest.NewRequestWithContext(t.Context(), "POST", "/v1/upstreams/drain", strings.NewReader(`{"upstream":"lake"}`)))
				expectResponse(t, "the drain", drain.Code, drain.Body.String(), http.StatusOK, nil)
				core.kafka.Stop()
				accept(core)
				must(t, core.change(""))
				time.Sleep(12 * time.Minute) // longer than a removed route waits for a roll-back
				core.expectProblems("orphaned-backlog")

				core.kafka.Restart()
				must(t, core.change(kafkaRoute(core.kafka)))
				time.Sleep(time.Minute)
				core.expectAtKafka("early", "late")
				core.expectProblems()
			})
		})
	}
}

func TestBrokersRouteDoesNotDelayAMessageAgain(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		core := newRoutingCore(t)
		core.start(kafkaRoute(core.kafka)).send("demo", "at once")
		producer, err := connect(t, client.Options{Network: core.network}).NewProducer(client.ProducerOptions{Group: "test"})
		must(t, err)
		inAMinute := fmt.Sprint(time.Now().Add(time.Minute).UnixMilli())
		for name, value := range map[string]string{"DELAY": "5", "TIMER_DELAY_MS": "60000", "TIMER_DELAY_SEC": "60", "TIMER_DELIVER_MS": inAMinute} {
			m := client.NewMessage("demo", []byte(name))
			m.Properties = message.AppendProperty(m.Properties, name, value)
			_, err := producer.Send(t.Context(), m)
			must(t, err)
		}
		time.Sleep(55 * time.Second)
		core.expectAtKafka("at once")
		time.Sleep(15 * time.Second)
		core.expectAtKafka("DELAY", "TIMER_DELAY_MS", "TIMER_DELAY_SEC", "TIMER_DELIVER_MS", "at once")
	})
}

func TestBrokerKeepsAndReplaysDeadLetters(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		core := newRoutingCore(t)
		large := fmt.Sprintf("%-50000s", "large")
		core.start(kafkaRoute(core.kafka)).send("demo", "a", large, "z")
		core.expectAtKafka("a", "z")
		core.Stop()
		core.start(kafkaRoute(core.kafka))
		time.Sleep(15 * time.Second)
		core.expectProblems("dead-letters")

		must(t, core.change(strings.Replace(kafkaRoute(core.kafka), "upstream: lake", "upstream: lake, body: shortened", 1)))
		core.expectControl("POST", "/v1/dlq/replay", http.StatusOK)
		time.Sleep(15 * time.Second)
		core.expectAtKafka("a", "shortened", "z")
		core.expectProblems()
	})
}

func TestAgeSparesWhatABrokersRouteHasNotSent(t *testing.T) {
	fixture.Slow(t)
	for name, age := range map[string]string{"store": "broker.store.max_age=1m", "topic": "broker.store.topic_max_age=[{topics: [demo], max_age: 1m}]"} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				core := newRoutingCore(t, age, "broker.store.segment=128KiB", "broker.max_message=16KiB")
				bodies, numbers := padded(0, 150)
				core.kafka.Stop()
				core.start(kafkaRoute(core.kafka)).send("demo", bodies...)
				time.Sleep(3 * time.Minute)
				core.Stop()
				core.start("") // a slip in the file costs nothing either
				time.Sleep(3 * time.Minute)
				core.expectProblems("orphaned-backlog")

				core.kafka.Restart()
				must(t, core.change(kafkaRoute(core.kafka)))
				time.Sleep(3 * time.Minute)
				core.expectAtKafka(numbers...)
				core.expectProblems()
				conn := connect(t, client.Options{Network: core.network})
				oldest, err := conn.MinOffset(t.Context(), protocol.MessageQueue{Topic: "demo", BrokerName: "broker-a"})
				must(t, err)
				if oldest < 100 {
					t.Errorf("the sent messages from offset %d on are still there", oldest)
				}
			})
		})
	}
}

func TestFullBrokerWarnsOfABacklogAndReportsItsLoss(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		core := newRoutingCore(t, "broker.store.segment=128KiB", "broker.store.max_bytes=384KiB", "broker.max_message=16KiB", "broker.auto_create_topic=false", deleteUnread)
		core.kafka.Stop()
		bodies, numbers := padded(0, 300)
		core.start(kafkaRoute(core.kafka)).send("demo", bodies[:20]...)
		core.expectProblems("upstream-offline")
		core.send("demo", bodies[20:50]...)
		core.expectProblems("backlog-at-risk", "upstream-offline")
		core.send("demo", bodies[50:200]...)
		core.expectProblems("backlog-at-risk", "backlog-deleted", "upstream-offline")
		core.Stop()
		core.start("").send("demo", bodies[200:]...) // deletes while nothing can record it
		core.Stop()

		core.kafka.Restart()
		core.start(kafkaRoute(core.kafka))
		time.Sleep(2 * time.Minute)
		arrived := valuesAt(core.kafka, "demo")
		lost := len(numbers) - len(arrived)
		core.expectAtKafka(numbers[lost:]...)
		core.expectProblems("backlog-deleted")
		core.expectControl("GET", "/v1/status", http.StatusOK, fmt.Sprintf("has deleted %d messages", lost))
		var recorded int
		for _, value := range valuesAt(core.kafka, streams.GapTopic) {
			var gap streams.Gap
			must(t, json.Unmarshal([]byte(value), &gap))
			if gap.Topic == "demo" && gap.Cause == streams.StoreFull {
				recorded += int(gap.Count)
			}
		}
		if recorded != lost {
			t.Errorf("the destination has gap records for %d messages, and lacks %d", recorded, lost)
		}

		core.expectControl("POST", monitor.DismissRoute+"?subject=routes", http.StatusOK, "backlog-deleted")
		core.Stop()
		core.start(kafkaRoute(core.kafka))
		time.Sleep(15 * time.Second)
		core.expectProblems()
	})
}

func TestDeletedTopicLeavesAGapAtABrokersRoute(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		core := newRoutingCore(t)
		core.kafka.Stop()
		core.start(kafkaRoute(core.kafka)).send("demo", "a", "b", "c")
		conn := connect(t, client.Options{Network: core.network})
		must(t, admin.DeleteTopic(t.Context(), conn, core.Addr(node.Broker), "demo"))
		if _, text := core.control("GET", "/v1/upstreams"); strings.Contains(text, `"topic":"demo"`) {
			t.Errorf("the status still has the topic: %s", text)
		}
		core.kafka.Restart()
		core.send("demo", "new")
		core.expectAtKafka("new")
		var gaps streams.Gaps
		core.controlJSON("GET", "/v1/gaps", &gaps)
		if lost := gaps.Lost[streams.DefaultStream]; len(lost) != 1 || lost[streams.Deleted].Messages != 3 {
			t.Errorf("want 3 messages lost with their topic, have %+v", lost)
		}
	})
}

func TestCoresThatRouteToEachOtherComeToRest(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const otherNamesrv = "127.0.0.1:19876"
		core := newRoutingCore(t)
		other := nodetest.Start(t, core.network, t.TempDir(), "roles=namesrv,broker", "namesrv.listen="+otherNamesrv, "broker.namesrv="+otherNamesrv,
			"broker.listen=127.0.0.1:20911", "broker.name=other", "broker.upstreams.back.namesrv="+namesrvAddr)
		core.start("upstreams: {other: {namesrv: ['"+otherNamesrv+"']}}").send("demo", "once")
		time.Sleep(time.Minute)
		if here, there := core.Broker().Totals().Stored, other.Broker().Totals().Stored; here != 2 || there != 1 {
			t.Errorf("want the message at the other core, and one copy back; they have stored %d and %d", here, there)
		}
	})
}

func TestBrokersRoutesDeliverOnceThroughRoleChanges(t *testing.T) {
	fixture.Slow(t)
	for name, way := range switches {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			network := memnet.New()
			kafka := kafkatest.Start(t, network, kafkatest.Options{Topics: []string{"demo"}})
			nodetest.Start(t, network, t.TempDir(), "roles=namesrv")
			p := newPair(t, network, "broker")
			p.master.more, p.slave.more = kafkaRoute(kafka), kafkaRoute(kafka)
			p.start()
			second := &routingCore{member: member{t: t}}
			second.options = nodetest.Options(network, t.TempDir(), "roles=broker", "broker.name=broker-b", "broker.listen=127.0.0.1:0")
			second.options.Loader.File = filepath.Join(t.TempDir(), "sluice.yaml")
			second.start(kafkaRoute(kafka))

			conn := connect(t, client.Options{Network: network})
			for _, addr := range []string{p.master.Addr(node.Broker), second.Addr(node.Broker)} {
				must(t, admin.CreateTopic(t.Context(), conn, addr, oneQueue("demo")))
			}
			var want []string
			send := func(n int) {
				awaitMaster(t, conn, &second.member, "demo")
				awaitMaster(t, conn, p.master, "demo")
				producer, err := conn.NewProducer(client.ProducerOptions{Group: fmt.Sprint("test-", len(want)), Timeout: longWait})
				must(t, err)
				for range n {
					want = append(want, fmt.Sprintf("%03d", len(want)))
					_, err := producer.Send(t.Context(), client.NewMessage("demo", []byte(want[len(want)-1])))
					must(t, err)
				}
			}
			send(20) // the cursors are saved later than the role changes
			p.switchRoles(way)
			kafka.Stop()
			send(20)
			p.switchRoles(way)
			kafka.Restart()
			send(20)

			eventually(t, func() error {
				for _, m := range []*member{p.master, &second.member} {
					if r := m.processReport(); r.Forwarding() == nil || !r.Forwarding().Drained() || len(r.Problems) > 0 {
						return fmt.Errorf("not drained: %q", r.Problems)
					}
				}
				return nil
			})
			if got := valuesAt(kafka, "demo"); !slices.Equal(got, want) {
				t.Errorf("Kafka has %q, want %q", got, want)
			}
			p.slave.expectControl("GET", "/v1/upstreams", http.StatusServiceUnavailable, "run the command at the master")
		})
	}
}
