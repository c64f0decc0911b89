package fleet

import (
	"slices"
	"time"
)

// The bounds of one edge's history, which is kept only in memory.
const (
	maxSamples  = 48
	maxEvents   = 16
	historySpan = 24 * time.Hour // older samples are the first to be dropped
)

// A Detail is an edge with its history since the table was opened.
type Detail struct {
	Assessment
	Samples []Sample `json:"samples"` // the oldest first
	Events  []Event  `json:"events"`  // the newest first
}

// A Sample has figures of one report.
type Sample struct {
	Age         time.Duration `json:"age_ns"`
	Undelivered int64         `json:"undelivered"`
	OldestAge   time.Duration `json:"oldest_age_ns"`
}

// An Event is a change that the broker has seen.
type Event struct {
	Age  time.Duration `json:"age_ns"`
	Text string        `json:"text"`
}

// A history has the samples and events of one edge, the oldest first. Their times are those of the Table.
type history struct {
	samples []historySample
	events  []historyEvent
}

type historySample struct {
	at, oldestAge time.Duration
	undelivered   int64
}

type historyEvent struct {
	at   time.Duration
	text string
}

func (h *history) addSample(at time.Duration, f *Figures) {
	if len(h.samples) == maxSamples {
		i := h.dispensable(at)
		h.samples = slices.Delete(h.samples, i, i+1)
	} else if len(h.samples) == cap(h.samples) { // append would exceed the bound
		h.samples = append(make([]historySample, 0, min(2*len(h.samples)+1, maxSamples)), h.samples...)
	}
	h.samples = append(h.samples, historySample{at, f.OldestAge, f.Undelivered})
}

// dispensable returns the index of the sample that a chart misses least: the first if the rest covers historySpan,
// else the lower of two neighbors where the samples are densest. So they spread evenly, and peaks stay.
func (h *history) dispensable(now time.Duration) int {
	s := h.samples
	if now-s[1].at >= historySpan {
		return 0
	}
	densest := 1
	for i := 2; i+2 < len(s); i++ {
		if s[i+2].at-s[i-1].at < s[densest+2].at-s[densest-1].at {
			densest = i
		}
	}
	if s[densest+1].undelivered < s[densest].undelivered {
		return densest + 1
	}
	return densest
}

// addEvent appends an event. One that repeats the last only renews its time.
func (h *history) addEvent(at time.Duration, text string) {
	if n := len(h.events); n > 0 && h.events[n-1].text == text {
		h.events = h.events[:n-1]
	} else if n == maxEvents {
		h.events = slices.Delete(h.events, 0, 1)
	}
	h.events = append(h.events, historyEvent{at, text})
}

// addChanges adds an event for each difference between two reports. previous may be nil.
func (h *history) addChanges(at time.Duration, previous, next *Figures) {
	var before []Problem
	if previous == nil {
		h.addEvent(at, "First report")
	} else if before = previous.problems(); previous.Version != next.Version {
		h.addEvent(at, "Changed from version "+previous.Version+" to "+next.Version)
	}
	after := next.problems()
	h.addMissing(at, "Ended: ", before, after)
	h.addMissing(at, "Began: ", after, before)
}

// addMissing adds an event for each problem that others lacks, except for notices.
func (h *history) addMissing(at time.Duration, prefix string, problems, others []Problem) {
	for _, p := range problems {
		if p.Level != Notice && !slices.ContainsFunc(others, func(o Problem) bool { return o.Code == p.Code }) {
			h.addEvent(at, prefix+reasonFor(p.Code).Reason)
		}
	}
}

// Detail returns a listed edge with its problems and history.
func (t *Table) Detail(id string) (d Detail, found bool) {
	edges := slices.DeleteFunc(t.refusedEdges(), func(e Edge) bool { return e.ID != id })
	if d, found = t.copyHistory(id); found {
		edges = append(edges, d.Edge)
	}
	if len(edges) == 0 {
		return Detail{}, false
	}
	edges = Merge(edges)
	t.addEnrollment(&edges[0])
	t.addAccess(edges, nil)
	d.Assessment = Triage(edges)[0]
	return d, true
}

func (t *Table) copyHistory(id string) (d Detail, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[id]
	if e == nil {
		return Detail{Samples: []Sample{}, Events: []Event{}}, false
	}
	date := time.Now()
	now := date.Sub(t.opened)
	d.Edge, d.Samples, d.Events = e.describe(id, date, now), []Sample{}, []Event{}
	for _, s := range e.history.samples {
		d.Samples = append(d.Samples, Sample{now - s.at, s.undelivered, s.oldestAge})
	}
	for _, event := range slices.Backward(e.history.events) {
		d.Events = append(d.Events, Event{now - event.at, event.text})
	}
	return d, true
}
