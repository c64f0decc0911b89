package mqtt

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

func TestSubscriberGetsWhatItMissedInOrderWithinItsReceiveMaximum(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		p, l := s.connect(4, "p"), s.connect(5, "l", lasting)
		l.subscribe("t", 1)
		for n := range 20 {
			if p.publish(1, 1, "t", fmt.Sprint(n)); n == 4 {
				l.vanish()
			}
		}
		l = s.connect(5, "l", lasting, func(pk *request) { pk.Properties.ReceiveMaximum = new(uint16(1)) })
		for n := range 20 {
			pk := l.gets(fmt.Sprint(n))
			if l.ack(packets.PUBACK, pk.PacketID); pk.Duplicate != (n <= 4) || !l.connack.SessionPresent {
				t.Errorf("message %d: %+v", n, pk)
			}
		}
	})
}

func TestQoS2DeliveryResumesWithPubrel(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		l := s.connect(4, "l", lasting)
		l.subscribe("t", 2)
		s.connect(4, "p").publish(2, 1, "t", "a")
		id := l.gets("a").PacketID
		l.publish(1, id, "other", "the same id in the other direction")
		l.answered(packets.PUBACK, id, 0)
		l.ack(packets.PUBREC, id)
		l.answered(packets.PUBREL, id, 0)
		l = s.connect(4, "l", lasting)
		l.answered(packets.PUBREL, id, 0)
		l.ack(packets.PUBCOMP, id)
		s.connect(4, "l", lasting).silent()
	})
}

func TestSubscriberThatDoesNotReadHoldsUpNobody(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.o.MaxQueued = 20_000
		p, l, began := s.connect(4, "p"), s.connect(4, "l"), time.Now()
		s.connect(4, "deaf").subscribe("t", 0)
		l.subscribe("t", 0)
		for range 400 {
			p.publish(1, 1, "t", "x")
			p.answered(packets.PUBACK, 1, 0)
			l.gets("x")
		}
		if f := s.door.Figures(); time.Since(began) > 0 || f.Dropped["not-delivered"] == 0 || f.WaitingBytes > 11_000 {
			t.Errorf("after %s: %+v", time.Since(began), f)
		}
	})
}

func TestOrphanedSessionsEndWithTheirQueues(t *testing.T) {
	fixture.Slow(t)
	for name, end := range map[string]func(*site){
		"expiry":      func(*site) { time.Sleep(73 * time.Hour) },
		"clean start": func(s *site) { s.connect(4, "l").vanish() },
		"too many": func(s *site) {
			time.Sleep(time.Second)
			for n := range 3 {
				s.connect(4, fmt.Sprint(n), lasting).vanish()
			}
		},
	} {
		bubble(t, func(t *testing.T, s *site) {
			s.o.MaxConnections = 3
			s.o.SessionExpiry = 72 * time.Hour
			p, l := s.connect(4, "p"), s.connect(4, "l", lasting)
			l.subscribe("t", 1)
			l.vanish()
			p.publish(1, 1, "t", "a")
			end(s)
			l = s.connect(4, "l", lasting)
			p.publish(1, 1, "t", "b")
			if l.silent(); l.connack.SessionPresent || s.door.Figures().WaitingBytes != 0 {
				t.Errorf("%s: the session is still there", name)
			}
		})
	}
}

func TestSubscriptionOptions(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		p, l := s.connect(5, "p"), s.connect(5, "l", func(pk *request) { pk.Properties.MaximumPacketSize = new(uint32(100)) })
		options := func(pk *request) {
			pk.filter.NoLocal, pk.filter.RetainAsPublished, pk.filter.RetainHandling = true, true, packets.RetainSendOnSubscribeIfNew
			pk.Properties.SubscriptionIdentifier = new(7)
		}
		l.subscribe("t", 1, options)
		l.publish(0, 0, "t", "own")
		p.publish(1, 1, "t", strings.Repeat("large", 20))
		p.publish(0, 0, "t", "a", retain)
		if pk := l.gets("a"); !pk.Retain || valueOf(pk.Properties.SubscriptionIdentifier) != 7 {
			t.Errorf("got %+v", pk)
		}
		l.subscribe("t", 1, options)
		l.raw([]byte("\xa2\x06\x00\x01\x00\x00\x01t")...)
		l.expect(packets.UNSUBACK)
		p.publish(0, 0, "t", "b")
		l.silent()
		if code := l.subscribe("a+/b", 0); code != 0x8F {
			t.Errorf("a bad filter: %#x", code)
		}
	})
}

