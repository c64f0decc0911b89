package upstream

import (
	"cmp"
	"context"
	"net/http"
	"path"
	"slices"

	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A ReconcileRequest chooses what POST /v1/reconcile compares; the zero value chooses all.
type ReconcileRequest struct {
	Upstream string `json:"upstream,omitempty"`
	Topic    string `json:"topic,omitempty"` // pattern of local names
	Last     int64  `json:"last,omitempty"`  // messages of each queue

	// With a selection, the answer has legs in place of queues, and tables are asked too.
	lanes.Selection
	// ToCore limits a selection to the routes to the core that has enrolled the edge. Topic then has the names there.
	ToCore bool `json:"to_core,omitempty"`
}

// A Reconciliation is its answer.
type Reconciliation struct {
	Edge   string            `json:"edge"`
	Queues []edge.Comparison `json:"queues"`
	Legs   []Leg             `json:"legs,omitempty"`
}

func (r *Router) serveReconcile(req *http.Request) (any, error) {
	var ask ReconcileRequest
	if err := control.Read(req, &ask); err != nil {
		return nil, err
	}
	return r.Reconcile(req.Context(), ask)
}

// Reconcile compares the chosen queues with what their upstreams hold.
func (r *Router) Reconcile(ctx context.Context, ask ReconcileRequest) (Reconciliation, error) {
	answer := Reconciliation{Edge: r.Edge.ID(), Queues: []edge.Comparison{}}
	if ask.Selection != (lanes.Selection{}) || ask.ToCore {
		var err error
		answer.Legs, err = r.reconcileSelection(ctx, ask)
		return answer, err
	}
	for _, c := range r.spool.Cursors() {
		course, ok := r.Lanes.Course(c.Name, c.Topic)
		chosen, _ := path.Match(cmp.Or(ask.Topic, "*"), c.Topic)
		if !ok || !chosen || cmp.Or(ask.Upstream, c.Name) != c.Name {
			continue
		}
		lane, err := r.laneOf(c, course, edge.Dropped)
		if err != nil {
			return Reconciliation{}, err
		}
		answer.Queues = append(answer.Queues, r.Edge.Reconcile(ctx, lane, cmp.Or(ask.Last, edge.MaxCompared)))
	}
	if len(answer.Queues) == 0 && ask.Upstream+ask.Topic != "" {
		return Reconciliation{}, control.Errorf(http.StatusBadRequest, "no route has that upstream and topic; 'sluice status' shows the routes")
	}
	return answer, ctx.Err()
}

// gapsOf returns the gaps of a cursor's queue and upstream.
func (r *Router) gapsOf(c spool.CursorInfo, course lanes.Course) []streams.Gap {
	return slices.DeleteFunc(r.Streams.Gaps().Gaps, func(g streams.Gap) bool {
		ours := cmp.Or(g.Upstream, c.Name) == c.Name || slices.Contains(course.Formerly, g.Upstream)
		return g.Former || g.Topic != c.Topic || g.Queue != c.QueueID || g.Group != "" || !ours
	})
}

// laneOf describes a cursor's route, and gathers why it has passed messages without sending them. ifSuperseded is the excuse
// of a superseded message.
func (r *Router) laneOf(c spool.CursorInfo, course lanes.Course, ifSuperseded edge.Verdict) (edge.Lane, error) {
	letters, err := r.Letters.List(deadletters.Selection{Upstream: c.Name, Topic: c.Topic})
	parked := map[int64]bool{}
	for _, l := range letters {
		if l.Queue == c.QueueID {
			parked[l.Offset] = true
		}
	}
	bundles := slices.DeleteFunc(letters, func(l deadletters.Letter) bool { return l.More == 0 || l.Queue != c.QueueID })
	superseded := r.Lanes.Superseded(c.Name, r.spool.Queue(c.Topic, c.QueueID))
	gaps := slices.DeleteFunc(r.gapsOf(c, course), func(g streams.Gap) bool { return superseded != nil && g.Cause == streams.Superseded })
	lane := edge.Lane{
		Queue: r.spool.Queue(c.Topic, c.QueueID), Settled: c.Offset, Upstreams: course.Upstreams,
		Topic: course.Topic, Rewrites: course.Rewrites, Wants: course.Wants,
	}
	lane.Excuse = func(m *message.Message) edge.Verdict {
		if parked[m.QueueOffset] {
			return edge.Parked
		}
		if !course.Wants(m) || r.role.Sidecar != nil && r.role.Sidecar.Expired(m) {
			return edge.Filtered
		}
		for i := range bundles {
			if b := &bundles[i]; b.Offset < m.QueueOffset && m.QueueOffset <= b.Last && b.More > 0 {
				b.More--
				return edge.Parked
			}
		}
		if superseded != nil && superseded(m) {
			return ifSuperseded
		}
		for i := range gaps {
			// A gap may have fewer messages than its range, and excuses no more than those.
			if g := &gaps[i]; g.From <= m.QueueOffset && m.QueueOffset < g.To && g.Count > 0 {
				g.Count--
				if g.Cause == streams.Superseded {
					return ifSuperseded
				}
				return edge.Dropped
			}
		}
		return ""
	}
	return lane, err
}
