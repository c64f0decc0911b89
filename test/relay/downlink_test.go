package relay

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/test/harness"
)

// settle is how long a pattern may take to notice a change.
const settle = 8 * time.Second

var brokers = map[string]string{"broker-a": "127.0.0.1:10911", "broker-b": "127.0.0.1:10921"}

func (s *site) relay(from string, settings ...string) *nodetest.Node {
	return s.sidecar(3, s.toKafka(), append(settings, "sidecar.upstreams.core="+toCore, fmt.Sprintf("sidecar.downlinks.d={upstream: core, from: %q}", from))...)
}

func (s *site) connect() *client.Client {
	c, err := client.Connect(s.t.Context(), client.Options{Network: s.network, NameServers: []string{"127.0.0.1:9876"}})
	fixture.Must(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// send stores a message at a broker, which creates the topic.
func (s *site) send(c *client.Client, broker, topic, body string) {
	s.t.Helper()
	_, err := c.CallOK(s.t.Context(), brokers[broker], protocol.NewRequest(protocol.SendMessageV2, &protocol.SendMessageRequestV2{
		ProducerGroup: []byte("p"), Topic: []byte(topic), DefaultTopic: []byte(message.TopicAutoCreate), DefaultTopicQueueNums: 1,
	}, []byte(body)))
	fixture.Must(s.t, err)
}

// settled returns the relay's status after the time in which it must notice a change.
func (s *site) settled() (r status.Report) {
	time.Sleep(settle)
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, "http://"+httpInput(3)+"/v1/status", nil)
	fixture.Must(s.t, err)
	request.Close = true
	response, err := harness.HTTPClient(s.network).Do(request)
	fixture.Must(s.t, err)
	fixture.Must(s.t, json.NewDecoder(response.Body).Decode(&r), response.Body.Close())
	return r
}

func (s *site) wantHealthy(topics, stored int64) {
	s.t.Helper()
	r := s.settled()
	if d := r.Downlinks[0]; r.Status != "ok" || *d.Topics != topics || d.Stored != stored {
		s.t.Fatalf("%d topics and %d messages, want %d and %d; problems: %q", *d.Topics, d.Stored, topics, stored, r.Problems)
	}
}

func (s *site) wantOffline(reason string) {
	s.t.Helper()
	if d := s.settled().Downlinks[0]; d.State != downlink.Offline || !strings.Contains(d.LastError, reason) {
		s.t.Fatalf("the downlink is %s (%s), want the reason %q", d.State, d.LastError, reason)
	}
}

func TestPatternFollowsTopicsAndBrokers(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t, "s-1", "s-2")
		s.start("roles=namesrv,broker")
		c := s.connect()
		s.send(c, "broker-a", "other", "x")
		s.relay("s-*")
		s.wantHealthy(0, 0)
		s.send(c, "broker-a", "s-1", "a")
		s.wantHealthy(1, 1)

		second := s.start("roles=broker", "broker.name=broker-b", "broker.listen="+brokers["broker-b"], "broker.namesrv=127.0.0.1:9876")
		s.send(c, "broker-b", "s-1", "b")
		s.send(c, "broker-b", "s-2", "c")
		s.wantHealthy(2, 3)

		for _, address := range brokers {
			fixture.Must(t, admin.DeleteTopic(t.Context(), c, address, "s-1"))
		}
		fixture.Must(t, admin.DeleteTopicRoute(t.Context(), c, "s-1"))
		s.wantHealthy(1, 3)
		s.send(c, "broker-a", "s-1", "d")
		s.send(c, "broker-a", "s-1", "e")
		s.want("s-1", "a", "b", "d", "e")
		s.wantHealthy(2, 5)

		second.Stop()
		s.wantOffline("1 of 2 topics wait; s-2")
	})
}

func TestTopicDeletedWithABacklogIsAGap(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t) // Kafka lacks the topic, so the relay fills up
		s.start("roles=namesrv,broker")
		c := s.connect()
		for range 8 {
			s.send(c, "broker-a", "t", "x")
		}
		s.relay("*", "sidecar.streams=[{name: small, topics: [t], max_messages: 2}]")
		if d := s.settled().Downlinks[0]; d.State != downlink.Blocked || d.Pending == 0 {
			t.Fatalf("the downlink is %+v, want it blocked", d)
		}
		fixture.Must(t, admin.DeleteTopic(t.Context(), c, brokers["broker-a"], "t"), admin.DeleteTopicRoute(t.Context(), c, "t"))
		if problems := fmt.Sprint(s.settled().Problems); !strings.Contains(problems, "may have missed messages of t") {
			t.Errorf("the problems are %s, want a gap", problems)
		}
	})
}

