package sidecar

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// maxUnroutedLogged is how many unrouted topics a process names in its log.
const maxUnroutedLogged = 100

// unroutedTopics finds the topics whose messages nothing forwards or consumes.
type unroutedTopics struct {
	parts *forwarding
	log   *slog.Logger
	read  sync.Map // names of the topics that HTTP or MQTT clients have read since the start

	// Owned by the caller of logNew.
	logged  map[string]bool
	checked int64 // the dispatched log offset at the last look
}

func (u *unroutedTopics) open(parts *forwarding, log *slog.Logger) {
	u.parts, u.log, u.logged = parts, log, map[string]bool{}
}

// noteReader records that a client of the HTTP or MQTT input reads a topic.
func (u *unroutedTopics) noteReader(topic string) {
	if _, known := u.read.Load(topic); known {
		return
	}
	if t, ok := u.parts.engine.Topics().Get(topic); ok {
		u.read.Store(t.Name, nil)
	}
}

// list returns the unrouted topics by name. It does not wait for the disk.
func (u *unroutedTopics) list() (found []status.UnroutedTopic) {
	s, retained := u.parts, map[string]int64{}
	delayed := s.engine.Delays().PendingByTopic()
	for q := range s.spool.Queues() {
		// Forwarders, orphaned backlogs and retain_for groups all have cursors.
		if n := q.DispatchedMax() - q.Min(); (n > 0 || delayed[q.Topic()] > 0) && len(q.Cursors()) > 0 {
			delete(delayed, q.Topic())
		} else if n > 0 {
			retained[q.Topic()] += n
		}
	}
	for topic, n := range delayed {
		retained[topic] += n
	}
	for _, topic := range slices.Sorted(maps.Keys(retained)) {
		if !s.isOfApplications(topic) {
			continue
		}
		if _, read := u.read.Load(topic); !read && len(s.lanes.Readers(topic)) == 0 && !s.engine.HasConsumers(topic) {
			found = append(found, status.UnroutedTopic{Topic: topic, Messages: retained[topic], Local: s.isLocal(topic)})
		}
	}
	return found
}

// isOfApplications is false for the topics that Sluice fills by itself.
func (s *forwarding) isOfApplications(topic string) bool {
	return lanes.Forwarded(topic) && !message.IsSystemTopic(topic) && topic != streams.GapTopic && (!s.inBroker || !lanes.StaysInBroker(topic))
}

// isLocal reports whether a topic is meant for consumers, which may come later. Those of a broker include its edges.
func (s *forwarding) isLocal(topic string) bool {
	isForEdges := s.inBroker && lookup.IsCommandTopic(topic)
	return isForEdges || s.settings.Load().local(topic, s.edge.ID())
}

// local reports whether the settings show that a topic is meant for consumers on this host.
func (s Settings) local(topic, edge string) bool {
	return len(storingIn(s.downlinks(edge), topic)) > 0 || len(s.Lanes) == 0 || topic == s.DeadLetters.NoticeTopic
}

// logNew logs each unrouted topic once. Calls must not overlap.
func (u *unroutedTopics) logNew(ctx context.Context) {
	dispatched := u.parts.spool.Dispatched()
	if dispatched == u.checked || len(u.logged) == maxUnroutedLogged {
		return
	}
	u.checked = dispatched
	for _, t := range u.list() {
		if u.logged[t.Topic] {
			continue
		}
		level := slog.LevelWarn
		if t.Local {
			level = slog.LevelInfo
		}
		u.log.Log(ctx, level, "no route forwards the topic and no consumer reads it; its messages stay here", "topic", t.Topic)
		if u.logged[t.Topic] = true; len(u.logged) == maxUnroutedLogged {
			u.log.Log(ctx, level, "not logging further topics without a route or consumer; see 'sluice status'")
			return
		}
	}
}
