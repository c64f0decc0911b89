package mqtt

import (
	"slices"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/forward/forwardtest"
	"github.com/sluicemq/sluice/internal/mqtttest"
)

func TestNewPasswordReconnectsBetweenTwoMessages(t *testing.T) {
	config := mqtttest.Config{Limits: packets.Properties{ReceiveMaximum: new(uint16(5))}}
	for password, connections := range map[string]int{"old": 1, "new": 2} {
		run(t, password, config, Options{User: "edge", Password: "old"}, func(t *testing.T, s site) {
			time.AfterFunc(5*roundTrip/2, func() { s.Features().UseSecret(password) })
			ms := forwardtest.Spooled(0, 60)
			_, err := s.deliver(0, ms, 0)
			if err != nil || !slices.Equal(s.payloads(), forwardtest.Bodies(ms)) || len(s.Stats().Ranges) > 0 || s.server.Counts().Connections != connections {
				t.Errorf("got %v, %v, %+v and %+v", err, s.payloads(), s.Stats(), s.server.Counts())
			}
		})
	}
}
