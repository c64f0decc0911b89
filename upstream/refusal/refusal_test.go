package refusal

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const code = 500

var start = time.Date(2056, 1, 1, 0, 0, 0, 0, time.UTC)

// A world is a queue and a server, between which it carries out the actions of the rule.
type world struct {
	Facts
	state   State
	end     int64                   // of the queue
	refuses func(offset int64) bool // nil: all
	inOrder bool
	pause   time.Duration
	invalid bool // the server calls refused messages invalid

	first    int64
	requests []int64
	stored   []int64
	aside    []int64
	bundled  int64
}

func newWorld(end int64, refuses func(int64) bool) *world {
	return &world{Facts: Facts{Now: start, CanProbe: true}, end: end, refuses: refuses}
}

func below(n int64) func(int64) bool { return func(offset int64) bool { return offset < n } }

func (w *world) age() time.Duration { return w.Now.Sub(start) }

func (w *world) send(offset int64) bool {
	w.Now, w.requests = w.Now.Add(100*time.Millisecond), append(w.requests, offset)
	ok := w.refuses != nil && !w.refuses(offset)
	if ok {
		w.stored = append(w.stored, offset)
	}
	return ok
}

// run forwards until the queue is empty, or the world has an age.
func (w *world) run(until time.Duration) *world {
	for w.first < w.end && w.age() < until {
		if slices.Contains(w.stored, w.first) || w.send(w.first) {
			var recovered bool
			if w.state, recovered = w.state.Delivered(w.first, w.first); recovered {
				w.History.RecoveredAt = w.Now
			}
			w.first++
			continue
		}
		var a Action
		w.state, a = w.state.Refused(Refusal{Offset: w.first, To: w.first + 1, Code: code, Pause: w.pause, InOrder: w.inOrder}, w.Facts)
		for a.Step == Probe {
			offset, outcome := w.probe(a.Target)
			w.state, a = w.state.Probed(offset, outcome, w.Facts)
		}
		switch a.Step {
		case SetAside:
			w.aside, w.History.BlamedAt = append(w.aside, w.first), w.Now
			w.first++
		case Bundle:
			w.bundled, w.first = w.bundled+a.To-w.first, a.To
		default:
			w.Now = w.Now.Add(max(a.Pause, w.pause))
		}
	}
	return w
}

func (w *world) probe(t Target) (int64, Outcome) {
	chosen := int64(0)
	for offset := t.Floor; offset < min(t.Ceiling, w.end) && chosen < t.From; offset++ {
		if !slices.Contains(w.stored, offset) {
			chosen = offset
		}
	}
	switch {
	case chosen == 0:
		return 0, None
	case w.send(chosen):
		return chosen, Passed
	case w.invalid:
		return chosen, Invalid
	}
	return chosen, Failed
}

func TestOneBadMessageIsSetAsideAfterAWitness(t *testing.T) {
	for _, c := range []struct {
		name     string
		change   func(*world)
		min, max time.Duration
	}{
		{"usually", func(*world) {}, repeatFor + confirmFor, 20 * time.Second},
		{"with a time window", func(w *world) { w.inOrder = true }, carefulFor + confirmFor, 40 * time.Second},
		{"at a flaky server", func(w *world) { w.History.RecoveredAt = start }, carefulFor + confirmFor, 40 * time.Second},
		{"after a precedent", func(w *world) { w.History.BlamedAt = start }, 0, time.Second},
		{"after an old precedent", func(w *world) { w.History.BlamedAt = start.Add(-memory) }, repeatFor, 20 * time.Second},
		{"after a precedent at a flaky server", func(w *world) { w.History = History{start, start} }, carefulFor, 40 * time.Second},
		{"with a request for a pause", func(w *world) { w.pause = time.Second }, repeatFor, 20 * time.Second},
		{"under a quota", func(w *world) { w.pause, w.History.RecoveredAt = time.Second, start }, quotaFor, 30 * time.Second},
	} {
		w := newWorld(3, below(1))
		c.change(w)
		if w.run(time.Hour); !slices.Equal(w.aside, []int64{0}) || !slices.Equal(w.stored, []int64{1, 2}) || w.age() < c.min || w.age() > c.max {
			t.Errorf("%s: %v are set aside and %v stored after %s", c.name, w.aside, w.stored, w.age())
		}
	}
}

