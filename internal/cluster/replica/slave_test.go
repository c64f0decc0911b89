package replica

import (
	"errors"
	"log/slog"
	"testing"
)

func TestProblemEndsWhenItIsSolved(t *testing.T) {
	s := &slave{r: &Replica{log: slog.New(slog.DiscardHandler)}}
	connected := func(l *link) { l.address = "master:1" }
	want := func(problem string) {
		t.Helper()
		if state, _, got := s.view(); got != problem {
			t.Errorf("a slave that is %s reports %q, want %q", state, got, problem)
		}
	}
	s.disconnected(t.Context(), errors.New("no master"))
	want("no master")
	s.update(Seeding, connected)
	want("")

	s.disconnected(t.Context(), errors.New("disk full"))
	s.update(CatchingUp, connected)
	want("disk full")
	s.update(Following, connected)
	want("")
}
