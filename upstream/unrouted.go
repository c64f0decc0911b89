package upstream

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/routestatus"
	"github.com/sluicemq/sluice/upstream/streams"
)

// maxUnroutedLogged is how many unrouted topics a process names in its log.
const maxUnroutedLogged = 100

// UnroutedTopics finds the topics whose messages nothing forwards or consumes.
type UnroutedTopics struct {
	router *Router
	read   sync.Map // names of the topics that HTTP or MQTT clients have read since the start

	// Owned by the caller of LogNew.
	logged  map[string]bool
	checked int64 // the dispatched log offset at the last look
}

// NoteReader records that a client of the HTTP or MQTT input reads a topic.
func (u *UnroutedTopics) NoteReader(topic string) {
	if u.IsRead(topic) {
		return
	}
	if t, ok := u.router.role.Engine.Topics().Get(topic); ok {
		u.read.Store(t.Name, nil)
	}
}

// IsRead reports whether NoteReader has been called for a topic since it was last deleted.
func (u *UnroutedTopics) IsRead(topic string) bool {
	_, read := u.read.Load(topic)
	return read
}

// Forget drops the readers of a deleted topic.
func (u *UnroutedTopics) Forget(topic string) { u.read.Delete(topic) }

// list returns the unrouted topics by name. It does not wait for the disk.
func (u *UnroutedTopics) list() (found []routestatus.UnroutedTopic) {
	r := u.router
	retained := map[string]int64{}
	delayed := r.role.Engine.Delays().PendingByTopic()
	for q := range r.spool.Queues() {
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
		if !r.isOfApplications(topic) {
			continue
		}
		if !u.IsRead(topic) && len(r.Lanes.Readers(topic)) == 0 && !r.role.Engine.HasConsumers(topic) {
			found = append(found, routestatus.UnroutedTopic{Topic: topic, Messages: retained[topic], Local: r.isLocal(topic)})
		}
	}
	return found
}

// isOfApplications is false for the topics that Sluice fills by itself.
func (r *Router) isOfApplications(topic string) bool {
	return lanes.Forwarded(topic) && !message.IsSystemTopic(topic) && topic != streams.GapTopic && (r.role.Broker == nil || !lanes.StaysInBroker(topic))
}

// isLocal reports whether a topic is meant for consumers, which may come later.
func (r *Router) isLocal(topic string) bool {
	s := r.Settings()
	return len(s.Lanes) == 0 || topic == s.DeadLetters.NoticeTopic || r.role.IsLocal(topic)
}

// LogNew logs each unrouted topic once. Calls must not overlap.
func (u *UnroutedTopics) LogNew(ctx context.Context) {
	dispatched := u.router.spool.Dispatched()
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
		u.router.o.Logger.Log(ctx, level, "no route forwards the topic and no consumer reads it; its messages stay here", "topic", t.Topic)
		if u.logged[t.Topic] = true; len(u.logged) == maxUnroutedLogged {
			u.router.o.Logger.Log(ctx, level, "not logging further topics without a route or consumer; see 'sluice status'")
			return
		}
	}
}
