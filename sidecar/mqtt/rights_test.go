package mqtt

import (
	"sync/atomic"
	"testing"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

func TestFeedKeyStaysWithItsRoute(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.o.Routes = []Route{{"plant/safety/#", "safety"}, {"plant/+/stop", "stops"}, {"#", "mqtt"}}
		l := s.connect(5, "l")
		l.subscribe("#", 0)
		for _, key := range []string{"safety/valve", "safety", "pump/stop", "pump", "line/pump"} {
			m := &message.Message{Body: []byte(key), Properties: message.AppendProperty(nil, message.PropertyKeys, key)}
			s.door.feed(Feed{Topic: "commands", Publish: "plant/{key}"}, m, nil)
		}
		l.gets("pump", "line/pump")
		s.dropped("not-delivered", 3)
	})
}

// revocable is an Ingest whose right to read can be taken away.
type revocable struct {
	Ingest
	revoked atomic.Bool
}

func (r *revocable) MayRead(ingest.Client, string) error {
	if r.revoked.Load() {
		return errDenied
	}
	return nil
}

func TestQueuedMessagesAreNotSentWithoutTheRight(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		rights := &revocable{Ingest: s.o.Ingest}
		s.o.Ingest = rights
		l := s.connect(5, "l", lasting, func(r *request) { r.Properties.ReceiveMaximum = new(uint16(1)) })
		l.subscribe("#", 1)
		p := s.connect(5, "p")
		p.publish(1, 1, "t", "first")
		p.publish(1, 2, "t", "queued")
		first := l.gets("first")
		rights.revoked.Store(true)
		l.ack(packets.PUBACK, first.PacketID)
		l.answered(packets.DISCONNECT, 0, byte(codeNotAuthorized))
		s.connect(5, "l", lasting).silent()
		s.dropped("not-delivered", 1)
	})
}

func TestSubscriberWithAReplacedPasswordIsDisconnectedAndMissesNothing(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		users := func(password string) ingest.Settings {
			return ingest.Settings{"test": {Users: map[string]ingest.User{"plc": {Password: "secret"}, "reader": {Password: password}}}}
		}
		path, err := ingest.New(ingest.Options{Engine: &s.Engine, Settings: users("secret")})
		must(t, err)
		s.o.Ingest, s.o.Absent = path.Door("test"), path.Door("test")
		l := s.connect(5, "l", lasting, as("reader", "secret"))
		l.subscribe("#", 1)
		path.Apply(users("new"))
		s.connect(5, "p", as("plc", "secret")).publish(1, 1, "t", "meanwhile")
		l.answered(packets.DISCONNECT, 0, byte(codeNotAuthorized))
		s.connect(5, "l", lasting, as("reader", "new")).gets("meanwhile")
	})
}
