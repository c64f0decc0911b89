package forwarding

import (
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/lanes"
)

const (
	// resumeWithin is the longest time without progress on a reachable upstream, with the default back-off.
	resumeWithin = 30 * time.Second
	// blameWithin replaces it while the whole backlog waits behind suspects; see model.suspect.
	blameWithin = 75 * time.Second
	// distrustFor is how long after a transient failure with their response the suspects may take longer, for further attempts.
	distrustFor = 5*time.Minute + blameWithin
	// drainWithin ends a run that makes progress and never finishes.
	drainWithin = 15 * time.Minute
)

// A position is the place of a message in the spool.
type position struct {
	topic  string
	queue  int
	offset int64
}

// drain waits for the end of all faults, and then demands progress until the backlog is empty. Like Report.Drained, it
// counts the dead letters that are being replayed. A suspect that holds up no valid message may wait for ever, so drain
// sends one more message of its topic. That must be enough, unless the response is distrusted.
func (m *model) drain() {
	m.sleep(time.Until(m.faultsEnd))
	began, progressed, backlog := time.Now(), time.Now(), int64(-1)
	followed := map[position]bool{}
	for ; ; time.Sleep(time.Second) {
		report := m.status()
		if report.Drained() {
			return
		}
		waiting := report.Backlog + replaying(report)
		if waiting != backlog {
			backlog, progressed = waiting, time.Now()
		}
		if time.Since(began) > drainWithin {
			m.t.Fatalf("the backlog is still %d, although the upstream has been reachable since %s", backlog, clock(began))
		}
		if time.Since(progressed) <= resumeWithin {
			continue
		}
		suspects := m.blockingSuspects(report)
		replaysSuspects := m.kind.refusals != nil && replaying(report) == waiting // a dead letter gets its experiment again
		if (len(suspects) > 0 || replaysSuspects) && time.Since(progressed) <= blameWithin {
			continue
		}
		overdue := slices.ContainsFunc(suspects, func(p position) bool { return followed[p] || m.holdsValidMessage(p) })
		if overdue && m.distrusted() {
			continue
		}
		if len(suspects) == 0 || overdue {
			m.logBacklog(report)
			m.t.Fatalf("no progress at %s: the upstream has been reachable since %s, and the backlog has been %d since %s: %q",
				clock(time.Now()), clock(began), backlog, clock(progressed), report.Problems)
		}
		for _, p := range suspects {
			m.t.Logf("\t%s %v has nothing behind it; sending #%d", clock(time.Now()), p, len(m.history.sent))
			m.post([]*sent{{topic: p.topic, key: m.followerKey(p), size: 40}})
			followed[p] = !m.distrusted()
		}
		progressed = time.Now()
	}
}

// followerKey returns the ordering key of the message that drain sends after a suspect. Any queue of the topic will do, unless
// later messages of the suspect's own may have got the response of a quota too: that can let a small request pass at any time.
func (m *model) followerKey(p position) string {
	later := func(s *sent) bool { return s.acknowledged && s.within(p.topic, p.queue, p.offset+1, math.MaxInt64) }
	for _, s := range m.history.sent {
		isSuspect := s.acknowledged && s.within(p.topic, p.queue, p.offset, p.offset+1)
		if isSuspect && m.throttled(s) && slices.ContainsFunc(m.history.sent, later) {
			return s.key
		}
	}
	return "key-0"
}

func replaying(report *status.Report) (letters int64) {
	for _, u := range report.DeadLetters.Upstreams {
		letters += int64(u.Replaying)
	}
	return letters
}

// suspect reports whether the server always refuses s, without saying that the message is at fault.
func (m *model) suspect(s *sent) bool {
	return isBad(s.size) || s.oversized() && m.kind.closesAtOversized
}

// suspectAt reports whether a suspect may be at p. The position of an unacknowledged message is unknown.
func (m *model) suspectAt(p position) bool {
	possible := false
	for _, s := range m.history.sent {
		if s.acknowledged && s.within(p.topic, p.queue, p.offset, p.offset+1) {
			return m.suspect(s)
		}
		possible = possible || !s.acknowledged && s.topic == p.topic && m.suspect(s)
	}
	return possible
}

// blockingSuspects returns the suspects that hold up the backlog, or nil if anything else does.
func (m *model) blockingSuspects(report *status.Report) (suspects []position) {
	unnamed := 0
	for _, u := range report.Upstreams {
		unnamed += u.Waiting.Count - len(u.Waiting.Messages)
		for _, w := range u.Waiting.Messages {
			p := positionOf(w)
			if !m.suspectAt(p) {
				return nil
			}
			suspects = append(suspects, p)
		}
	}
	for _, s := range m.history.sent {
		if m.throttled(s) {
			suspects = append(suspects, position{s.topic, s.queue, s.offset})
		}
	}
	unexplained := 0
	for _, l := range report.Lanes {
		if l.Backlog > 0 && !slices.ContainsFunc(suspects, func(p position) bool { return p.topic == l.Topic }) {
			unexplained++
		}
	}
	if unexplained > unnamed || replaying(report) > 0 {
		return nil
	}
	return suspects
}

// distrusted reports whether the response to the suspects has recently been given to valid messages too.
func (m *model) distrusted() bool {
	return m.config.cluster.(refusingCluster).ambiguousWithin(distrustFor)
}

// throttled reports whether s is bad, and is being refused as if for a quota. The status does not name it at first.
func (m *model) throttled(s *sent) bool {
	return isBad(s.size) && slices.ContainsFunc(m.clusters, func(c cluster) bool {
		return c.(refusingCluster).throttledWithin(resumeWithin, s.body())
	})
}

// holdsValidMessage reports whether the queue has a valid message after p that no cluster has stored.
func (m *model) holdsValidMessage(p position) bool {
	stored := map[string]bool{}
	for _, c := range m.clusters {
		for _, r := range c.stored() {
			stored[string(r.body)] = true
		}
	}
	return slices.ContainsFunc(m.history.sent, func(s *sent) bool {
		behind := s.acknowledged && s.topic == p.topic && s.queue == p.queue && s.offset > p.offset
		return behind && s.valid() && !s.filtered && !stored[s.body()]
	})
}

func (m *model) logBacklog(report *status.Report) {
	for _, l := range report.Lanes {
		m.t.Logf("\t%s to %s: %s, backlog %d %s", l.Topic, l.Upstream, l.State, l.Backlog, l.LastError)
	}
	for _, u := range report.Upstreams {
		for _, w := range u.Waiting.Messages {
			m.t.Logf("\t%s waits since %s, a suspect: %t: %s", w.Location(), clock(w.Since), m.suspectAt(positionOf(w)), w.Reason)
		}
	}
}

func positionOf(w lanes.WaitingMessage) position { return position{w.Topic, int(w.Queue), w.Offset} }
