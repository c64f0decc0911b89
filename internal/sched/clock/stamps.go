package clock

import (
	"cmp"
	"slices"
	"time"
)

// A Stamp is the wall clock's time at which the record at a log offset was stored.
type Stamp struct {
	Offset int64
	Time   time.Time
}

// End returns the log offset from which records have no mark.
func (s TimelineState) End() int64 {
	if len(s.Marks) == 0 {
		return 0
	}
	return s.Marks[len(s.Marks)-1].End
}

// WithStamps adds marks for records from End on, which were stored between the last save and a crash. It sorts stamps.
func (s TimelineState) WithStamps(c *Clock, stamps []Stamp) TimelineState {
	if len(stamps) == 0 || len(s.Boots) == 0 {
		return s
	}
	slices.SortFunc(stamps, func(a, b Stamp) int { return cmp.Compare(a.Offset, b.Offset) })
	s.Marks, s.Boots = slices.Clone(s.Marks), slices.Clone(s.Boots)
	r := c.Read()
	if !r.continues(s.Boot, s.Uptime) {
		// Nothing shows what the clock did after the save, so these stamps count as boots that are not confirmed.
		c.mu.Lock()
		resumed := s.Boots[len(s.Boots)-1].Resumed || c.afterResumed // that boot may have ended before its first save
		c.mu.Unlock()
		for _, stamp := range slices.Compact([]Stamp{stamps[0], stamps[len(stamps)-1]}) {
			s.Running += time.Millisecond
			s.Boots = append(s.Boots, Period{From: s.Running, Setting: Setting{Zero: stamp.Time.Add(-s.Running).UnixMilli(), Resumed: resumed}})
			s.Marks = append(s.Marks, Mark{s.Running, stamp.Offset + 1})
		}
		return s
	}
	// If the clock was set after the save, the setting that makes the records younger counts.
	savedAt, elapsed := s.Boots[len(s.Boots)-1].At(s.Running), max(r.Uptime-s.Uptime, 0)
	var after time.Duration
	for _, stamp := range stamps {
		after = min(max(after, stamp.Time.Sub(savedAt), stamp.Time.Sub(r.Wall.At(s.Uptime))), elapsed)
		s.Marks = append(s.Marks, Mark{s.Running + after, stamp.Offset + 1})
	}
	return s
}