func TestSharedSubscriptionGoesToOneWhoIsThere(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		a, b, away := s.connect(5, "a"), s.connect(4, "b"), s.connect(5, "away", lasting)
		for _, l := range []*peer{a, b, away} {
			l.subscribe("$share/g/t", 1)
		}
		away.vanish()
		p := s.connect(4, "p")
		for range 100 {
			p.publish(1, 1, "t", "x")
		}
		if len(a.came)+len(b.came) != 100 || len(a.came)*len(b.came) == 0 {
			t.Errorf("they got %d and %d", len(a.came), len(b.came))
		}
	})
}

func TestWills(t *testing.T) {
	for name, tt := range map[string]struct {
		delay uint32
		end   func(*site, *peer)
		after time.Duration // negative: never
	}{
		"broken":               {0, func(_ *site, p *peer) { p.vanish() }, 0},
		"silent":               {0, func(_ *site, p *peer) { time.Sleep(9 * time.Second); p.ack(packets.PUBACK, 1) }, 24 * time.Second},
		"disconnect":           {0, func(_ *site, p *peer) { p.raw(0xe0, 0) }, -1},
		"disconnect with will": {0, func(_ *site, p *peer) { p.raw(0xe0, 1, 4) }, 0},
		"taken over":           {0, func(s *site, p *peer) { s.connect(5, "p", lasting); p.answered(packets.DISCONNECT, 0, 0x8E) }, takeOverDelay},
		"delayed":              {30, func(_ *site, p *peer) { p.vanish() }, 30 * time.Second},
		"beyond the session":   {300, func(_ *site, p *peer) { p.vanish() }, 40 * time.Second},
		"back in time":         {30, func(s *site, p *peer) { p.vanish(); s.connect(5, "p", lasting) }, -1},
		"back with no session": {30, func(s *site, p *peer) { p.vanish(); s.connect(5, "p") }, 0},
	} {
		bubble(t, func(t *testing.T, s *site) {
			s.o.SessionExpiry = 40 * time.Second
			l, began := s.connect(4, "l"), time.Now()
			l.subscribe("alarm/p", 0)
			tt.end(s, s.connect(5, "p", lasting, withWill("alarm/p", name, tt.delay), func(pk *request) { pk.connect.KeepAlive = 10 }))
			if tt.after < 0 {
				time.Sleep(time.Hour)
				l.silent()
				s.Expect(t)
				return
			}
			l.gets(name)
			m := s.Expect(t, name)[0]
			if _, marked := message.Property(m.Properties, mqttprops.Will); !marked || m.Topic != "alarms" || time.Since(began) != tt.after {
				t.Errorf("%s: after %s in %s with %q", name, time.Since(began), m.Topic, m.Properties)
			}
			l.subscribe("alarm/p", 0)
			l.gets(name)
		})
	}
}

// guarded keeps the user guest from the topic alarms.
type guarded struct{ Ingest }

func (g guarded) MayRead(c ingest.Client, topic string) error { return g.MaySend(c, topic) }

func (guarded) MaySend(c ingest.Client, topic string) error {
	if c.User == "guest" && topic == "alarms" {
		return protocol.Errorf(protocol.NoPermission, "no")
	}
	return nil
}

func TestCredentialsAndRights(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.o.Ingest = guarded{s.Door(t, ingest.DoorSettings{Users: map[string]ingest.User{"plc": {Password: "a"}, "guest": {Password: "b"}}})}
		p, guest := s.connect(4, "p", as("plc", "a")), s.connect(4, "g", as("guest", "b"))
		for stranger, code := range map[*peer]byte{
			s.connect(4, "p"): 5,
			s.connect(5, "p", as("plc", "b"), withWill("t", "x", 0)):         0x86,
			s.connect(4, "p", as("guest", "b"), withWill("alarm/x", "x", 0)): 5,
			s.connect(5, "p", as("guest", "b"), withWill("alarm/x", "x", 0)): 0x87,
		} {
			if stranger.expect(hungUp); stranger.connack.ReasonCode != code {
				t.Errorf("CONNACK %#x, want %#x", stranger.connack.ReasonCode, code)
			}
		}
		p.publish(0, 0, "alarm/x", "retained", retain)
		guest.subscribe("#", 0)
		guest.subscribe("$share/g/alarm/#", 0)
		p.publish(0, 0, "alarm/x", "live")
		p.publish(0, 0, "t", "public")
		guest.gets("public")
		s.Expect(t, "retained", "live", "public")
	})
}

func TestUsersWithOneClientIDHaveASessionEach(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		ann, eve := as("ann", "x"), as("eve", "x")
		p, first := s.connect(4, "p"), s.connect(4, "l", lasting, ann)
		first.subscribe("t", 1)
		second := s.connect(4, "l", lasting, eve)
		p.publish(0, 0, "t", "a")
		first.gets("a")
		second.silent()

		first.vanish()
		p.publish(1, 1, "t", "b")
		s.connect(4, "l", eve).silent() // a clean start ends only her own session
		s.connect(4, "l", lasting, ann).gets("b")
	})
}
