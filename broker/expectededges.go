package broker

import (
	"context"
	"encoding/json"
	"maps"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// joinTime is the longest time from a gateway's check of a join to its record.
const joinTime = time.Minute

// expectedEdges subscribes each enrolled edge to its topics of commands, from its id's first join on. The starts are
// saved soon; one that a power cut takes is found again by the time of the join.
type expectedEdges struct {
	*core
	mu      sync.Mutex
	joining map[string]time.Time // when a gateway has asked about the first join of an id
}

// watchJoins wraps the route of joins, so that an edge has its starts before it learns that it has joined.
func (e *expectedEdges) watchJoins(route remoting.Route) remoting.Route {
	serve := route.Handler
	route.Handler = func(ctx context.Context, conn *remoting.Conn, cmd *protocol.Command) (*protocol.Command, error) {
		var req enroll.Request
		if json.Unmarshal(cmd.Body, &req) == nil && req.Uses > 0 {
			e.noteJoin(req.Identity.Edge)
			defer e.finishJoin(req.Identity.Edge)
		}
		return serve(ctx, conn, cmd)
	}
	return route
}

func (e *expectedEdges) noteJoin(edge string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.joining, func(_ string, asked time.Time) bool { return time.Since(asked) > joinTime })
	if !e.access.Enrolled(edge) && len(e.joining) < fleet.MaxEdges {
		e.joining[edge] = time.Now()
	}
}

// finishJoin does nothing after a mere check, or a refusal.
func (e *expectedEdges) finishJoin(edge string) {
	if !e.access.Enrolled(edge) {
		return
	}
	e.expect(edge, func(string) bool { return false })
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.joining, edge)
}

// expect begins the missing subscriptions of an edge. isNewer reports whether a topic is known to be newer than the id.
func (e *expectedEdges) expect(edge string, isNewer func(topic string) bool) {
	e.mu.Lock()
	joining := time.Since(e.joining[edge]) <= joinTime
	e.mu.Unlock()
	for _, topic := range e.access.CommandTopics(edge) {
		switch {
		case isNewer(topic):
			e.missed.Expect(topic, edge, func(*spool.Queue) int64 { return 0 })
		case joining:
			e.missed.Expect(topic, edge, (*spool.Queue).Max)
		default:
			e.missed.ExpectByTime(topic, edge)
		}
	}
}

// run makes a pass after each change of the enrollments or the topics.
func (e *expectedEdges) run(ctx context.Context) {
	var known map[string]bool
	for before := e.topics.View(); ctx.Err() == nil; {
		began, registered, now := time.Now(), e.registrar.NextAttempt(), e.topics.View()
		ids, changed := e.access.EnrolledIDs()
		for edge := range ids {
			e.expect(edge, func(topic string) bool { return known[edge] && before.Get(topic) == nil })
		}
		before, known = now, ids
		wake.Sleep(ctx, 20*time.Since(began)) // a fleet that joins makes many changes
		for waiting := true; waiting && e.topics.View() == now; {
			select {
			case <-registered: // that follows each change of the topics
				registered = e.registrar.NextAttempt()
			case <-changed:
				waiting = false
			case <-ctx.Done():
				return
			}
		}
	}
}
