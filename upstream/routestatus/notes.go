package routestatus

import (
	"slices"

	"github.com/sluicemq/sluice/upstream/streams"
)

// Notes returns a sentence for each way in which the report's statistics seem to contradict each other.
func (r *Report) Notes() (notes []string) {
	exceedsSpool := func(s streams.StreamStatus) bool {
		return r.Spool.MaxBytes > 0 && s.MaxBytes > r.Spool.MaxBytes || s.Bytes > r.Spool.Bytes
	}
	if slices.ContainsFunc(r.Streams, exceedsSpool) {
		notes = append(notes, "Streams count bytes before compression. The spool's limit applies after it.")
	}
	if slices.ContainsFunc(r.Streams, func(s streams.StreamStatus) bool { return s.MaxBytes > 0 && s.Bytes > s.MaxBytes }) {
		notes = append(notes, "A stream holds more than its limit if that was lowered, or has shrunk with the free disk space.")
	}
	if slices.ContainsFunc(r.Streams, func(s streams.StreamStatus) bool { return s.Rejected > 0 }) {
		notes = append(notes, "Messages that are rejected for lack of space are counted at their stream, not at their input.")
	}
	if r.hasSharedBacklog() {
		notes = append(notes, "The backlog counts a message once for each upstream that it waits for.")
	}
	predatesStart := func(s streams.StreamStatus) bool { return s.Name != streams.GapStream && s.Messages > s.Accepted }
	if slices.ContainsFunc(r.Streams, predatesStart) {
		notes = append(notes, "Accepted and forwarded messages are counted since the last start.")
	}
	return notes
}

// hasSharedBacklog reports whether a topic has a backlog for several upstreams.
func (r *Report) hasSharedBacklog() bool {
	waiting := map[string]bool{}
	for _, route := range r.Lanes {
		if route.Backlog == 0 {
			continue
		}
		if waiting[route.Topic] {
			return true
		}
		waiting[route.Topic] = true
	}
	return false
}
