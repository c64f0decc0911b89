// Package refusal decides what becomes of a message that a server refuses without saying whose fault that is.
//
// The first message of a queue is repeated. Then later ones are sent ahead of it, as probes. If none gets through, it is an
// outage, and all wait in order. One that gets through is a witness: each message that it has overtaken gets another attempt,
// and is set aside if that fails too.
//
//	repeat ──▶ probe ── none passes ──▶ pause, repeat, probe, ...
//	             └───── one passes ───▶ confirm ──▶ set aside
//
// A probe is a write, so it directly follows a failure of the first message, and an outage rarely ends between the two.
// Each method of State is a pure function of an event and the time. Nothing is saved: after a restart the experiment begins again.
package refusal

import "time"

// A Refusal is the failure of the first message of a queue.
type Refusal struct {
	// The request had the messages in [Offset, To). The response may concern any of them.
	Offset, To int64
	Code       int           // of the response; a witness or a verdict counts for one code only
	Pause      time.Duration // that the server asks for, as for a quota; or 0
	// InOrder means that the server has a time window, which a probe would move past the messages that are not tried yet.
	InOrder bool
}

func (r Refusal) several() bool { return r.To > r.Offset+1 }

// A History says how the last experiments of a series with one code have ended.
type History struct {
	BlamedAt    time.Time // a message was set aside
	RecoveredAt time.Time // a refused message got through after all
}

// Precedent reports whether the code has just stood for a bad message, and for nothing else. It spares the waits.
func (h History) Precedent(now time.Time) bool { return now.Sub(h.BlamedAt) < memory && !h.flaky(now) }

// flaky reports whether waiting has just helped a message.
func (h History) flaky(now time.Time) bool { return now.Sub(h.RecoveredAt) < memory }

// Facts are what the caller knows at the time of an event.
type Facts struct {
	Now     time.Time
	History History
	// OthersPassed means that another queue of the series has delivered a message since the previous refusal.
	OthersPassed bool
	// FailingFor is how long the server has refused everything, and FailedProbes counts the probes of all queues in that time.
	FailingFor   time.Duration
	FailedProbes int

	CanProbe  bool // the server takes messages ahead of their turn
	CanBundle bool // the caller can set messages aside that get their attempt later
	Replay    bool // the message is a dead letter already, and needs no witness
}

// A Step is the kind of an Action.
type Step uint8

// The steps.
const (
	Wait     Step = iota // obey the pause of a quota, and send the same request again
	Halve                // look for the refused message within the request
	Repeat               // send the first message alone, after Action.Pause
	Probe                // send the message that Action.Target selects
	SetAside             // make the first message a dead letter
	Bundle               // set the messages before Action.To aside together
)

// An Action is what the caller does next.
type Action struct {
	Step   Step
	Pause  time.Duration
	Target Target
	To     int64
	// Working means that the server is known to work, so that the failure is no outage.
	Working bool
	// Exhausted means that the probes have reached the end of the queue.
	Exhausted bool
}

// A mark says that the messages before an offset were overtaken at some time.
type mark struct {
	to int64
	at time.Time
}

func (m mark) covers(offset int64, now time.Time) bool {
	return offset < m.to && now.Sub(m.at) < memory
}

// State is what one queue knows about its refusals. The zero value has met none.
type State struct {
	experiment
	code int // of the last refusal
	run  int // messages that were set aside since the last delivery

	witness  mark  // convicts the messages that it covers
	doubtful bool  // it has overtaken more than maxTrusted
	late     bool  // the first round has not found it
	triedTo  int64 // where a doubtful one has ended, and the search for a second begins

	overtaken mark // by any request, which may have been the last before an outage
	justNow   mark // by the request whose refusal comes next
}

// An experiment concerns the first message.
type experiment struct {
	first         Refusal
	since         time.Time // of its first refusal
	attempts      int       // 0 without an experiment
	confirmations int
	probes
}

// Since returns when the message at an offset was first refused. ok is false unless it is the subject of the experiment.
func (s State) Since(offset int64) (since time.Time, ok bool) {
	return s.since, s.attempts > 0 && s.first.Offset == offset
}

// Horizon returns the offset from which the state knows nothing.
func (s State) Horizon() int64 { return max(s.first.To, s.witness.to, s.overtaken.to) }

// Convicts reports whether the next refusal of a message with a code is its last, even if it is not the first of its queue.
func (s State) Convicts(offset int64, code int, now time.Time, h History) bool {
	return code == s.code && s.witness.covers(offset, now) && h.Precedent(now)
}

// Overtaken records that a request has stored the message before an offset, or a part of it, while an earlier one has failed.
func (s State) Overtaken(to int64, now time.Time) State {
	s.overtaken = mark{max(s.overtaken.to, to), now}
	s.justNow = mark{max(s.justNow.to, to), now}
	return s
}

