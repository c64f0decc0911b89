package fleet

import "testing"

func TestSumLeavesOutTheFiguresOfUnreportedEdges(t *testing.T) {
	got := Sum([]Edge{
		{State: Online, Figures: &Figures{Backlog: 1, Gaps: 2, DeadLetters: 3}},
		{State: Quiet, Figures: &Figures{Backlog: 10, Gaps: 20, DeadLetters: 30}},
		{State: Unreported, Figures: &Figures{Backlog: 100, Gaps: 200, DeadLetters: 300}},
		{State: Quiet},
	})
	if want := (Totals{Edges: 4, Quiet: 2, Backlog: 11, Gaps: 22, DeadLetters: 33}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
