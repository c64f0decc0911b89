package sidecar

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/rocketmq"
	"github.com/sluicemq/sluice/upstream/routestatus"
	"github.com/sluicemq/sluice/upstream/streams"
)

// senderTo returns a sender to the broker or sidecar behind a name server address.
func senderTo(t *testing.T, namesrv string) forward.Sender {
	t.Helper()
	sender, err := rocketmq.New(rocketmq.Options{NameServers: []string{namesrv}, Network: network})
	if err != nil {
		t.Fatal(err)
	}
	return sender
}

func (i *instance) commitOrder(half protocol.SendMessageResponse) {
	i.t.Helper()
	_, offset, _ := message.ParseOffsetID(half.MsgID)
	end := &protocol.EndTransactionRequest{ProducerGroup: []byte("p"), TranStateTableOffset: half.QueueOffset, CommitLogOffset: offset, CommitOrRollback: 8}
	if err := i.request(protocol.EndTransaction, end, nil).Err(); err != nil {
		i.t.Fatal(err)
	}
}

// readOrders returns what a consumer of "orders" gets at the broker or sidecar behind a name server address.
func readOrders(t *testing.T, namesrv string) (all []*message.Message) {
	t.Helper()
	for _, queue := range (&cluster{t: t, namesrv: namesrv}).read("orders") {
		all = append(all, queue...)
	}
	return all
}

// TestLevelAndTransactionShowEverywhere sends through two sidecars in a row to a broker. Consumers of all
// three see DELAY and TRAN_MSG, and the level is waited for once, wherever that happens.
func TestLevelAndTransactionShowEverywhere(t *testing.T) {
	fixture.Slow(t)
	for _, outage := range []time.Duration{0, 40 * time.Second} {
		bubble(t, func(t *testing.T) {
			broker := startCluster(t)
			relay := start(t, t.TempDir(), core(senderTo(t, broker.namesrv)), slowRetries(oneQueue(10)))
			edge := start(t, t.TempDir(), core(senderTo(t, relay.sidecar.RocketMQAddr().String())), slowRetries(oneQueue(10)))
			if outage > 0 {
				broker.stop()
			}
			due := time.Now().Add(30 * time.Second)
			edge.mustSendOrder("level", "DELAY=4")
			edge.commitOrder(edge.mustSendOrder("commit", "TRAN_MSG=true PGROUP=p UNIQ_KEY=k"))
			if time.Sleep(outage); outage > 0 {
				broker.start()
			}
			time.Sleep(time.Until(due.Add(29 * time.Second)))
			for where, addr := range map[string]string{"edge": edge.sidecar.RocketMQAddr().String(), "relay": relay.sidecar.RocketMQAddr().String(), "broker": broker.namesrv} {
				got := map[string]string{}
				for _, m := range readOrders(t, addr) {
					p := message.ParseProperties(m.Properties)
					got[string(m.Body)] += fmt.Sprint(p["DELAY"], ",", p["TRAN_MSG"], ",", p["__transactionId__"], ",", p["REAL_TOPIC"])
					if string(m.Body) == "level" && m.StoreTimestamp < due.UnixMilli() {
						t.Errorf("%s: the delayed message came early", where)
					}
				}
				if fmt.Sprint(got) != "map[commit:,true,k, level:4,,,orders]" {
					t.Errorf("outage of %v, %s: consumers see %v", outage, where, got)
				}
			}
		})
	}
}

func TestKeptLevelIsNotForwardedAsADelay(t *testing.T) {
	bubble(t, func(t *testing.T) {
		up := newScript(nil)
		s := start(t, t.TempDir(), core(withoutTimer{up}), oneQueue(10))
		s.mustSendOrder("waits here", "DELAY=3")
		_, err := s.sidecar.ingest.Door("downlink").Put(t.Context(), ingest.Client{Trusted: true}, "orders", []ingest.Message{{Body: []byte("has waited"), WaitedLevel: 18}})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(11 * time.Second)
		if got := len(up.of("orders/0")); got != 2 {
			t.Errorf("the upstream has %d messages, want 2", got)
		}
		var levels []string
		for _, m := range readOrders(t, s.sidecar.RocketMQAddr().String()) {
			level, _ := m.Property(message.PropertyDelay)
			levels = append(levels, level)
		}
		if fmt.Sprint(levels) != "[18 3]" {
			t.Errorf("local consumers see the levels %q", levels)
		}
	})
}

// TestAcceptedPropertiesFitUpstream: the longest properties that a sidecar accepts reach a broker, also
// through a second sidecar, and one byte more is rejected at once.
func TestAcceptedPropertiesFitUpstream(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		broker := startCluster(t)
		relay := start(t, t.TempDir(), core(senderTo(t, broker.namesrv)), oneQueue(10))
		edge := start(t, t.TempDir(), core(senderTo(t, relay.sidecar.RocketMQAddr().String())), func(s *setup) { s.EdgeID = strings.Repeat("e", 64) })
		limits := map[string]int{"": 32255, "DELAY=1 ": 31743, "TIMER_DELAY_SEC=1 ": 31743, "TRAN_MSG=true PGROUP=p ": 31743, "TRAN_MSG=true PGROUP=p DELAY=1 ": 31743}
		for kind, limit := range limits {
			full := kind + "long=" + strings.Repeat("v", limit-len(kind)-len("long="))
			if r := edge.sendOrder("x", full+"v"); r.ResponseCode() != protocol.MessageIllegal || !strings.Contains(r.Remark, fmt.Sprint(limit)) {
				t.Errorf("%q with one byte too many: %v", kind, r.Err())
			}
			if sent := edge.mustSendOrder("x", full); strings.Contains(kind, "TRAN_MSG") {
				edge.commitOrder(sent)
			}
		}
		if code, text := edge.post("/v1/topics/orders/messages", "text/plain", "x", "X-Sluice-Key", strings.Repeat("v", 32255)); code/100 != 4 {
			t.Errorf("HTTP with long properties: %d %s", code, text)
		}
		time.Sleep(time.Minute)
		if got := readOrders(t, broker.namesrv); len(got) != len(limits) {
			t.Errorf("the broker has %d messages, want %d", len(got), len(limits))
		}
	})
}

