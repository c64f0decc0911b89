package upstream

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// reconcileSelection compares the messages of an origin or a period with what their upstreams hold.
func (r *Router) reconcileSelection(ctx context.Context, ask ReconcileRequest) (legs []Leg, _ error) {
	if err := r.spool.AwaitDispatch(ctx); err != nil {
		return nil, err
	}
	r.Lanes.AddForwarders()
	routes := map[[2]string][]spool.CursorInfo{}
	for _, c := range r.spool.Cursors() {
		routes[[2]string{c.Name, c.Topic}] = append(routes[[2]string{c.Name, c.Topic}], c)
	}
	for _, key := range slices.SortedFunc(maps.Keys(routes), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		name, topic := key[0], key[1]
		features, configured := (*r.features.Load())[name]
		course, routed := r.Lanes.Course(name, topic)
		p := &routeProof{router: r, ask: ask, course: course, byOrigin: map[string]*Leg{}}
		p.model = Leg{Upstream: name, Topic: topic, UpstreamTopic: cmp.Or(course.Topic, topic), Table: features.Rows != nil}
		if ask.ToCore {
			topic = p.model.UpstreamTopic
		}
		chosen, _ := path.Match(cmp.Or(ask.Topic, "*"), topic)
		if !configured || !chosen || cmp.Or(ask.Upstream, name) != name || ask.ToCore && !features.Enrolled || forward.Implicit(topic) && ask.Topic != topic {
			continue
		}
		if !routed {
			p.noteOrphans(routes[key])
		} else if err := p.run(ctx, routes[key]); err != nil {
			p.problemf("%v", err)
		}
		for _, origin := range slices.Sorted(maps.Keys(p.byOrigin)) {
			legs = append(legs, *p.byOrigin[origin])
		}
	}
	return legs, ctx.Err()
}

// A routeProof compares the selected messages of one topic with one upstream.
type routeProof struct {
	router   *Router
	ask      ReconcileRequest
	course   lanes.Course
	model    Leg
	byOrigin map[string]*Leg
}

// A survey has the selected messages of one queue that the route wants.
type survey struct {
	*lanes.Selector
	cursor   spool.CursorInfo
	from, to int64    // the first one's offset, and that after the last
	messages int64    // their number
	start    int64    // of the queue
	bits     []uint64 // from start on, one for each, and for each offset that cannot be read
}

func (s *survey) mark(offset int64) { s.bits[(offset-s.start)/64] |= 1 << ((offset - s.start) % 64) }

func (s *survey) has(offset int64) bool {
	return s.bits[(offset-s.start)/64]&(1<<((offset-s.start)%64)) != 0
}

func (p *routeProof) leg(origin string) *Leg {
	if p.byOrigin[origin] == nil {
		l := p.model
		l.Origin, l.Counts = origin, map[edge.Verdict]int64{}
		p.byOrigin[origin] = &l
	}
	return p.byOrigin[origin]
}

// legOf returns the leg that counts a message. Only a table is compared for each origin.
func (p *routeProof) legOf(s *survey, m *message.Message) *Leg {
	if p.model.Table {
		return p.leg(s.OriginOf(m))
	}
	return p.leg(p.ask.Origin)
}

func (p *routeProof) problemf(format string, args ...any) {
	l, problem := p.leg(p.ask.Origin), fmt.Sprintf(format, args...)
	if !slices.Contains(l.Problems, problem) {
		l.Problems = append(l.Problems, problem)
	}
}

// noteOrphans reports the backlog of a route that was removed.
func (p *routeProof) noteOrphans(cursors []spool.CursorInfo) {
	for _, c := range cursors {
		if c.Offset < p.router.spool.Queue(c.Topic, c.QueueID).Max() {
			p.problemf("messages wait for a route that was removed; see 'sluice upstream list'")
		}
	}
}

func (p *routeProof) run(ctx context.Context, cursors []spool.CursorInfo) error {
	if delayed := p.router.role.Engine.Delays().PendingByTopic()[p.model.Topic]; delayed > 0 {
		p.problemf("delayed messages are not due yet, and cannot be compared")
	}
	var surveys []*survey
	for _, c := range cursors {
		s, err := p.survey(ctx, c)
		if err != nil {
			return err
		}
		surveys = append(surveys, s)
	}
	var err error
	if p.model.Table {
		err = p.compareRows(ctx, surveys)
	} else {
		err = p.compareRuns(ctx, surveys)
	}
	if len(p.byOrigin) == 0 { // so that the result shows the route
		p.leg(p.ask.Origin)
	}
	return cmp.Or(err, p.noteDeletions(surveys)) // last, because retention has gone on meanwhile
}

