package jetstream

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/protocol/message"
)

// keyed returns a message born at born.
func keyed(offset int, key string, born time.Time) message.Message {
	m := spooled(offset, offset+1)[0]
	m.Properties, m.BornTimestamp = message.AppendProperty(nil, message.PropertyUniqueKey, key), born.UnixMilli()
	return m
}

func generatedKey(ip string, now time.Time) string {
	return message.NewUniqueKeys(netip.MustParseAddr(ip), 7, func() time.Time { return now }).Next()
}

func TestOnlyGeneratedKeysAreBareIDs(t *testing.T) {
	s, born := must(New(Options{URL: "hub"})), time.Date(2026, 1, 31, 23, 7, 0, 0, time.UTC)
	for key, bare := range map[string]bool{
		generatedKey("10.0.0.1", born):                                      true,
		generatedKey("fd00::1", born.Add(-3*time.Second)):                   true,
		generatedKey("10.0.0.1", born.In(time.FixedZone("", 14*3600))):      true,
		generatedKey("10.0.0.1", born.In(time.FixedZone("", -12*3600))):     true,
		generatedKey("10.0.0.1", born.In(time.FixedZone("", 5*3600+45*60))): true,
		generatedKey("10.0.0.1", born.Add(-5*time.Minute)):                  false,
		"D41D8CD98F00B204E9800998ECF8427E":                                  false,
		"1001":                                                              false,
	} {
		m := keyed(0, key, born)
		h := headersOf(t, s, orders(0, nil), &m)
		if id := h.Get(natsjs.MsgIDHeader); (id == key) != bare || !strings.HasPrefix(id, key) || h.Get(HeaderUniqueKey) != key {
			t.Errorf("key %s: %v", key, h)
		}
	}
}

func TestDistinctDeliveriesHaveDistinctIDs(t *testing.T) {
	type delivery struct {
		edge, upstream, topic, rename, template, key, body string
		shared, downlinked                                 bool
	}
	born := time.Now()
	id := func(d delivery) string {
		s := must(New(Options{URL: "hub", Subject: d.template, SharedStream: d.shared}))
		s.UseLedger(forward.NewLedger(forward.LedgerOptions{Edge: d.edge, Upstream: d.upstream, Epoch: forward.NewEpoch()}))
		m := keyed(0, d.key, born)
		if m.Body = []byte(d.body); d.downlinked {
			m.SetProperty(identity.PropertyVia, "east")
		}
		return headersOf(t, s, forward.Batch{Source: forward.Source{Topic: d.topic}, Topic: d.rename}, &m).Get(natsjs.MsgIDHeader)
	}
	key, seen := generatedKey("10.0.0.1", born), map[string]delivery{}
	for _, d := range []delivery{
		{key: "1"}, {key: "1", edge: "south"}, {key: "1", topic: "b"}, {key: "1", rename: "b"}, {key: "1", template: "x.{topic}"},
		{key: "1 "}, {key: "1\n"}, {key: strings.Repeat("k", 200)}, {key: strings.Repeat("k", 201)},
		{key: key}, {key: key, downlinked: true}, {key: key, downlinked: true, edge: "south"},
		{key: key, shared: true}, {key: key, shared: true, template: "x.{topic}"}, {key: key, shared: true, body: "changed"},
	} {
		got := id(d)
		if other, ok := seen[got]; ok || !headerValue([]byte(got)) {
			t.Errorf("%+v has id %q, as has %+v", d, got, other)
		}
		seen[got] = d
		if d.upstream = "renamed"; id(d) != got {
			t.Errorf("%+v: the id depends on the upstream's name or the epoch", d)
		}
	}
}

// An application can send one message object, with its generated key, to several topics and edges.
func TestNATSStoresAGeneratedKeyOnceForEachEdgeAndTopic(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range orderModes {
		natstest.Bubble(t, func(t *testing.T) {
			j, config := startJetStream(t), edgeStream()
			config.AllowAtomicPublish = tt.atomic
			j.update(config)
			var ms []message.Message
			for i := range 6 {
				ms = append(ms, keyed(i, generatedKey("10.0.0.1", time.Now()), time.Now()))
			}
			for i, d := range []struct {
				edge, topic string
				stored      int
			}{{"north", "a", 6}, {"north", "a", 6}, {"north", "b", 12}, {"south", "a", 18}} {
				s, _ := startSender(t, j, Options{Stream: "EDGE", Order: tt.mode}, new(forwardtest.NoteStore).Open(d.edge))
				forwardAll(t, s, forward.Batch{Source: forward.Source{Topic: d.topic}, Messages: ms}, 2)
				if got := len(j.bodies("EDGE")); got != d.stored || len(s.Stats().Ranges) > 0 {
					t.Errorf("%s, delivery %d: %d messages, want %d; %+v", tt.name, i, got, d.stored, s.Stats().Ranges)
				}
			}
		})
	}
}

func TestNATSReplayIsNotDroppedAsDuplicates(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j := startJetStream(t)
		s, ms := edge(t, j), spooled(0, 5)
		sendAll(t, s, ms)
		s.Ledger().Replay(forward.Source{Topic: "orders"}, 2)
		sendAll(t, s, ms[2:])
		if got := j.bodies("EDGE"); len(got) != 8 {
			t.Errorf("stored %v", got)
		}
	})
}
