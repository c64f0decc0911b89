package routestatus

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/undelivered"
)

// Upcoming counts the accepted messages that are not in their topics yet.
type Upcoming struct {
	Transactions int64 // open ones, without Abandoned
	Abandoned    int64 // open transactions whose producer group is not connected
	Delayed      []DelayedTopic
}

// A DelayedTopic has messages in the sidecar's timer.
type DelayedTopic struct {
	Topic     string
	Upstreams []string // with a lane for it; empty if it has none
	Messages  int64
}

// Remaining returns the undelivered messages. A standby knows of none.
func (r *Report) Remaining() undelivered.Summary {
	if r.Undelivered == nil {
		return undelivered.Summary{}
	}
	return *r.Undelivered
}

// countUndelivered is the definition of "undelivered" in a running sidecar.
func (r *Report) countUndelivered(upcoming Upcoming, unsorted bool) (s undelivered.Summary) {
	r.countLanes(&s)
	r.countDeadLetters(&s)
	r.countDelayed(&s, upcoming.Delayed)
	s.Add(undelivered.Unrouted, "", r.Unrouted.Messages)
	if s.Add(undelivered.Unsorted, "", r.Delayed.Unsorted); unsorted {
		s.Add(undelivered.Unsorted, "", 1)
	}
	if len(r.Upstreams)+len(r.Orphans) > 0 { // their topics are not known without reading the disk
		s.Add(undelivered.Transaction, "", upcoming.Transactions)
		s.Add(undelivered.Abandoned, "", upcoming.Abandoned)
		s.Add(undelivered.GapRecord, "", int64(r.Gaps.Waiting))
	}
	return s
}

func (r *Report) countLanes(s *undelivered.Summary) {
	for i := range r.Lanes {
		l, kind := &r.Lanes[i], undelivered.Backlog
		if l.State == lanes.Blocked && r.DeadLetters.Full {
			kind = undelivered.Blocked
		}
		s.Add(kind, l.Upstream, l.Backlog)
	}
	for _, o := range r.Orphans {
		s.Add(undelivered.Orphaned, o.Upstream, o.Backlog)
	}
	for _, u := range r.Upstreams {
		replayable := -u.Unreplayable
		for _, lost := range u.Sender.Ranges {
			if lost.Unresolved {
				replayable += lost.Messages()
			}
		}
		s.Add(undelivered.PossiblyLost, u.Name, replayable)
	}
}

func (r *Report) countDeadLetters(s *undelivered.Summary) {
	for _, u := range r.DeadLetters.Upstreams {
		s.Add(undelivered.DeadLetter, u.Upstream, int64(u.Refused))
		s.Add(undelivered.Blocked, u.Upstream, int64(u.Held))
		configured := slices.ContainsFunc(r.Upstreams, func(other Upstream) bool { return other.Name == u.Upstream })
		lostLane := u.LastError != "" && slices.ContainsFunc(r.Orphans, func(o lanes.Orphan) bool { return o.Upstream == u.Upstream })
		if configured && !lostLane {
			s.Add(undelivered.Replaying, u.Upstream, int64(u.Replaying))
			s.Add(undelivered.Delayed, u.Upstream, int64(u.Delayed))
		} else {
			s.Add(undelivered.Orphaned, u.Upstream, int64(u.Replaying+u.Delayed))
		}
	}
}

func (r *Report) countDelayed(s *undelivered.Summary, topics []DelayedTopic) {
	byTopic := make(map[string]int64, len(topics))
	for _, t := range topics {
		byTopic[t.Topic] = t.Messages
		for _, name := range t.Upstreams {
			s.Add(undelivered.Delayed, name, t.Messages)
		}
	}
	for _, o := range r.Orphans {
		s.Add(undelivered.Orphaned, o.Upstream, byTopic[o.Topic])
	}
}

// undelivered shows nothing while there is only a backlog, which has its own line.
func (v *View) undelivered(out *strings.Builder, s undelivered.Summary) {
	if s.Without(undelivered.Backlog, undelivered.Unsorted).Total == 0 {
		return
	}
	fmt.Fprintf(out, "Pending  %d undelivered\n", s.Total)
	for _, c := range s.Counts {
		fmt.Fprintf(out, "         %s: %s\n", c, c.Fix)
	}
}

func (s series) undelivered(summary undelivered.Summary) {
	for _, kind := range undelivered.Kinds() {
		s.with("kind", string(kind)).Count("undelivered_messages", summary.Of(kind), "Accepted messages that would be lost with the disk, by what they wait for.")
	}
}

// Delayed counts the messages that wait in the sidecar for their due time.
type Delayed struct {
	Upstream int64 `json:"upstream"`           // not forwarded yet, because an upstream cannot delay messages
	Local    int64 `json:"local"`              // for local consumers only
	Unsorted int64 `json:"unsorted,omitempty"` // just stored, and not yet in either count
}

// addDelayed adds the timer's counts and the delayed messages of the dead-letter store.
func (r *Report) addDelayed(timer Delayed) {
	r.Delayed = timer
	for _, u := range r.DeadLetters.Upstreams {
		r.Delayed.Upstream += int64(u.Delayed)
	}
}
