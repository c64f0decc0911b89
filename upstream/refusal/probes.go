package refusal

import "math"

// A Target selects a probe among the messages in [Floor, Ceiling) that are not stored: the first from From on, or else the last.
type Target struct {
	From, Floor, Ceiling int64
	// InOrder means that the probe overtakes only messages that have been tried.
	InOrder bool
}

// An Outcome is what has become of a probe.
type Outcome uint8

// The outcomes.
const (
	None     Outcome = iota // no message fits the target
	Windowed                // the one that fits was not sent, because it would move a time window
	Passed                  // the server has stored it, or a part of it, or would have
	Failed
	Invalid // the server has called it invalid, so that overtaking it costs nothing
	Paused  // it has failed, and the server has named a pause
)

// probes is the part of an experiment that selects later messages.
type probes struct {
	target    Target // of the last one
	rounds    int
	left      int   // probes of this round
	step      int   // see distance
	furthest  int64 // offset of a probe that has failed
	exhausted bool
	low, high int64 // while a run is bisected, a refused offset in it and one after it; otherwise 0
}

// distance returns how far the nth probe is ahead: 1, 2, 3, 4, 8, 16 and so on.
func distance(n int) int64 {
	if n < nearProbes {
		return int64(n) + 1
	}
	return nearProbes << (n - nearProbes + 1)
}

func (s State) beginRound(f Facts) (State, Action) {
	s.left = 1
	if s.rounds == 0 {
		s.left = max(firstProbes-f.FailedProbes, 1)
	}
	s.rounds++
	return s.nextProbe()
}

// nextProbe goes further ahead with each probe of the first round. Later rounds alternate between a message that has arrived
// meanwhile and one that has been tried, since an outage may have ended. In order, most try the next one.
func (s State) nextProbe() (State, Action) {
	first, untried := s.first.Offset, s.furthest+1
	t := Target{Floor: first + 1, Ceiling: math.MaxInt64, InOrder: s.first.InOrder}
	// A quota may let a small request pass at any time, which must not be far ahead.
	heldByQuota := s.first.Pause > 0 && s.furthest-first >= firstProbes
	switch {
	case t.InOrder && (s.rounds%nearProbes == 0 || heldByQuota):
		t.From = min(first+distance(s.step%nearProbes), untried)
		s.step++
	case t.InOrder:
		t.From, t.Floor = untried, untried
	case s.rounds > 1 && s.rounds%2 == 1:
		t.From = first + distance(s.step%firstProbes)
		s.step++
	case s.rounds > 1:
		t.From = math.MaxInt64
	default:
		t.From, t.Floor = max(first+distance(s.step), untried), untried
		s.step++
	}
	s.target = t
	return s, Action{Step: Probe, Target: t}
}

// Probed returns what follows the probe at an offset.
func (s State) Probed(offset int64, outcome Outcome, f Facts) (State, Action) {
	s.justNow = mark{} // a probe is a request of its own
	switch {
	case s.high > 0:
		return s.narrow(offset, outcome)
	case outcome == Passed:
		s.witness, s.confirmations, s.exhausted = mark{offset + 1, f.Now}, 0, false
		s.late = s.rounds > 1
		isSecond := s.triedTo > 0 && !s.late
		s.doubtful = offset-s.first.Offset > maxTrusted && !isSecond
		return s, Action{Step: Repeat, Working: true}
	case outcome == None && !s.late && s.furthest+1 == s.triedTo: // no later message can show an outage
		s.witness, s.doubtful = mark{s.triedTo, f.Now}, false
		return s, Action{Step: Repeat, Working: true}
	case outcome == Windowed:
		s.first.InOrder, s.furthest = true, s.first.Offset
		return s.nextProbe()
	}
	if outcome == None && s.furthest == s.first.Offset { // the first round is yet to come
		s.rounds = 0
	}
	atEnd := outcome == None || offset < s.target.From
	s.exhausted = atEnd || (s.exhausted && offset <= s.furthest)
	if outcome != None {
		s.furthest = max(s.furthest, offset)
	}
	if outcome != Invalid || !s.first.InOrder || offset < s.furthest {
		s.left--
	}
	if atEnd && !s.first.InOrder && s.target.From < math.MaxInt64 {
		s.step = 0
	}
	if atEnd || s.left == 0 || outcome == Paused {
		return s.endRound(f)
	}
	return s.nextProbe()
}

// endRound follows probes of which none has got through. If no further message is there to show an outage, the traffic that
// has overtaken the first one is its witness.
func (s State) endRound(f Facts) (State, Action) {
	quotaOfMany := s.first.Pause > 0 && s.furthest > s.first.Offset
	lastResort := s.exhausted && s.furthest < s.overtaken.to && !quotaOfMany && !f.History.flaky(s.overtaken.at)
	if !lastResort || !s.overtaken.covers(s.first.Offset, f.Now) {
		return s, s.pause(f)
	}
	s.witness, s.confirmations = mark{s.overtaken.to, f.Now}, 0
	return s, Action{Step: Repeat, Working: true}
}

// narrow halves the range in which a run ends.
func (s State) narrow(offset int64, outcome Outcome) (State, Action) {
	if outcome == Failed || outcome == Invalid || outcome == Paused {
		s.low = offset
	} else {
		s.high = s.target.From
	}
	return s.bisect()
}

func (s State) bisect() (State, Action) {
	if s.high-s.low > longRun {
		middle := (s.low + s.high) / 2
		s.target = Target{From: middle, Floor: middle, Ceiling: s.high}
		return s, Action{Step: Probe, Target: s.target, Working: true}
	}
	to := s.low + 1
	s.low, s.high, s.run = 0, 0, 0
	if to == s.first.Offset+1 {
		return s, Action{Step: Repeat, Working: true}
	}
	s.experiment = experiment{}
	return s, Action{Step: Bundle, To: to, Working: true}
}
