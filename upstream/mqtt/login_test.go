package mqtt

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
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

// A redirected network leads every address to one server in memory.
type redirected struct {
	*memnet.Network
	to string
}

func (r redirected) Dial(ctx context.Context, _ string) (net.Conn, error) {
	return r.Network.Dial(ctx, r.to)
}

func TestAWSGetsOneConnectASecond(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network, last := memnet.New(), time.Time{}
		server := mqtttest.Start(t, network, mqtttest.Config{Reject: func(byte, string) ([]byte, bool) {
			if time.Since(last) < time.Second {
				t.Errorf("two CONNECTs are %s apart", time.Since(last))
			}
			last = time.Now()
			return nil, true
		}})
		d, err := New(Options{URL: "mqtt://iot.amazonaws.com.invalid", Network: redirected{network, server.Address()}})
		fixture.Must(t, err)
		for range 3 {
			wantError(t, d.probe(t.Context()), "without a CONNACK")
		}
	})
}

func TestAWSGetsQoS1InPlaceOf2(t *testing.T) {
	for _, version := range []string{"5", "3.1.1"} {
		fixture.Bubble(t, func(t *testing.T) {
			network := memnet.New()
			server := mqtttest.Start(t, network, mqtttest.Config{})
			d, err := New(Options{URL: "mqtt://iot.amazonaws.com.invalid", Network: redirected{network, server.Address()}, Version: version, QoS: 2})
			fixture.Must(t, err)
			forwardtest.Run(t, d)
			forwardtest.SendAll(t, d, with())
			if got := server.Messages(); got[0].QoS != 1 || d.batchLimit() != windowAWS || len(d.problems("aws")) != 1 {
				t.Errorf("got %v, a window of %d and the problems %v", got, d.batchLimit(), d.problems("aws"))
			}
		})
	}
}

func TestAutoTreatsSilenceAsARejection(t *testing.T) {
	run(t, "3.1.1 only", mqtttest.Config{Ignores5: true}, Options{}, func(t *testing.T, s site) {
		if _, err := s.deliver(0, with(), 0); err != nil || s.primary().version != mqtt311 {
			t.Errorf("got %v", err)
		}
	})
	run(t, "once 5 has worked", mqtttest.Config{}, Options{}, func(t *testing.T, s site) {
		fixture.Must(t, s.probe(t.Context()))
		s.server.Configure(func(c *mqtttest.Config) { c.Ignores5 = true })
		s.Reset(forward.Reconnect)
		if err := s.probe(t.Context()); !errors.Is(err, forward.ErrUnanswered) {
			t.Errorf("got %v", err)
		}
	})
}