// Delivered records that the messages from one offset to another are stored. recovered means that they complete a refused
// request. Its witness has then seen the end of an outage, and convicts no other.
func (s State) Delivered(from, last int64) (next State, recovered bool) {
	if s.attempts > 0 && last+1 < s.first.To {
		return s, false
	}
	recovered = s.attempts > 0 && from < s.first.To
	if recovered {
		s.witness, s.overtaken = mark{}, mark{}
	}
	s.experiment, s.run, s.triedTo = experiment{}, 0, 0
	return s, recovered
}

// Refused returns what follows a refusal of the first message.
func (s State) Refused(r Refusal, f Facts) (State, Action) {
	if r.Code != s.code { // an outage may have begun, so no success before this request counts
		s.witness, s.overtaken, f.OthersPassed = mark{}, s.justNow, false
	}
	s = s.count(r, f)
	precedent, flaky := f.History.Precedent(f.Now), f.History.flaky(f.Now.Add(-2*r.Pause))
	quota := r.Pause > 0
	age := f.Now.Sub(s.since)
	careful := s.careful(f, age)
	early := s.attempts < minAttempts || (!precedent && (careful || age < repeatFor))
	if careful && flaky && s.run == 0 { // a witness from before the server turned out flaky may have been luck
		s.witness = mark{}
	}
	// A request that never fits a quota gets the same response as one that must wait, and shows only when waiting helps no other.
	waitingHelps := f.Now.Sub(f.History.RecoveredAt) < quotaFor+2*r.Pause
	switch {
	case quota && waitingHelps:
		s.witness, s.overtaken = mark{}, mark{} // those were only quicker
		return s, Action{Step: Wait}
	case s.witness.covers(r.Offset, f.Now) && !r.several():
		return s.confirm(f)
	case quota && early && !precedent:
		return s, Action{Step: Wait}
	case r.several():
		s.experiment = experiment{}
		return s, Action{Step: Halve}
	case precedent && s.overtaken.covers(r.Offset, f.Now):
		s.witness = s.overtaken
		return s, Action{Step: Repeat, Working: true}
	case precedent && early:
		return s, Action{Step: Repeat, Working: true}
	case early:
		a := s.pause(f)
		a.Working = f.Replay // its failure shows no outage
		return s, a
	case f.Replay, f.OthersPassed && !quota && !flaky: // other queues may otherwise have been quicker or luckier
		s.witness = mark{r.Offset + 1, f.Now}
		return s.confirm(f)
	case !f.CanProbe:
		s.exhausted = true
		return s.endRound(f)
	}
	return s.beginRound(f)
}

// careful reports whether the server calls for more attempts of the first message, which has failed for age.
func (s State) careful(f Facts, age time.Duration) bool {
	switch {
	case s.first.Pause > 0 || f.Replay:
		return false
	case f.History.flaky(s.since):
		return age < carefulFor || s.attempts < carefulAttempts
	}
	return s.first.InOrder && age < carefulFor
}

// count adds a refusal to the experiment, or begins one.
func (s State) count(r Refusal, f Facts) State {
	switch {
	case s.attempts == 0, r.Offset < s.first.Offset, r.Offset >= s.first.To, s.first.several() != r.several():
		s.experiment = experiment{since: f.Now, probes: probes{furthest: max(r.Offset, s.triedTo-1)}}
	case r.several():
		r.To = max(min(r.To, s.first.To), r.Offset+2)
	case f.OthersPassed:
		s = s.Overtaken(r.To, f.Now)
	}
	s.code, s.justNow = r.Code, mark{}
	r.InOrder = r.InOrder || s.first.InOrder
	s.first = r
	s.attempts++
	return s
}

// pause returns the next attempt of an outage.
func (s State) pause(f Facts) Action {
	age := max(f.Now.Sub(s.since), f.FailingFor)
	longest := maxPause
	if s.careful(f, age) {
		longest = carefulPause
	}
	return Action{Step: Repeat, Pause: min(max(age/2, minPause), longest), Exhausted: s.exhausted}
}

// confirm follows the refusal of a message that has a witness.
func (s State) confirm(f Facts) (State, Action) {
	s.confirmations++
	early := s.confirmations < minAttempts || f.Now.Sub(s.witness.at) < confirmFor
	if early && !f.Replay && !f.History.Precedent(f.Now) {
		return s, Action{Step: Repeat, Pause: minPause, Working: true}
	}
	s.witness.at = f.Now
	if f.CanBundle && !s.first.InOrder && s.run >= longRun && s.witness.to-s.first.Offset > 2*longRun {
		s.low, s.high = s.first.Offset, s.witness.to-1
		return s.bisect()
	}
	s.experiment = experiment{}
	s.run++
	if s.run == longRun && s.doubtful {
		s.triedTo, s.witness, s.overtaken = s.witness.to, mark{}, mark{}
	}
	return s, Action{Step: SetAside, Working: true}
}
