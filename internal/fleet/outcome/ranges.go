// Package outcome describes what has become of commands: the ranges of offsets that an edge reports, and the lists that
// a core derives from them.
package outcome

import (
	"encoding/json"
	"slices"
)

// A State says how far a command has got. Its numbers are stored and sent, so new ones go at the end.
type State int

// The states of a command. docs/reference/downlinks.md defines them.
const (
	Unknown State = iota
	Waiting
	Stored
	Consumed
	Expired
	Refused
	Missed
	Untraced // the edge keeps it no longer, and it may have been consumed; users see it as unknown
)

var stateNames = []string{"unknown", "waiting", "stored", "consumed", "expired", "refused", "missed"}

// String returns "unknown" for Untraced, and for a state of a later release.
func (s State) String() string {
	if s < 0 || int(s) >= len(stateNames) {
		s = Unknown
	}
	return stateNames[s]
}

// MarshalText implements encoding.TextMarshaler.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *State) UnmarshalText(text []byte) error {
	*s = State(max(slices.Index(stateNames, string(text)), 0))
	return nil
}

// Final reports whether nothing more will happen to a command.
func (s State) Final() bool { return s >= Consumed }

// A Range gives a state to an edge's commands at the offsets [From, To) of a core's queue.
type Range struct {
	From, To int64
	State    State
}

// MarshalJSON writes an array of three numbers.
func (r Range) MarshalJSON() ([]byte, error) {
	return json.Marshal([3]int64{r.From, r.To, int64(r.State)})
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *Range) UnmarshalJSON(text []byte) error {
	var n [3]int64
	err := json.Unmarshal(text, &n)
	*r = Range{n[0], n[1], State(n[2])}
	return err
}

// maxRanges bounds Ranges. The oldest are forgotten.
const maxRanges = 128

// Ranges are sorted and disjoint. They are replaced, never changed.
type Ranges []Range

// At returns the state at an offset, which is Unknown outside the ranges.
func (all Ranges) At(offset int64) State {
	for _, r := range slices.Backward(all) {
		if r.From <= offset && offset < r.To {
			return r.State
		}
	}
	return Unknown
}

// Full reports whether earlier ranges may have been forgotten.
func (all Ranges) Full() bool { return len(all) >= maxRanges }

// With returns the ranges with another state in [from, to).
func (all Ranges) With(from, to int64, state State) (next Ranges) {
	if from >= to {
		return all
	}
	for _, r := range all {
		next = next.extended(Range{r.From, min(r.To, from), r.State})
	}
	next = next.extended(Range{from, to, state})
	for _, r := range all {
		next = next.extended(Range{max(r.From, to), r.To, r.State})
	}
	return next[max(len(next)-maxRanges, 0):]
}

func (all Ranges) extended(r Range) Ranges {
	switch last := len(all) - 1; {
	case r.From >= r.To || r.State == Unknown:
	case last >= 0 && all[last].To == r.From && all[last].State == r.State:
		all[last].To = r.To
	default:
		all = append(all, r)
	}
	return all
}
