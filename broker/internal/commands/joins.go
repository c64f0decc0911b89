package commands

import (
	"context"
	"encoding/json"
	"maps"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// joinTime is the longest time from a gateway's check of a join to its record.
const joinTime = time.Minute

// Joins subscribes each enrolled edge to its topics of commands, from its id's first join on. The starts are
// saved soon; one that a power cut takes is found again by the time of the join.
type Joins struct {
	Access    *access.Control
	Missed    *missed.Table
	Topics    *topics.Table
	Registrar *routing.Registrar

	mu      sync.Mutex
	joining map[string]time.Time // when a gateway has asked about the join of an id that is no member
}

// Watch wraps the route of joins, so that an edge has its starts before it learns that it has joined.
func (j *Joins) Watch(route remoting.Route) remoting.Route {
	serve := route.Handler
	route.Handler = func(ctx context.Context, conn *remoting.Conn, cmd *protocol.Command) (*protocol.Command, error) {
		var req enroll.Request
		if json.Unmarshal(cmd.Body, &req) == nil && req.Uses > 0 {
			j.noteJoin(req.Identity.Edge)
			defer j.finishJoin(req.Identity.Edge)
		}
		return serve(ctx, conn, cmd)
	}
	return route
}

func (j *Joins) noteJoin(edge string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.joining == nil {
		j.joining = map[string]time.Time{}
	}
	maps.DeleteFunc(j.joining, func(_ string, asked time.Time) bool { return time.Since(asked) > joinTime })
	if !j.isMember(edge) && len(j.joining) < fleet.MaxEdges {
		j.joining[edge] = time.Now()
	}
}

// isMember is false also for a revoked id. If that has been retired, its next host must not get the commands of the last one.
func (j *Joins) isMember(edge string) bool { return j.Access.Enrolled(edge) && !j.Access.Revoked(edge) }

// finishJoin does nothing after a mere check, or a refusal.
func (j *Joins) finishJoin(edge string) {
	if !j.isMember(edge) {
		return
	}
	j.expect(edge, func(string) bool { return false })
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.joining, edge)
}

// expect begins the missing subscriptions of an edge. isNewer reports whether a topic is known to be newer than the id.
func (j *Joins) expect(edge string, isNewer func(topic string) bool) {
	j.mu.Lock()
	joining := time.Since(j.joining[edge]) <= joinTime
	j.mu.Unlock()
	for _, topic := range j.Access.CommandTopics(edge) {
		switch {
		case isNewer(topic):
			j.Missed.Expect(topic, edge, func(*spool.Queue) int64 { return 0 })
		case joining:
			j.Missed.Expect(topic, edge, (*spool.Queue).Max)
		default:
			j.Missed.ExpectByTime(topic, edge)
		}
	}
}

// Run makes a pass after each change of the enrollments or the topics.
func (j *Joins) Run(ctx context.Context) {
	var known map[string]bool
	for before := j.Topics.View(); ctx.Err() == nil; {
		began, registered, now := time.Now(), j.Registrar.NextAttempt(), j.Topics.View()
		ids, changed := j.Access.EnrolledIDs()
		for edge := range ids {
			j.expect(edge, func(topic string) bool { return known[edge] && before.Get(topic) == nil })
		}
		before, known = now, ids
		wake.Sleep(ctx, 20*time.Since(began)) // a fleet that joins makes many changes
		for waiting := true; waiting && j.Topics.View() == now; {
			select {
			case <-registered: // that follows each change of the topics
				registered = j.Registrar.NextAttempt()
			case <-changed:
				waiting = false
			case <-ctx.Done():
				return
			}
		}
	}
}