func TestUnforwardableMessagesAreRejected(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := start(t, t.TempDir(), core(newScript(nil)), oneQueue(10))
		for _, c := range []struct{ body, properties, cause string }{
			{"x", "INNER_NUM=2", "INNER_NUM"},
			{"x", "DELAY=-99999999999", "DELAY"},
			{"x", "TIMER_DEL_UNIQKEY=k", "delivery time"},
			{"", "INNER_MULTI_DISPATCH=%LMQ%a", "needs a body"},
		} {
			if r := s.sendOrder(c.body, c.properties); r.ResponseCode() != protocol.MessageIllegal || !strings.Contains(r.Remark, c.cause) {
				t.Errorf("%s: %v", c.properties, r.Err())
			}
		}
		for name, m := range map[string]ingest.Message{
			"inner batch":      {Properties: []ingest.Property{{Name: "INNER_NUM", Value: "2"}}},
			"compression type": {SysFlag: message.Compressed | message.CompressionMask},
			"long properties":  {Key: strings.Repeat("k", 32255)},
			"text that grows":  {Key: strings.Repeat("k\xff", 10_000), Delay: time.Second},
		} {
			if _, err := s.sidecar.ingest.Door("mqtt").Put(t.Context(), ingest.Client{Trusted: true}, "orders", []ingest.Message{m}); !ingest.Permanent(err) {
				t.Errorf("%s: %v", name, err)
			}
		}
		s.wantLocal()
	})
}

// gapSummary returns the sums of the gap records by topic and cause.
func (i *instance) gapSummary() string {
	sums := map[string]int64{}
	for _, g := range i.sidecar.router.Streams.Gaps().Gaps {
		sums[g.Topic+" "+string(g.Cause)] += g.Count
	}
	return fmt.Sprint(sums)
}

func TestDroppedOneWaySendsGetGapRecords(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		stalled := newScript(func(int, string, []message.Message) verdict { return verdict{err: errScripted} })
		s := start(t, t.TempDir(), core(stalled), withPolicy(streams.Policy{MaxMessages: 1, WhenFull: streams.Reject}))
		s.mustSendOrder("fills the stream", "")
		c := remoting.NewClient(remoting.ClientOptions{Network: network})
		running(t, c.Run)
		oneWay := func(topic, properties string, body []byte) {
			h := &protocol.SendMessageRequest{
				ProducerGroup: []byte("p"), Topic: []byte(topic), DefaultTopic: []byte(message.TopicAutoCreate), Properties: []byte(properties), Batch: len(body) > 1,
			}
			if err := c.OneWay(t.Context(), s.sidecar.RocketMQAddr().String(), protocol.NewRequest(protocol.SendMessage, h, body)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		entry, _ := message.AppendBatchEntry(nil, &message.Message{Body: []byte("x")})
		oneWay("other", "", []byte("s"))
		oneWay("orders", "DELAY\x01soon", []byte("x"))
		oneWay("no.topic", "", []byte("x"))
		oneWay("orders", "", entry)
		s.sidecar.ingest.Apply(ingest.Settings{rocketName: {Users: map[string]ingest.User{"u": {Password: "secret"}}}})
		oneWay("orders", "", append(entry, entry...))
		time.Sleep(time.Minute)
		if got, want := s.gapSummary(), "map[ refused:1 orders denied:2 orders refused:1 orders unavailable:1]"; got != want {
			t.Errorf("gaps %s, want %s", got, want)
		}
		for _, input := range s.sidecar.ingest.Status() {
			if input.Name == rocketName && input.Figures.AllDropped() != 5 {
				t.Errorf("the input's figures are %+v", input.Figures)
			}
		}
	})
}

func TestDeletedTopicFreesItsDelayedQuotaAtOnce(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		dir, up, policy := t.TempDir(), newScript(nil), withPolicy(streams.Policy{MaxMessages: 2})
		s := start(t, dir, core(up), policy)
		s.mustSendOrder("old", "TIMER_DELAY_SEC=100")
		time.Sleep(11 * time.Second) // the timer saves its counts
		half := s.mustSendOrder("old", "TRAN_MSG=true PGROUP=p")
		s.mustSendOrder("old", "DELAY=5")
		if err := s.request(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "orders"}, nil).Err(); err != nil {
			t.Fatal(err)
		}
		if got := s.gapSummary(); got != "map[orders topic-deleted:2]" {
			t.Errorf("gaps after the deletion: %s", got)
		}
		s.mustSendOrder("new", "TIMER_DELAY_SEC=200")
		s.commitOrder(half)
		synctest.Wait()
		s.stop()
		s = start(t, dir, core(up), policy)
		for _, wait := range []time.Duration{time.Second, 120 * time.Second} { // before and after the old ones are due
			time.Sleep(wait)
			if got := s.sidecar.Status().Delayed; got != (routestatus.Delayed{Upstream: 1}) {
				t.Errorf("delayed: %+v", got)
			}
		}
		time.Sleep(90 * time.Second)
		s.wantLocal("new")
		if got := s.gapSummary(); got != "map[orders topic-deleted:3]" {
			t.Errorf("gaps at the end: %s", got)
		}
	})
}
