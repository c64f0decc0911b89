package forwarding

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A relay is a sidecar that forwards every topic to the HTTP input of another.
type relay struct {
	sidecar
	network        *memnet.Network
	rocketMQ, http string
}

func relayAddress(number, input int) string { return fmt.Sprint(linkHost, ":", 9000+10*number+input) }

// startRelay starts a relay that forwards to another number. change may edit the keys of the sidecar and of its upstream.
func startRelay(t *testing.T, network *memnet.Network, number, to int, change func(sidecar, upstream object)) *relay {
	r := &relay{network: network, rocketMQ: relayAddress(number, 0), http: relayAddress(number, 1)}
	r.host = newHost(t, fmt.Sprint("relay ", number), network, configs.Loader{File: filepath.Join(t.TempDir(), "sluice.yaml")})
	upstream := object{"kind": "http", "url": "http://" + relayAddress(to, 1) + "/v1/topics/{topic}/messages"}
	keys := object{
		"edge_id": fmt.Sprint("relay", number), "store": object{"segment": "1MiB", "index": false}, "max_message": "64KiB", "default_queues": 1,
		"inputs":    object{"rocketmq": object{"listen": r.rocketMQ}, "http": object{"listen": r.http}},
		"upstreams": object{"next": upstream}, "routes": []object{{"topics": []string{"*"}, "upstream": "next"}},
	}
	if change != nil {
		change(keys, upstream)
	}
	text, err := json.Marshal(object{"roles": []string{"sidecar"}, "sidecar": keys})
	must(t, err)
	must(t, os.WriteFile(r.loader.File, text, 0o600))
	r.start()
	return r
}

// send stores a message in the topic orders, with pairs of property names and values.
func (r *relay) send(body string, properties ...string) {
	h := &protocol.SendMessageRequest{ProducerGroup: []byte("g"), Topic: []byte(orders), DefaultTopic: []byte(message.TopicAutoCreate), DefaultTopicQueueNums: 1}
	for pair := range slices.Chunk(properties, 2) {
		h.Properties = message.AppendProperty(h.Properties, pair[0], pair[1])
	}
	must(r.t, callWithBody(r.t, r.network, r.rocketMQ, protocol.SendMessage, h, []byte(body)).Err())
}

func (r *relay) messages(topic string) []message.Message {
	return pullAll(r.t, r.network, r.rocketMQ, topic, 0)
}

func (r *relay) wantBodies(want ...string) {
	r.t.Helper()
	var got []string
	for _, m := range r.messages(orders) {
		got = append(got, string(m.Body))
	}
	if !slices.Equal(got, want) {
		r.t.Fatalf("%s has %q, want %q", r.name, got, want)
	}
}

func (r *relay) report() (report status.Report) {
	must(r.t, r.control("GET /v1/status", nil, &report))
	return report
}

func property(m message.Message, name string) string {
	value, _ := message.Property(m.Properties, name)
	return string(value)
}

func TestHTTPInputGetsPropertiesAndGapRecords(t *testing.T) {
	fixture.Slow(t)
	natstest.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		edge := startRelay(t, network, 1, 2, func(sidecar, upstream object) {
			sidecar["streams"], upstream["content_encoding"] = []object{{"name": "s", "topics": []string{orders}, "ttl": "1m"}}, true
		})
		edge.send("expires")
		time.Sleep(2 * time.Minute)
		hub := startRelay(t, network, 2, 3, nil)
		kept := []string{"UNIQ_KEY", "id", "KEYS", "a b", "TAGS", " t\n", "__SHARDINGKEY", "k", "MQTT_TOPIC", "a/b", "SLUICE_SUBJECT", "s"}
		edge.send("\xff\x00", append(kept, "WAIT", "true", "PGROUP", "g", "CORRELATION_ID", "c")...)
		edge.send("delayed", "DELAY", "3")
		time.Sleep(30 * time.Second)

		hub.wantBodies("\xff\x00", "delayed")
		for pair := range slices.Chunk(append(kept, "SLUICE_EDGE", "relay1"), 2) {
			if got := property(hub.messages(orders)[0], pair[0]); got != pair[1] {
				t.Errorf("%s is %q, want %q", pair[0], got, pair[1])
			}
		}
		if gaps := hub.messages(streams.GapTopic); len(gaps) != 1 || property(gaps[0], "SLUICE_ORIGIN") != "relay1" {
			t.Errorf("the gap records are %+v", gaps)
		}
		if report := edge.report(); !report.Drained() || report.Undelivered.Total > 0 {
			t.Errorf("%+v", report.Undelivered)
		}
	})
}