func TestOutageCostsFewRequestsAndNoMessage(t *testing.T) {
	for _, inOrder := range []bool{false, true} {
		w := newWorld(1000, nil)
		w.inOrder = inOrder
		before := len(w.run(2 * time.Minute).requests)
		if perMinute := (len(w.run(62*time.Minute).requests) - before) / 60; before > 70 || perMinute < 3 || perMinute > 6 {
			t.Errorf("in order %t: %d requests at first, and then %d a minute", inOrder, before, perMinute)
		}
		w.refuses = below(0)
		if w.run(2 * time.Hour); len(w.stored) != 1000 || !slices.IsSorted(w.stored) {
			t.Errorf("in order %t: %d are stored, and %v set aside", inOrder, len(w.stored), w.aside)
		}
	}
}

func TestQueuesShareTheProbesOfTheFirstRound(t *testing.T) {
	for failed, want := range map[int]int{0: firstProbes, firstProbes - 3: 3, 100: 1} {
		w := newWorld(1<<20, nil)
		w.FailedProbes = failed
		probes := slices.DeleteFunc(w.run(15*time.Second).requests, func(offset int64) bool { return offset == 0 })
		if len(probes) != want {
			t.Errorf("after %d failed probes, these follow: %v", failed, probes)
		}
	}
}

func TestNoProbeOvertakesAnUntriedMessageInATimeWindow(t *testing.T) {
	for _, invalid := range []bool{false, true} {
		w := newWorld(100, below(60))
		w.inOrder, w.invalid, w.CanBundle = true, invalid, true
		furthest := int64(0)
		for _, offset := range w.run(time.Hour).requests {
			if offset > furthest+1 {
				t.Fatalf("%d follows %d", offset, furthest)
			}
			furthest = max(furthest, offset)
		}
		if len(w.aside) != 60 || len(w.stored) != 40 || (w.age() < time.Minute) != invalid {
			t.Errorf("invalid %t: %d are set aside and %d stored after %s", invalid, len(w.aside), len(w.stored), w.age())
		}
	}
}

func TestProbesStayNearUnderAQuotaWithATimeWindow(t *testing.T) {
	w := newWorld(1000, nil)
	w.inOrder, w.pause = true, time.Second
	if furthest := slices.Max(w.run(time.Hour).requests); furthest != firstProbes {
		t.Errorf("a probe is %d ahead", furthest)
	}
}

func TestWindowedMessageBehindAnotherKindEndsTheFarProbes(t *testing.T) {
	f := Facts{Now: start, CanProbe: true, History: History{BlamedAt: start}}
	var s State
	var a Action
	for range minAttempts {
		s, a = s.Refused(Refusal{Offset: 5, To: 6, Code: code}, f)
	}
	s, _ = s.Probed(a.Target.From, Failed, f)
	if _, a = s.Probed(0, Windowed, f); a.Step != Probe || !a.Target.InOrder || a.Target.From != 6 {
		t.Errorf("the next action is %+v", a)
	}
}

func TestLongRunSharesOneExperiment(t *testing.T) {
	const bad = 5000
	for _, canBundle := range []bool{false, true} {
		w := newWorld(bad+4000, below(bad))
		w.CanBundle = canBundle
		w.run(time.Hour)
		spent := len(w.requests) - len(w.stored) - len(w.aside)
		if int64(len(w.aside))+w.bundled != bad || len(w.stored) != 4000 || spent > 50 || (len(w.aside) < 3*longRun) != canBundle {
			t.Errorf("bundles %t: %d set aside, %d bundled, %d stored, %d further requests", canBundle, len(w.aside), w.bundled, len(w.stored), spent)
		}
	}
}

func TestOneSuccessInAnOutageCondemnsNoBacklog(t *testing.T) {
	w := newWorld(5000, nil)
	w.CanBundle = true
	w.run(5 * time.Minute)
	w.refuses = func(offset int64) bool { return offset < 4999 || len(w.stored) > 0 }
	if w.run(time.Hour); len(w.stored) != 1 || len(w.aside) != longRun || w.bundled > 0 {
		t.Errorf("%v is stored, %d are set aside and %d bundled", w.stored, len(w.aside), w.bundled)
	}
}

