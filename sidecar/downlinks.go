package sidecar

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/checkpoints"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/sidecar/internal/commands/tracking"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/spool"
)

func (s *Sidecar) openDownlinks(o Options, sp *spool.Spool) (err error) {
	s.checkpoints, err = checkpoints.Open(state.NewFileWithDir(o.FS, filepath.Join(o.Dir, checkpoints.Path), o.Logger), s.router.Streams)
	if err != nil {
		return err
	}
	for name := range o.Upstreams {
		s.checkpoints.FormerEdges = s.router.Edge.Ledger(name).Edges()[1:] // the same for all
	}
	var retained downlink.Retained
	if o.MQTT.Listen != "" {
		retained = mqttRetained{&s.devices}
	}
	s.downlinks, err = downlink.New(downlink.Options{
		Retained: retained,
		Settings: o.settings().downlinks(s.router.Edge.ID()), Edge: s.router.Edge.ID(), Flush: barrier(sp), Logger: o.Logger,
		Dir: filepath.Join(o.Dir, "downlinks"), MaxMessage: o.MaxMessage, Checkpoints: s.checkpoints, Expiry: s.expiry, Commands: s.commands,
		Position: func(cursor landing.ID) (int64, int64, bool) { return s.ingest.Door(ingest.Downlink).Position(cursor) },
		Put: func(ctx context.Context, topic string, messages []ingest.Message) error {
			s.waiting.Add(topic)
			_, err := s.ingest.Door(ingest.Downlink).Put(ctx, ingest.Client{Trusted: true}, topic, messages)
			return err
		},
	})
	return err
}

// mqttRetained passes calls to the MQTT input, which is opened after the downlinks.
type mqttRetained struct{ *devices }

func (r mqttRetained) Retain(m *message.Message) { r.mqtt.Retain(m) }

func (r mqttRetained) RetainedSince(name string, logOffset int64) bool {
	return r.mqtt.RetainedSince(name, logOffset)
}

// openCommands opens the tracker, which asks the engine only after New has opened all parts.
func (s *Sidecar) openCommands(o Options) (err error) {
	s.commands, err = tracking.Open(tracking.Options{
		File: state.NewFileWithDir(o.FS, filepath.Join(o.Dir, tracking.Path), o.Logger), Spool: s.spool, Expiry: s.expiry, Logger: o.Logger,
		Crashed: s.spool.Crashed() || o.Replication != nil,
		Groups:  func(q *spool.Queue) map[string]outcome.Position { return s.engine.GroupPositions(q) },
		Queues:  s.queueCount,
	})
	return err
}

// newExpiry returns the rule for the stored commands. It is asked only after New has opened all parts.
func (s *Sidecar) newExpiry() *expiry.Judge {
	return &expiry.Judge{
		Clock: s.spool.Clock(), Residence: s.router.Streams.Residence,
		StreamTTL: func(topic string) time.Duration { return s.router.Streams.Policy(topic).TTL },
		Count:     func(upstream, topic string) { s.downlinks.CountExpired(upstream, topic) },
	}
}

// expired is broker.Options.Expired.
func (s *Sidecar) expired(v message.View) bool {
	return s.expiry.Expired(s.expiry.WithStream(expiry.Of(v.Topic(), v.PhysicalOffset(), v.Properties())))
}

// withholds is broker.Options.Withholds.
func (s *Sidecar) withholds(v message.View) bool {
	expired := s.expiry.Withholds(s.expiry.WithStream(expiry.Of(v.Topic(), v.PhysicalOffset(), v.Properties())))
	if expired {
		s.commands.Withheld(tracking.StampOf(v.Properties()), v.PhysicalOffset())
	}
	return expired
}

// downlinks completes the subscriptions with the edge's id, and with the sender and the back-off of their upstreams.
func (s Settings) downlinks(edge string) downlink.Settings {
	all := downlink.Settings{}
	for name, sub := range s.Downlinks {
		up := s.Upstreams[sub.Upstream]
		sub.Sender, sub.MinBackoff, sub.MaxBackoff = up.Sender, up.Backoff.Min, up.Backoff.Max
		sub.From, sub.Tags = identity.Expand(sub.From, edge), identity.Expand(sub.Tags, edge)
		sub.AddPrefix, sub.RemovePrefix = identity.Expand(sub.AddPrefix, edge), identity.Expand(sub.RemovePrefix, edge)
		sub.Group = identity.ExpandGroup(sub.Group, edge)
		all[name] = sub
	}
	return all
}

// mqtt completes the settings of the MQTT input with the downlinks whose messages it publishes.
func (s Settings) mqtt(edge string) mqtt.Settings {
	complete := s.MQTT
	complete.Bridges = slices.Clone(complete.Bridges)
	for _, sub := range s.downlinks(edge) {
		if sub.KeepsTopics() {
			complete.Bridges = append(complete.Bridges, mqtt.Bridge{Topic: sub.To, Upstream: sub.Upstream})
		}
	}
	return complete
}