// survey reads a queue, and counts the selected messages that the route leaves out.
func (p *routeProof) survey(ctx context.Context, c spool.CursorInfo) (*survey, error) {
	q := p.router.spool.Queue(c.Topic, c.QueueID)
	x, err := p.router.Lanes.Select(c.Name, q, p.ask.Selection)
	if err != nil {
		return nil, err
	}
	s := &survey{Selector: x, cursor: c, start: q.Min()}
	end := max(q.DispatchedMax(), s.start)
	s.bits = make([]uint64, (end-s.start)/64+1)
	return s, x.Each(ctx, s.start, end, func(ms []message.Message, next, gone int64) error {
		for offset := next - gone; offset < next; offset++ {
			s.mark(offset)
		}
		for i := range ms {
			switch m := &ms[i]; {
			case bytes.HasPrefix(m.Properties, streams.UnchangedMark):
				p.legOf(s, m).Counts[edge.Unchanged]++
			case !p.course.Wants(m):
				if _, _, isCopy := forward.ReplayStamp(m.Properties); !isCopy {
					p.legOf(s, m).Counts[edge.Filtered]++
				}
			default:
				s.messages++
				if s.messages == 1 {
					s.from = m.QueueOffset
				}
				s.to = m.QueueOffset + 1
				s.mark(m.QueueOffset)
			}
		}
		return nil
	})
}

// eachMarked is Each for the offsets that the survey has marked. It reads others only where they lie close to those.
func (s *survey) eachMarked(ctx context.Context, visit func([]message.Message, int64, int64) error) error {
	const near = 16
	for from := s.from; from < s.to; from++ {
		if !s.has(from) {
			continue
		}
		last := from
		for next := from + 1; next < min(s.to, last+near); next++ {
			if s.has(next) {
				last = next
			}
		}
		if err := s.Each(ctx, from, last+1, visit); err != nil {
			return err
		}
		from = last
	}
	return nil
}

// describe returns a function for Leg.note.
func (s *survey) describe(ctx context.Context, offset int64) func() (Example, bool) {
	return func() (example Example, found bool) {
		_ = s.Each(ctx, offset, offset+1, func(ms []message.Message, _, _ int64) error { // the message is counted anyway
			if found = len(ms) == 1; found {
				id, _ := ms[0].Property(message.PropertyUniqueKey)
				example = Example{ID: cmp.Or(id, forward.FallbackKey(&ms[0])), Time: time.UnixMilli(ms[0].Time()).UTC()}
			}
			return nil
		})
		return example, found
	}
}

// compareRuns asks a Sluice broker for the hashes of the ranges that have the messages.
func (p *routeProof) compareRuns(ctx context.Context, surveys []*survey) error {
	l := p.leg(p.ask.Origin)
	for _, s := range surveys {
		lane, err := p.router.laneOf(s.cursor, p.course, edge.Superseded)
		if err != nil {
			return err
		}
		lane.Settled = max(min(s.to, s.cursor.Offset), s.from)
		lane.Note = func(offset int64, v edge.Verdict) {
			if s.has(offset) {
				l.note(v, s.describe(ctx, offset))
			}
		}
		if lane.Settled-s.from > edge.MaxCompared {
			return fmt.Errorf("the period spans more than %d messages of a queue; divide it", edge.MaxCompared)
		}
		for offset := lane.Settled; offset < s.to; offset++ {
			lane.Note(offset, edge.Pending)
		}
		for _, problem := range p.router.Edge.Reconcile(ctx, lane, lane.Settled-s.from).Problems {
			if (*p.router.features.Load())[l.Upstream].Tally == nil {
				problem = "only a Sluice core or a PostgreSQL table can be asked what it has"
			}
			p.problemf("%s", problem)
		}
	}
	return nil
}

// noteDeletions reports the part of the period that the spool no longer has, and counts the messages that it has dropped there.
func (p *routeProof) noteDeletions(surveys []*survey) error {
	if !p.ask.HasPeriod() {
		return nil
	}
	var deleted time.Time
	for _, s := range surveys {
		until, err := s.DeletedUntil()
		if err != nil {
			return err
		}
		if until.After(deleted) {
			deleted = until
		}
		// A broker's gaps do not say whose messages they had.
		for _, g := range p.router.gapsOf(s.cursor, p.course) {
			gone := min(g.Count-g.Arrived, s.start-g.From)
			if gone > 0 && p.router.role.Broker == nil && g.Cause != streams.Superseded && !g.StoredFrom.IsZero() && p.ask.Overlaps(g.StoredFrom, g.StoredTo) {
				p.leg(p.ask.Origin).Counts[edge.Dropped] += gone
			}
		}
	}
	if !deleted.IsZero() && !p.ask.Since.After(deleted) {
		p.problemf("messages from before %s may have been deleted here, and cannot be compared", deleted.UTC().Format(time.RFC3339))
	}
	return nil
}