func TestChangedPatternRepeatsNothing(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, data := newSite(t, "s-1"), "data="+t.TempDir()
		s.start("roles=namesrv,broker")
		c := s.connect()
		for i, from := range []string{"s-1", "s-*", "*", "s-1"} {
			s.send(c, "broker-a", "s-1", fmt.Sprint(i))
			relay := s.relay(from, data)
			if problems := s.settled().Problems; len(problems) > 0 {
				t.Errorf("with %s the problems are %q", from, problems)
			}
			relay.Stop()
		}
		s.want("s-1", "0", "1", "2", "3")
	})
}

func TestRelayThatHasLostItsStoreSaysSo(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t, "t", "u", "SLUICE_GAPS")
		s.start("roles=namesrv,broker")
		c := s.connect()
		s.send(c, "broker-a", "t", "x")
		s.send(c, "broker-a", "u", "x")
		old := s.relay("*", "data="+t.TempDir())
		s.wantHealthy(2, 2)
		old.Stop()
		s.relay("*", "data="+t.TempDir())
		if problems := s.settled().Problems; len(problems) != 1 || !strings.Contains(problems[0], "has a new store") {
			t.Errorf("the problems are %q, want one gap", problems)
		}
	})
}

func TestStarRelaysKeysAndGapRecordsWithoutALoop(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t, "t", "SLUICE_GAPS")
		s.sidecar(1, toCore, "sidecar.streams=[{name: brief, topics: [brief], ttl: 1s}]")
		post(t, s.network, httpInput(1), "brief", `{"body": "expires"}`)
		post(t, s.network, httpInput(1), "t", `{"body": "a"}`+"\n"+`{"body": "b", "key": "k"}`+"\n"+`{"body": "c", "ordering_key": "o"}`)
		time.Sleep(settle)
		s.start("roles=namesrv,broker")
		for _, topic := range []string{"%RETRY%g", "%DLQ%g"} {
			fixture.Must(t, admin.CreateTopic(t.Context(), s.connect(), brokers["broker-a"], protocol.TopicConfig{
				TopicName: topic, ReadQueueNums: 1, WriteQueueNums: 1, Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag}))
		}
		s.relay("*", `sidecar.routes=[{topics: ["*"], upstream: out}, {topics: ["*"], upstream: core}]`)
		for i, r := range s.want("t", "a", "b", "c") {
			if want := []string{"", "k", "o"}[i]; string(r.Key) != want {
				t.Errorf("%s has the key %q, want %q", r.Value, r.Key, want)
			}
		}
		time.Sleep(2 * time.Minute)
		s.wantHealthy(2, 4)
		if gaps := s.kafka.Records("SLUICE_GAPS"); len(gaps) != 1 || header(gaps[0], origin.Property) != "edge-1" {
			t.Errorf("the gap records are %v, want one of edge-1", gaps)
		}
		if looped := s.settled().Downlinks[0].Looped; looped != 0 {
			t.Errorf("%d messages have gone back to the core", looped)
		}
	})
}

func TestPatternKeepsTheOrderOfAQueueWithoutKeys(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t, "t")
		s.start("roles=namesrv,broker")
		c, bodies := s.connect(), strings.Split("abcdefghijklmnop", "")
		for _, body := range bodies {
			s.send(c, "broker-a", "t", body)
		}
		s.relay("*")
		partition := s.want("t", bodies...)[0].Partition
		for i, r := range s.kafka.Records("t") {
			if string(r.Value) != bodies[i] || r.Partition != partition {
				t.Errorf("record %d is %s in partition %d, want %s in %d", i, r.Value, r.Partition, bodies[i], partition)
			}
		}
	})
}

func TestSubjectOutsideTheStreamIsReported(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		up, _ := s.jetStream()
		s.sidecar(3, up, "sidecar.downlinks.d={upstream: out, from: commands.all, to: t}")
		s.wantOffline("the stream has the subjects [S.*], but not commands.all")
	})
}
