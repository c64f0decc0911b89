package forward

import "time"

// A standard is how much an experiment demands.
type standard struct {
	delay    time.Duration // before the first probe, so that a passing failure changes no order
	patience time.Duration // of the repeats
	// After a precedent, so many failures in all are enough: for a message among good ones, and for
	// one in a run of rejected ones.
	scattered, inRun int
	spacing          time.Duration // between the former
}

var (
	definiteStandard = standard{delay: time.Second, patience: 15 * time.Second, scattered: 3, inRun: 1}
	vagueStandard    = standard{delay: 5 * time.Second, patience: 25 * time.Second, scattered: 10, inRun: 2}
	quotaStandard    = standard{delay: 10 * time.Second, patience: 25 * time.Second, scattered: 10, inRun: 2, spacing: 150 * time.Millisecond}
)

const (
	// minRepeats is how often a message must fail after its first witness.
	minRepeats = 12
	// maxPause is the longest wait between the attempts of an outage.
	maxPause = 20 * time.Second
	// maxProbeRepeats bounds the repeats that are added, two for each failed probe, because those hint at a flaky server.
	maxProbeRepeats = 12
	// firstWitnessAge is how long a stored message serves as the first witness for all that it has overtaken.
	firstWitnessAge = 5 * time.Minute
	// burstTime is how long a server may take to use up what it allows in a period.
	burstTime = 5 * time.Second
	// outageProbes of any sources that fail in a row show an outage to one that has nothing to try itself.
	outageProbes = 8
	// contestedProbes must get through in place of one second witness.
	contestedProbes = 3
	// Few failures prove little at a server that has just become flaky. So they are enough only where bad messages are
	// frequent: after commonBlames of them, or after minRun in a row. Until then it takes rareFailures.
	commonBlames, minRun, rareFailures = 8, 2, 10
	// costlyRepeats is the time that a message among good ones may always take for those.
	costlyRepeats = 2 * time.Second
	// So many failures precede the first probes at an Ordered receiver, and each later one.
	firstHesitations, laterHesitations = 24, 6
	// slowRepeats are enough if they take twice the patience, as those of a large message or with long pauses do.
	slowRepeats = 4
)

// afterPrecedent returns how often a message among good ones must fail in all, if its failures have taken some time.
func (s standard) afterPrecedent(h codeHistory, took time.Duration) int {
	if h.blames < commonBlames || took < costlyRepeats {
		return rareFailures + h.repeats
	}
	return s.scattered + h.repeats
}

// deadLetterRepeats returns what a distrusted code adds to the failures of a replayed dead letter, after so many were rejected
// in a row: it only takes back the shortcut of a run. A wrong verdict leaves the letter where it was, while each repeat
// may pause the whole upstream and holds up the other letters.
func deadLetterRepeats(h codeHistory, rejected int) int {
	if rejected == 0 {
		return 0
	}
	return min(h.repeats, minRepeats)
}

func (e *SuspectError) standard() standard {
	switch {
	case e.busy():
		return quotaStandard
	case e.Definite:
		return definiteStandard
	}
	return vagueStandard
}
