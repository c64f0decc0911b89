package mqtt

import (
	"testing"
	"testing/synctest"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/storage/mqttstate"
	"github.com/sluicemq/sluice/protocol/message"
)

var disallowedSamples = []string{"\x01", "\n", "\x1f", "\x7f", "\u0085", "\u009f", "\ufdd0", "\ufdef", "\ufffe", "\uffff", "\U0001fffe", "\U0010ffff"}

func TestDisallowedCodePointsAreRejectedInNames(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		p := s.connect(5, "p")
		for _, bad := range disallowedSamples {
			p.publish(1, 1, "t"+bad, "x")
			p.answered(packets.PUBACK, 1, 0x90)
			filter, id, will := p.subscribe(bad, 0), s.connect(5, bad).connack.ReasonCode, s.connect(5, "w", withWill(bad, "x", 0)).connack.ReasonCode
			if filter != 0x8F || id != 0x85 || will != 0x90 {
				t.Errorf("%+q: %#x as a filter, %#x as a client id, %#x as a will's topic", bad, filter, id, will)
			}
		}
		const allowed = " ~\u00a0\ufdcf\ufdf0\ufeff\ufffd\U00010000\U0010fffd"
		p.publish(1, 1, allowed, "a", func(r *request) { r.Properties.ContentType = allowed })
		p.answered(packets.PUBACK, 1, 0)
		s.Expect(t, "a")
	})
}

func TestDisallowedCodePointsInPropertiesAreStoredAndReachNoSubscriber(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		p, l := s.connect(5, "p"), s.connect(5, "l")
		l.subscribe("t", 0)
		for i, bad := range disallowedSamples[1:] { // 0x01 separates stored properties
			p.publish(1, 1, "t", "x", func(r *request) {
				r.Properties = packets.Properties{
					ContentType: bad, ResponseTopic: bad, User: []packets.User{{Key: bad, Value: "v"}, {Key: "k", Value: bad}, {Key: "good", Value: "v"}},
				}
			})
			p.answered(packets.PUBACK, 1, 0)
			l.gets("x").wantOnlyAllowedProperties(t)
			if stored, _ := s.Stored()[i].Property("k"); stored != bad {
				t.Errorf("%+q is stored as %+q", bad, stored)
			}
		}
	})
}

func (pk packet) wantOnlyAllowedProperties(t *testing.T) {
	t.Helper()
	if p := pk.Properties; p.ContentType != "" || p.ResponseTopic != "" || len(p.User) != 1 || p.User[0].Key != "good" {
		t.Errorf("got the properties %s", p)
	}
}

func TestFeedNamesTheOrigin(t *testing.T) {
	f := Feed{Topic: "readings", Publish: "shops/{origin}/readings"}
	if err := f.Check(); err != nil {
		t.Fatal(err)
	}
	forwarded := message.AppendProperty(nil, "SLUICE_EDGE", "shop-1")
	relayed := message.AppendProperty(message.AppendProperty(nil, "SLUICE_EDGE", "site"), "SLUICE_ORIGIN", "till-2")
	for want, properties := range map[string][]byte{"shops/shop-1/readings": forwarded, "shops/till-2/readings": relayed, "shops//readings": nil} {
		if got := f.nameFor(properties); got != want {
			t.Errorf("the MQTT topic is %q, want %q", got, want)
		}
	}
}

func TestFeedOmitsDisallowedPropertiesAndCountsDisallowedTopics(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		l, f := s.connect(5, "l"), Feed{Topic: "commands", Publish: "to/{key}"}
		l.subscribe("#", 0)
		s.door.feed(f, &message.Message{Body: []byte("no"), Properties: message.AppendProperty(nil, message.PropertyKeys, "\uffff")}, nil)
		var properties []byte
		for name, value := range map[string]string{"good": "v", "bad": "\ufffe", "\u0085": "v", mqttprops.Response: "a/#", mqttprops.ContentType: "\xff", mqttprops.Topic: "\ufdd0"} {
			properties = message.AppendProperty(properties, name, value)
		}
		s.door.feed(f, &message.Message{Body: []byte("a"), Properties: properties}, nil)
		l.gets("a").wantOnlyAllowedProperties(t)
		s.dropped("not-delivered", 1)
	})
}

func TestDisallowedCodePointsThatAnOlderReleaseSavedReachNoSubscriber(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.start(true)
		synctest.Wait()
		saved := s.door.store.Create("l", "", s.door.o.SessionExpiry)
		for _, p := range []*publication{
			{Name: "t\uffff", Topic: "mqtt", Payload: []byte("no")},
			{Name: "t", Topic: "mqtt", Payload: []byte("a"), ContentType: "\t", Response: "\x1b", User: []userProperty{{"bad", "\n"}, {"good", "v"}}},
		} {
			s.door.retained.set(p, "")
			saved.Enqueue(mqttstate.Delivery{Message: p.savedForm(), QoS: 1})
		}
		saved.SetWill(&mqttstate.Will{Message: &mqttstate.Message{Name: "w\uffff", Topic: "mqtt", Payload: []byte("no")}, Retain: true})
		s.stop()
		s.retains("#", "a").wantOnlyAllowedProperties(t)
		s.connect(5, "l", lasting).gets("a").wantOnlyAllowedProperties(t)
		for _, cause := range []string{"not-retained", "not-delivered", "not-stored"} {
			s.dropped(cause, 1)
		}
	})
}
