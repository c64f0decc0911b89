package routestatus

import (
	"sync"
)

// A laneSharer lets concurrent requests share one list of lanes, which takes megabytes with thousands
// of topics. Each caller gets a list that was read after the call began.
type laneSharer struct {
	reading sync.Mutex // held while lanes are read; before mu
	mu      sync.Mutex
	next    *Report // filled by the next read
}

// read returns a report in which only addLanes has run. The caller must not change its lists.
func (s *laneSharer) read(addLanes func(*Report)) Report {
	s.mu.Lock()
	if s.next == nil {
		s.next = new(Report)
	}
	r := s.next
	s.mu.Unlock()

	s.reading.Lock()
	defer s.reading.Unlock()
	s.mu.Lock()
	first := s.next == r
	if first {
		s.next = nil
	}
	s.mu.Unlock()
	if first {
		addLanes(r)
	}
	return *r
}

// Snapshot is Report for callers that do not change its lists, which concurrent calls share.
func (m *Monitor) Snapshot() *Report {
	return m.report(func(r *Report) {
		l := m.lanes.read(m.addLanes)
		r.Lanes, r.Upstreams, r.Orphans, r.Backlog, r.Outlook = l.Lanes, l.Upstreams, l.Orphans, l.Backlog, l.Outlook
		r.ofRoutes = l.ofRoutes
	})
}