func TestLaterMessagesCheckAFarWitnessOfTheFirstRound(t *testing.T) {
	const far = 4 * maxTrusted
	for name, c := range map[string]struct {
		end, goodTo int64 // the messages from far to goodTo pass
		want        int64
	}{
		"they fail":      {end: 5000, goodTo: far + 1, want: longRun},
		"they pass":      {end: 5000, goodTo: 5000, want: far},
		"there are none": {end: far + 1, goodTo: far + 1, want: far},
	} {
		w := newWorld(c.end, func(offset int64) bool { return offset < far || offset >= c.goodTo })
		w.CanBundle = true
		if w.run(time.Hour); int64(len(w.aside))+w.bundled != c.want || int64(len(w.stored)) != c.goodTo-far {
			t.Errorf("%s: %d are stored, %d set aside and %d bundled", name, len(w.stored), len(w.aside), w.bundled)
		}
	}
}

func TestRefusedMessagesAmongStoredOnesWaitForAQuota(t *testing.T) {
	for pause, want := range map[time.Duration]int{0: 2, time.Second: 0} {
		w := newWorld(3, below(2))
		w.pause, w.stored, w.state = pause, []int64{2}, w.state.Overtaken(3, start)
		if w.run(time.Hour); len(w.aside) != want {
			t.Errorf("with a pause of %s, %v are set aside", pause, w.aside)
		}
	}
}

func TestGoodMessageIsFoundWhereverItArrives(t *testing.T) {
	for good, letters := range map[int64]int{1: 1, 5: 5, maxTrusted: maxTrusted, 99: longRun} {
		w := newWorld(good, func(offset int64) bool { return offset != good })
		w.run(10 * time.Minute)
		w.end++
		if w.run(11 * time.Minute); !slices.Equal(w.stored, []int64{good}) || len(w.aside) != letters {
			t.Errorf("behind %d bad ones, %v is stored and %d are set aside", good, w.stored, len(w.aside))
		}
	}
}

func TestNeedlessVerdictsAreRareAtAFlakyServer(t *testing.T) {
	const messages = 3000
	rng := rand.New(rand.NewPCG(1, 1))
	w := newWorld(messages, func(int64) bool { return rng.IntN(2) == 0 }).run(24 * time.Hour)
	if len(w.aside) > 1 || len(w.stored)+len(w.aside) != messages {
		t.Errorf("%d are stored, and %v set aside", len(w.stored), w.aside)
	}
}

func TestFlakyServerGetsEnoughAttemptsHoweverSlowTheyAre(t *testing.T) {
	const attemptTakes = 10 * time.Second
	s, f := State{}, Facts{Now: start, CanProbe: true, History: History{RecoveredAt: start}}
	for attempt := 1; attempt <= carefulAttempts; attempt++ {
		var a Action
		s, a = s.Refused(Refusal{To: 1, Code: code}, f)
		if (a.Step == Probe) != (attempt == carefulAttempts) || a.Pause > carefulPause {
			t.Fatalf("attempt %d is followed by %+v", attempt, a)
		}
		f.Now = f.Now.Add(attemptTakes)
	}
}

func TestRecoveryElsewhereVoidsAnEarlyWitness(t *testing.T) {
	for recovers, want := range map[bool]Step{false: SetAside, true: Repeat} {
		r, f := Refusal{To: 1, Code: code}, Facts{Now: start, CanProbe: true}
		s, _ := State{}.Refused(r, f)
		f.Now = start.Add(repeatFor)
		s, _ = s.Refused(r, f)
		s, _ = s.Probed(1, Passed, f)
		if recovers {
			f.History.RecoveredAt = f.Now
		}
		_, a := refuseFor(s, r, f, 2*confirmFor)
		if a.Step != want {
			t.Errorf("with a recovery %t, the last action is %+v", recovers, a)
		}
	}
}

// refuseFor refuses a request each second, and returns the first action that is neither a wait nor a repeat.
func refuseFor(s State, r Refusal, f Facts, d time.Duration) (_ State, a Action) {
	for end := f.Now.Add(d); f.Now.Before(end); f.Now = f.Now.Add(time.Second) {
		s, a = s.Refused(r, f)
		if a.Step == Probe {
			s, a = s.Probed(0, None, f)
		}
		if a.Step != Repeat && a.Step != Wait {
			break
		}
	}
	return s, a
}

