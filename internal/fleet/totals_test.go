package fleet

import (
	"reflect"
	"testing"
)

func TestSumCountsCausesAndLeavesOutTheFiguresOfUnreportedEdges(t *testing.T) {
	got := Sum(Triage([]Edge{
		{State: Online, Figures: &Figures{Undelivered: 1, Status: "degraded", Problem: "invented"}},
		{State: Quiet, Figures: &Figures{Undelivered: 10}},
		{State: Unreported, Figures: &Figures{Undelivered: 100}},
		{State: Online, Figures: &Figures{Status: "degraded", Problem: "invented-too"}},
		{State: Quiet},
	}))
	want := Totals{Edges: 5, Attention: 4, Undelivered: 11, Unreported: 1, Causes: []Cause{{"quiet", Failing, 2}, {"other", Warning, 2}}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
