package forward

import (
	"errors"
	"io"
	"slices"
	"testing"
	"time"
)

const testReaction = 300 * time.Millisecond

// A triedSource has a message at which the connection has been closed twice.
type triedSource struct {
	Transfer
	size int
}

func triedSources(sizes ...int) (sources []*triedSource) {
	core := new(Core)
	for _, size := range sizes {
		sources = append(sources, &triedSource{Transfer{core: core, State: new(State), Trial: true}, size})
	}
	return sources
}

// try runs a trial, which passes unless the connection ends during its idle time.
func (s *triedSource) try(passes bool) (idle time.Duration, refused bool) {
	idle = s.State.searching().trials.begin(1, s.size, s.core.closer.Load())
	err := s.judgeClose(&ClosedError{Err: io.EOF, Tried: passes, After: testReaction})
	return idle, errors.As(err, new(*SuspectError))
}

// tryInTurns returns the idle times, in reactions, until all sources are refused.
func tryInTurns(sources []*triedSource) (idles []int) {
	for waiting := slices.Clone(sources); len(waiting) > 0; {
		s := waiting[0]
		idle, refused := s.try(true)
		idles, waiting = append(idles, int(idle/testReaction)), waiting[1:]
		if !refused {
			waiting = append(waiting, s)
		}
	}
	return idles
}

func TestMessagesThatAreTriedSideBySideShareTheIdleTimes(t *testing.T) {
	for _, c := range []struct {
		name         string
		sizes, idles []int
	}{
		{"one message", []int{1000}, []int{0, 3, 6, 9}},
		{"two", []int{1000, 1000}, []int{0, 0, 3, 6, 9, 0}},
		{"three", []int{1000, 1200, 900}, []int{0, 0, 0, 3, 6, 9, 0, 0}},
		{"five", []int{1000, 1000, 1000, 1000, 1000}, []int{0, 0, 0, 0, 0, 3, 6, 9, 0, 0, 0, 0}},
		{"a much smaller one", []int{1000, 100}, []int{0, 0, 3, 3, 6, 6, 9, 9}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := tryInTurns(triedSources(c.sizes...)); !slices.Equal(got, c.idles) {
				t.Errorf("the idle times are %v reactions, want %v", got, c.idles)
			}
		})
	}
}

func TestAFailedTrialEndsTheSeriesOfAllMessages(t *testing.T) {
	sources := triedSources(1000, 1000, 1000)
	for _, s := range sources {
		s.try(true)
	}
	for i, passes := range []bool{true, false, true} {
		if _, refused := sources[i].try(passes); refused {
			t.Errorf("message %d is refused", i)
		}
	}
	if _, refused := sources[0].try(true); refused {
		t.Error("trials from before the failure have completed a series")
	}
}
