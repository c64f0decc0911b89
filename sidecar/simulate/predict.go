package simulate

import (
	"iter"
	"math"
	"slices"
	"time"
)

// Predict plays a scenario. The error says what is wrong with it.
func Predict(s Scenario) (*Prediction, error) {
	if err := s.check(); err != nil {
		return nil, err
	}
	var all []*stream
	for _, f := range s.Flows {
		all = append(all, newStream(f, s.Store.Bytes))
	}
	w := &world{store: newStore(s.Store, all), offline: s.Offline.Seconds()}
	for since, step := range steps(w.offline) {
		w.step(since, step)
		w.write(since, step)
	}
	p := w.outcome(s.Offline)
	for _, l := range s.Links {
		w.links = append(w.links, newLink(l, s.BacklogRates[l.Name], all))
	}
	p.Drain = w.drain()
	for i, st := range all {
		o := &p.Streams[i]
		o.Drain, o.LostLater = st.drained, round(st.refused)+round(st.dropped)-o.Refused-o.Dropped
	}
	return p, nil
}

// steps cuts some seconds into steps, and yields the end and the length of each. They grow, so
// that every time is found to a thousandth.
func steps(seconds float64) iter.Seq2[float64, float64] {
	const shortest, longest = 0.001, 600
	return func(yield func(end, length float64) bool) {
		for at := 0.0; at < seconds; {
			end := min(at+min(max(at/1000, shortest), longest), seconds)
			if !yield(end, end-at) {
				return
			}
			at = end
		}
	}
}

// A world is a scenario under way.
type world struct {
	*store
	offline float64 // seconds
	links   []*link // none during the outage
}

// step forwards before it looks at limits: more may pass through a stream in it than it holds.
func (w *world) step(now, step float64) {
	for _, s := range w.streams {
		s.arrive(now, step)
	}
	for _, k := range w.links {
		k.forward(now-w.offline, step)
	}
	for _, s := range w.streams {
		if now > w.offline && s.drained == nil && s.held() <= 0 {
			s.drained = duration(now - w.offline)
		}
		s.keepLimits(now)
	}
	w.refuse(now)
	w.shed(now)
}

// drain goes on until every stream has been empty, and returns how long that took.
func (w *world) drain() *time.Duration {
	for since, step := range steps(Horizon.Seconds()) {
		w.step(w.offline+since, step)
		if !slices.ContainsFunc(w.streams, func(s *stream) bool { return s.drained == nil }) {
			return duration(since)
		}
	}
	return nil
}

// outcome describes the end of the outage.
func (w *world) outcome(offline time.Duration) *Prediction {
	p := &Prediction{Offline: offline, StoreBytes: w.Bytes, HeldBytes: round(w.held()), Flash: Flash{
		Records: round(w.wear.records), Flushes: round(w.wear.flushes), Copies: round(w.wear.copies), Other: round(w.wear.other),
	}}
	for _, s := range w.streams {
		o := Outcome{
			Stream: s.Policy.Name, WhenFull: s.Policy.WhenFull, Rate: s.Rate, RecordBytes: round(s.RecordBytes), Upstreams: s.Links, Unsent: s.Unsent,
			Limit: s.limit, Held: round(s.held()), HeldBytes: round(s.heldBytes()), Refused: round(s.refused), Dropped: round(s.dropped),
		}
		if s.limit != "" {
			o.FullAfter = duration(s.limitAt)
		}
		if len(s.Links) > 0 {
			o.NeededBytes = round((s.end + s.refused) * s.RecordBytes)
		}
		p.Streams = append(p.Streams, o)
	}
	return p
}

func round(x float64) int64 { return int64(math.Round(x)) }

func duration(seconds float64) *time.Duration {
	return new(time.Duration(seconds * float64(time.Second)).Round(time.Millisecond))
}