func TestRingOfHTTPUpstreamsStops(t *testing.T) {
	fixture.Slow(t)
	natstest.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		a, b := startRelay(t, network, 1, 2, nil), startRelay(t, network, 2, 1, nil)
		a.send("once")
		time.Sleep(time.Minute)
		a.wantBodies("once")
		b.wantBodies("once")
		if problems := fmt.Sprint(a.report().Problems); !strings.Contains(problems, "routes form a ring") || b.report().Backlog != 1 {
			t.Errorf("a backlog of %d, and %s", b.report().Backlog, problems)
		}
	})
}

func TestRestoredSenderLosesNothingAtAnHTTPInput(t *testing.T) {
	fixture.Slow(t)
	natstest.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		hub, edge := startRelay(t, network, 2, 3, nil), startRelay(t, network, 1, 2, nil)
		edge.send("a")
		time.Sleep(5 * time.Second)
		backup := edge.snapshot(rand.New(rand.NewPCG(1, 1)))
		edge.send("b")
		edge.send("c")
		time.Sleep(5 * time.Second)
		edge.stop()
		edge.dir = backup
		edge.start()
		edge.send("at the offset of b")
		time.Sleep(5 * time.Second)
		hub.wantBodies("a", "b", "c", "at the offset of b")
	})
}

func TestIdleSenderRefillsAWipedHTTPInput(t *testing.T) {
	fixture.Slow(t)
	natstest.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		hub, edge := startRelay(t, network, 2, 3, nil), startRelay(t, network, 1, 2, nil)
		edge.send("a")
		time.Sleep(5 * time.Second)
		hub.stop()
		hub.dir = t.TempDir()
		hub.start()
		time.Sleep(32 * time.Minute)
		hub.wantBodies("a")
	})
}

func TestWrongPasswordAtAnHTTPInputShowsWithoutAMessage(t *testing.T) {
	fixture.Slow(t)
	natstest.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		startRelay(t, network, 2, 3, func(sidecar, _ object) {
			sidecar["inputs"].(object)["http"].(object)["users"] = []object{{"user": "u", "password": "right"}}
		})
		for number, password := range map[int]string{4: "right", 5: "wrong"} {
			edge := startRelay(t, network, number, 2, func(_, upstream object) { upstream["user"], upstream["password"] = "u", password })
			time.Sleep(time.Minute)
			if problems := fmt.Sprint(edge.report().Problems); strings.Contains(problems, "401 Unauthorized") != (password == "wrong") {
				t.Errorf("with the %s password: %s", password, problems)
			}
		}
	})
}

func TestHTTPInputStoresOnlyWithTheNewestTicketAndBeyondTheCursor(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		hub := startRelay(t, network, 2, 3, nil)
		client := &http.Client{Transport: &http.Transport{DialContext: network.DialContext, DisableKeepAlives: true}}
		do := func(method, ticket string, body io.Reader) *http.Response {
			req, err := http.NewRequestWithContext(t.Context(), method, "http://"+hub.http+"/v1/topics/orders/messages", body)
			must(t, err)
			req.Header = http.Header{"Sluice-Edge": {"e"}, "Sluice-Source": {"s"}, "Sluice-Ticket": {ticket}, "Content-Type": {"application/x-ndjson"}}
			resp, err := client.Do(req)
			must(t, err)
			must(t, resp.Body.Close())
			return resp
		}
		open := func() []string { return strings.Fields(do(http.MethodOptions, "", nil).Header.Get("Sluice-Cursor")) }
		line := func(place string) string {
			return fmt.Sprintf(`{"body":%q,"properties":{"SLUICE_SEQ":%[1]q}}`+"\n", place)
		}
		old, ticket := open()[2], open()[2]
		for _, c := range []struct {
			ticket, body string
			want         int
		}{
			{old, line("0/0/7"), 409}, {ticket, line("0/0/7") + line("0/5/8"), 200}, {ticket, line("0/5/8"), 409},
			{ticket, line("0/7/1") + line("0/6/1"), 409}, {ticket, line("0/-1/1"), 400}, {"0", line("0/6/1"), 400},
		} {
			if got := do(http.MethodPost, c.ticket, strings.NewReader(c.body)).StatusCode; got != c.want {
				t.Errorf("%+v: status %d", c, got)
			}
		}
		slow, w := io.Pipe()
		go func() {
			for range 10 { // longer than the time limit of other bodies
				_, _ = io.WriteString(w, strings.Repeat(" ", 16<<10))
				time.Sleep(20 * time.Second)
			}
			_, _ = io.WriteString(w, line("0/6/9"))
			_ = w.Close()
		}()
		do(http.MethodPost, ticket, slow)
		hub.wantBodies("0/0/7", "0/5/8", "0/6/9")
		if cursor := open(); cursor[3] != "7" || cursor[4] != "9" {
			t.Error(cursor)
		}
	})
}