func TestWitnessesOtherThanProbes(t *testing.T) {
	lone, overtaken := Refusal{To: 1, Code: code}, State{}.Overtaken(3, start)
	otherCode, _ := overtaken.Refused(Refusal{To: 1, Code: 400}, Facts{Now: start})
	for name, c := range map[string]struct {
		state State
		r     Refusal
		facts Facts
		want  Step
	}{
		"none":                               {r: lone, want: Repeat},
		"a replay needs none":                {r: lone, facts: Facts{Replay: true}, want: SetAside},
		"another queue":                      {r: lone, facts: Facts{OthersPassed: true}, want: SetAside},
		"another queue at a flaky server":    {r: lone, facts: Facts{OthersPassed: true, History: History{RecoveredAt: start}}, want: Repeat},
		"its own request":                    {state: overtaken, r: lone, facts: Facts{CanProbe: true}, want: SetAside},
		"its own request, long ago":          {state: State{}.Overtaken(3, start.Add(-memory)), r: lone, want: Repeat},
		"its own request, at a flaky server": {state: overtaken, r: lone, facts: Facts{History: History{RecoveredAt: start}}, want: Repeat},
		"its own request, in a flaky time":   {state: overtaken, r: lone, facts: Facts{History: History{RecoveredAt: start.Add(-memory / 2)}}, want: Repeat},
		"its own request, at another code":   {state: otherCode, r: lone, want: Repeat},
		"several messages are halved":        {r: Refusal{To: 9, Code: 429, Pause: time.Second}, facts: Facts{OthersPassed: true}, want: Halve},
	} {
		c.facts.Now = start
		if _, a := refuseFor(c.state, c.r, c.facts, 50*time.Second); a.Step != c.want {
			t.Errorf("%s: the last action is %+v", name, a)
		}
	}
}

func TestWitnessConvictsOnlyWhatItHasOvertaken(t *testing.T) {
	precedent := History{BlamedAt: start}
	s, _ := State{}.Overtaken(3, start).Refused(Refusal{To: 1, Code: code}, Facts{Now: start, History: precedent})
	recovered, _ := s.Delivered(0, 0)
	got := []bool{
		s.Convicts(2, code, start, precedent), s.Convicts(3, code, start, precedent), s.Convicts(2, 400, start, precedent),
		s.Convicts(2, code, start, History{}), s.Convicts(2, code, start.Add(memory), History{BlamedAt: start.Add(memory)}),
		recovered.Convicts(2, code, start, precedent),
	}
	if !got[0] || slices.Contains(got[1:], true) {
		t.Errorf("got %v, want only the first", got)
	}
}

func TestSuccessBeforeAnotherCodeConvictsNothing(t *testing.T) {
	const far, outage = 50, 503
	precedent := Facts{Now: start, CanProbe: true, History: History{BlamedAt: start}}
	refused := func(s State) State {
		for range minAttempts {
			s, _ = s.Refused(Refusal{To: 1, Code: code}, Facts{Now: start})
		}
		return s
	}
	probed, _ := refused(State{}).Overtaken(far+1, start).Probed(far, Passed, precedent)
	overtaken := refused(State{}.Overtaken(far+1, start))
	for name, c := range map[string]struct {
		state        State
		othersPassed bool
		want         int64 // messages set aside
	}{
		"a probe":                        {state: probed},
		"a probe and another queue":      {state: probed, othersPassed: true},
		"an earlier request":             {state: overtaken},
		"that request and another queue": {state: overtaken, othersPassed: true},
		"the refused request itself":     {state: overtaken.Overtaken(3, start), want: 3},
	} {
		s, f, first := c.state, precedent, int64(0)
		f.OthersPassed = c.othersPassed
		for range 2 * far {
			var a Action
			s, a = s.Refused(Refusal{Offset: first, To: first + 1, Code: outage}, f)
			if a.Step == SetAside {
				first++
			}
			f.OthersPassed = false
		}
		if first != c.want {
			t.Errorf("after %s, %d messages are set aside, want %d", name, first, c.want)
		}
	}
}

func TestOnlyAWholeRequestRecovers(t *testing.T) {
	s, _ := State{}.Refused(Refusal{To: 8, Code: 429, Pause: time.Second}, Facts{Now: start})
	s, half := s.Delivered(0, 3)
	_, whole := s.Delivered(4, 7)
	_, skipped := s.Delivered(8, 9)
	if half || !whole || skipped {
		t.Errorf("recovered by half of it: %t, by the rest: %t, by later messages: %t", half, whole, skipped)
	}
}
