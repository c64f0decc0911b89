package sidecar

import (
	"iter"
	"slices"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// openRouter comes before the engine, whose gate the router's streams are.
func (s *Sidecar) openRouter(o Options) (err error) {
	routes := upstream.Options{
		Settings: o.Settings, Dir: o.Dir, FS: o.FS, DelayLevels: o.DelayLevels, Logger: o.Logger, EdgeID: o.EdgeID, Delayed: s.pendingDelays,
	}
	if o.Replication != nil {
		routes.Barrier = o.Replication.Barrier
		routes.PeerStreams = o.Replication.PeerStreams
	}
	if s.router, err = upstream.Open(routes, s.spool); err != nil {
		return err
	}
	s.useSenders()
	return nil
}

// useSenders connects the router's senders to the sidecar's parts.
func (s *Sidecar) useSenders() {
	features := s.router.Features()
	for _, f := range features {
		if relay := f.RelayReplies; relay != nil {
			relay(func(clientID string) (forward.Requester, bool) { return s.engine.ClientConn(clientID) })
		}
	}
	s.rings.setUpstreams(features)
}

// attachRouter follows the engine and the topics, whose barriers the lanes ask for.
func (s *Sidecar) attachRouter(o Options) error {
	from := routestatus.Sources{
		Policy: s.router.Streams.Policy, Delayed: s.delayStatus, Upcoming: s.upcoming, Health: o.Health.Roles(health.Process, healthRole),
	}
	if o.Replication != nil {
		from.Replication = o.Replication.Status
	}
	return s.router.Attach(upstream.Role{
		Engine: s.engine, Sidecar: forLanes{s, o.MQTT.Listen != ""}, Status: from,
		IsLocal: func(topic string) bool { return s.Settings().isFetched(topic, s.router.Edge.ID()) },
		Report:  func() *routestatus.Report { return &s.monitor.Snapshot().Report },
	})
}

// isFetched reports whether a downlink stores messages in a topic.
func (s Settings) isFetched(topic, edge string) bool {
	return len(storingIn(s.downlinks(edge), topic)) > 0
}

// forLanes implements lanes.Sidecar.
type forLanes struct {
	s       *Sidecar
	hasMQTT bool
}

// Expired leaves out the ttl of the message's stream, which is the concern of the streams.
func (l forLanes) Expired(m *message.Message) bool {
	return l.s.expiry.Expired(expiry.Of(m.Topic, m.PhysicalOffset, m.Properties))
}

func (l forLanes) Withholds(m *message.Message) bool {
	return l.s.expiry.Withholds(expiry.Of(m.Topic, m.PhysicalOffset, m.Properties))
}

func (l forLanes) Barrier(upstream string, q *spool.Queue) int64 {
	return l.s.topics.barrier(upstream, q)
}

func (l forLanes) Independent(q *spool.Queue) bool { return l.s.topics.counts.keys.IsOriginQueue(q) }

func (l forLanes) Retained() iter.Seq[*message.Message] {
	if !l.hasMQTT {
		return nil
	}
	return func(yield func(*message.Message) bool) { l.s.devices.mqtt.OwnRetained(yield) }
}

func (l forLanes) Fetches(upstream string) bool {
	return slices.ContainsFunc(l.s.downlinks.Status(), func(d downlink.Status) bool { return d.Upstream == upstream && d.State != downlink.Offline })
}

func (l forLanes) TakesCommands(upstream string) bool { return l.s.downlinks.TakesCommands(upstream) }
