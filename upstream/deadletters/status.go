package deadletters

import (
	"maps"
	"slices"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// Status is what a Store has at one moment.
type Status struct {
	Messages    int              `json:"messages"`
	MaxMessages int              `json:"max_messages"`
	Bytes       int64            `json:"bytes"`
	MaxBytes    int64            `json:"max_bytes"`
	Full        bool             `json:"full"`    // the last letter found no room, so a lane waits
	Damaged     int              `json:"damaged"` // files that were set aside
	Upstreams   []UpstreamStatus `json:"upstreams"`
}

// UpstreamStatus counts the letters of one upstream.
type UpstreamStatus struct {
	Upstream    string `json:"upstream"`
	Refused     int    `json:"refused"`
	Held        int    `json:"held"`
	Replaying   int    `json:"replaying"`
	Delayed     int    `json:"delayed"`
	Retrying    int    `json:"retrying,omitempty"` // refused ones that are tried again without an operator
	BlockedKeys int    `json:"blocked_keys"`
	Replayed    int64  `json:"replayed"`             // delivered since the start
	Dropped     int64  `json:"dropped"`              // given up since the start
	LastError   string `json:"last_error,omitempty"` // why a replay does not get on
}

// Status counts the letters, by upstream in the order of names. It never waits for the disk.
func (s *Store) Status() Status {
	s.mu.RLock()
	defer s.mu.RUnlock()
	all := tallies{}
	for name, u := range s.totals {
		*all.of(name) = *u
	}
	for r, sh := range s.index.shelves {
		all.of(r.upstream).BlockedKeys += sh.blockedKeys()
	}
	messages := 0
	for e, state := range s.index.each {
		messages += 1 + e.More
		switch u := all.of(e.Upstream); state {
		case Refused:
			u.Refused += 1 + e.More
			if s.mayRetry(e) {
				u.Retrying += 1 + e.More
			}
		case Held:
			u.Held++
		case Replaying:
			u.Replaying += 1 + e.More
		case Delayed:
			u.Delayed++
		}
	}
	st := Status{Messages: messages, MaxMessages: s.settings.MaxMessages, Bytes: s.index.bytes,
		MaxBytes: s.settings.MaxBytes, Full: s.full, Damaged: s.damaged, Upstreams: []UpstreamStatus{}}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		u := all[name]
		if u.Replaying+u.Delayed == 0 { // the letters were dropped or transferred, perhaps with their upstream
			u.LastError = ""
		}
		st.Upstreams = append(st.Upstreams, *u)
	}
	return st
}

type tallies map[string]*UpstreamStatus

func (t tallies) of(upstream string) *UpstreamStatus {
	if t[upstream] == nil {
		t[upstream] = &UpstreamStatus{Upstream: upstream}
	}
	return t[upstream]
}

func (s *Store) tally(upstream string, count func(*UpstreamStatus)) {
	s.update(func() { count(s.totals.of(upstream)) })
}

var (
	// deadLetters is reported when an upstream has rejected messages permanently.
	deadLetters = health.Kind{Code: "dead-letters", Severity: health.Degraded, Leftover: true,
		Fix: "'sluice dlq list' gives the reasons. Correct them and replay the messages, or drop them. A replay writes after newer data."}
	// deadLettersFull is reported when the space for dead letters is full.
	deadLettersFull = health.Kind{Code: "dead-letters-full", Severity: health.Degraded,
		Fix: "Replay or drop some with 'sluice dlq', or raise the limits in dead_letters."}
	// deadLettersDamaged is reported when some dead letters are unreadable. The ordering keys that they have blocked continue.
	deadLettersDamaged = health.Kind{Code: "dead-letters-damaged", Severity: health.Degraded, Leftover: true,
		Fix: "Inspect and remove dead-letters/*.damaged in the store's directory, then restart."}
	// replayWaiting is reported when a replayed dead letter cannot be delivered yet.
	replayWaiting = health.Kind{Code: "replay-waiting", Severity: health.Degraded, Leftover: true,
		Fix: "Correct the upstream's error. The replay continues by itself."}
)

// Problems returns a lack of room, and the letters and files that wait for an operator.
func (s Status) Problems() []health.Problem {
	var found health.List
	if s.Full {
		found.Addf(deadLettersFull, "", "there is no space for more dead letters, so a route waits")
		if slices.ContainsFunc(s.Upstreams, func(u UpstreamStatus) bool { return u.Retrying > 0 }) {
			found[0].Fix = "Correct the cause that 'sluice dlq list' gives, and the letters leave by themselves. Until then, raise the limits in dead_letters."
		}
	}
	for _, u := range s.Upstreams {
		if u.Retrying > 0 && u.Held == 0 {
			found.Addf(deadLetters, u.Upstream, "dead letters of upstream %s: %d, of which %d are tried again by themselves", u.Upstream, u.Refused, u.Retrying)
		} else if u.Refused > 0 && u.Held == 0 {
			found.Addf(deadLetters, u.Upstream, "dead letters of upstream %s: %d", u.Upstream, u.Refused)
		} else if u.Refused > 0 {
			found.Addf(deadLetters, u.Upstream, "dead letters of upstream %s: %d refused, %d held behind them", u.Upstream, u.Refused, u.Held)
		}
		if u.LastError != "" {
			found.Addf(replayWaiting, u.Upstream, "the replay of dead letters to %s waits: %s", u.Upstream, u.LastError)
		}
	}
	if s.Damaged > 0 {
		found.Addf(deadLettersDamaged, "", "damaged files of dead letters: %d", s.Damaged)
	}
	return found
}
