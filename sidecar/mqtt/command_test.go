package mqtt

import (
	"context"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
)

// A liveTopic gives a feed what the test sends.
type liveTopic chan message.Message

func (liveTopic) End(string) (ingest.Position, error) { return ingest.Position{0}, nil }

func (c liveTopic) Follow(ctx context.Context, _ string, _ ingest.Position, with ingest.Follower) error {
	for {
		select {
		case m := <-c:
			_ = with.Deliver([]message.Message{m})
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func TestCommandExpiresWhenTheClockIsSetAfterAReboot(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		var host hostclock.Host
		judge, topic := &expiry.Judge{
			Clock: host.Boot(), Count: func(string, string) {},
			Residence: func(int64) time.Duration { return 0 }, StreamTTL: func(string) time.Duration { return 0 },
		}, make(liveTopic)
		s.o.Feeds, s.o.Topics, s.o.Expiry = []Feed{{Topic: "commands", Publish: "valve/{key}"}}, topic, judge
		away, deaf := s.connect(5, "away", lasting), s.connect(4, "deaf", lasting)
		away.subscribe("valve/+", 1)
		deaf.subscribe("valve/+", 1)
		away.vanish()
		for _, ttl := range []string{"10m", "72h"} {
			m := message.Message{Topic: "commands", Body: []byte(ttl)}
			m.SetProperty(message.PropertyKeys, ttl)
			m.SetProperty(mqttprops.Retain, "true")
			m.SetProperty(origin.PropertyFrom, "core")
			m.SetProperty(expiry.PropertyTTL, ttl)
			m.SetProperty(expiry.PropertyFetched, judge.Stamp(m.Topic, time.Minute, time.Now()))
			topic <- m
		}
		deaf.gets("10m", "72h")
		deaf.vanish()
		s.stop()
		time.Sleep(48 * time.Hour)
		host.Set(-48 * time.Hour)
		judge.Clock = host.Boot()
		fresh := s.connect(5, "fresh")
		host.Set(0)
		fresh.subscribe("valve/+", 0)
		fresh.gets("72h")
		s.connect(4, "deaf", lasting).gets("72h")
		s.connect(5, "away", lasting).gets("72h")
	})
}
