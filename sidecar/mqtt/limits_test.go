package mqtt

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

func (s *site) showsLimits(limits ...string) {
	s.t.Helper()
	synctest.Wait()
	ingesttest.ExpectLimits(s.t, s.o.Ingest.(*ingest.Door), limits...)
}

func stateTopic(n int) string { return fmt.Sprintf("zigbee2mqtt/0x%016x/state", n) }

// sendSubscribeAll subscribes to count state topics in one packet of MQTT 5.
func (p *peer) sendSubscribeAll(count int) {
	r := packets.Subscribe{PacketID: 1, Properties: new(packets.Properties)}
	for n := range count {
		r.Subscriptions = append(r.Subscriptions, packets.SubOptions{Topic: stateTopic(n)})
	}
	p.raw(append5(nil, &r)...)
}

func TestThousandsOfSubscriptionsFitAndSurviveARestart(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		server := s.connect(5, "automation", lasting)
		server.sendSubscribeAll(maxSubscriptions)
		server.expect(packets.SUBACK)
		s.stop()

		server = s.connect(5, "automation", lasting)
		s.connect(4, "plug").publish(0, 0, stateTopic(maxSubscriptions-1), "on")
		server.gets("on")
		s.showsLimits()
		if code := server.subscribe("one/more", 0); code != 0x97 {
			t.Errorf("beyond the limit: %#x", code)
		}
		if code := s.connect(5, "other").subscribe("one/more", 0); code != 0 {
			t.Errorf("another session: %#x", code)
		}
		s.showsLimits("subscriptions")
	})
}

func TestThousandsOfRetainedValuesReachANewSubscriber(t *testing.T) {
	const count = 8000
	bubble(t, func(_ *testing.T, s *site) {
		gateway := s.connect(4, "gateway")
		for n := range count {
			gateway.publish(0, 0, fmt.Sprintf("homeassistant/sensor/%016x/value/config", n), strings.Repeat("x", 900), retain)
		}
		server := s.connect(4, "automation")
		server.subscribe("homeassistant/#", 0)
		for range count {
			server.expect(packets.PUBLISH)
		}
		s.showsLimits()
	})
}

func TestDefaultOfMaxRetainedFitsASubscribersQueue(t *testing.T) {
	for queued, want := range map[int]int{0: 16 << 20, 16 << 20: 8 << 20, 1 << 30: 16 << 20} {
		o := Options{MaxQueued: queued}
		o.setDefaults()
		if o.MaxRetained != want {
			t.Errorf("max_queued %d: %d", queued, o.MaxRetained)
		}
	}
}

func TestLimitsAreInTheStatus(t *testing.T) {
	large, deep := strings.Repeat("x", 2000), strings.Repeat("a/", mostLevels)
	manyProperties := func(r *request) { r.Properties.User = make([]packets.User, mostUserProperties+1) }
	alias := func(r *request) { r.Properties.TopicAlias = new(uint16(maxAliases + 1)) }
	for name, tt := range map[string]struct {
		limit  string
		exceed func(*site, *peer)
	}{
		"packet":            {"max_packet", func(s *site, p *peer) { p.publish(0, 0, "t", strings.Repeat("x", s.o.MaxPacket)) }},
		"retained at QoS 0": {"max_retained", func(_ *site, p *peer) { p.publish(0, 0, "t", large, retain) }},
		"retained at QoS 1": {"max_retained", func(_ *site, p *peer) { p.publish(1, 1, "t", large, retain) }},
		"queue":             {"max_queued", func(_ *site, p *peer) { p.subscribe("t", 0); p.publish(0, 0, "t", large) }},
		"shared queue":      {"max_queued", func(_ *site, p *peer) { p.subscribe("$share/g/t", 1); p.publish(1, 1, "t", large) }},
		"connections":       {"max_connections", func(s *site, _ *peer) { s.connect(5, "second"); s.dial(5) }},
		"topic":             {"topics", func(_ *site, p *peer) { p.publish(0, 0, deep, "x") }},
		"will":              {"topics", func(s *site, _ *peer) { s.dial(5).sendConnect("w", withWill(deep, "x", 0)) }},
		"filter":            {"subscriptions", func(_ *site, p *peer) { p.subscribe(deep, 0) }},
		"filters at once":   {"subscriptions", func(_ *site, p *peer) { p.sendSubscribeAll(maxSubscriptions + 1) }},
		"client id":         {"client ids", func(s *site, _ *peer) { s.dial(5).sendConnect(large) }},
		"user properties":   {"properties", func(_ *site, p *peer) { p.publish(0, 0, "t", "x", manyProperties) }},
		"alias":             {"topic aliases", func(_ *site, p *peer) { p.publish(0, 0, "t", "x", alias) }},
		"absent sessions": {"sessions", func(s *site, _ *peer) {
			for _, id := range []string{"a", "b", "c"} {
				s.connect(5, id, lasting).vanish()
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(_ *testing.T, s *site) {
				s.o.MaxPacket = 1 << 20
				s.o.MaxQueued = 2000
				s.o.MaxConnections = 2
				tt.exceed(s, s.connect(5, "p"))
				s.showsLimits(tt.limit)
			})
		})
	}
}
