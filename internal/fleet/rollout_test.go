package fleet

import (
	"fmt"
	"reflect"
	"testing"
)

func numbered(n int) Version {
	if n == 0 {
		return ""
	}
	return Version(fmt.Sprintf("%d-0000", n))
}

func applied(n int, pattern string) *Rollout {
	return &Rollout{Version: numbered(n), Edges: []string{pattern}, Text: "{}"}
}

func stopped(r *Rollout) *Rollout {
	r.Stop = &Stop{"other", "harm"}
	return r
}

func undo(n, of int) *Rollout {
	return &Rollout{Version: numbered(n), Edges: []string{"*"}, Undoes: numbered(of)}
}

func TestOrderForAnEdge(t *testing.T) {
	for name, c := range map[string]struct {
		all                   Rollouts
		has, previous, by, to int
	}{
		"the newest that matches":           {all: Rollouts{applied(3, "plant-*"), applied(2, "shop-*"), applied(1, "*")}, by: 2, to: 2},
		"not a stopped one":                 {all: Rollouts{stopped(applied(2, "*")), applied(1, "*")}, by: 1, to: 1},
		"a stopped one stays":               {all: Rollouts{stopped(applied(2, "*")), applied(1, "*")}, has: 2},
		"back to the own file":              {all: Rollouts{undo(2, 1), applied(1, "*")}, has: 1, by: 2},
		"back although another has failed":  {all: Rollouts{stopped(undo(2, 1)), applied(1, "*")}, has: 1, by: 2},
		"back to a stopped one that it had": {all: Rollouts{undo(3, 2), applied(2, "*"), stopped(applied(1, "*"))}, has: 2, previous: 1, by: 3, to: 1},
		"back past one that it never had":   {all: Rollouts{undo(3, 2), applied(2, "*"), stopped(applied(1, "*"))}, has: 2, by: 3},
		"back past one that it has skipped": {all: Rollouts{undo(4, 3), applied(3, "*"), applied(2, "*"), applied(1, "*")}, has: 3, previous: 1, by: 4, to: 1},
		"forward past a missed roll-back":   {all: Rollouts{applied(3, "*"), undo(2, 1), applied(1, "*")}, has: 1, by: 3, to: 3},
		"nothing from a restored core":      {all: Rollouts{applied(1, "*")}, has: 2},
		"nothing from a core that is empty": {has: 2},
	} {
		order, _ := c.all.orderFor("shop-1", Config{Version: numbered(c.has), Previous: numbered(c.previous)})
		if order.Rollout != numbered(c.by) || order.To != numbered(c.to) {
			t.Errorf("%s: %+v", name, order)
		}
	}
}

func TestMergeKeepsStopsAndTheLastGoodFiles(t *testing.T) {
	var a, b Rollouts
	for n := 1; n <= 30; n++ {
		a = append(a, applied(n, "*"))
		if n > 15 {
			b = append(b, stopped(applied(n, "*")))
		}
	}
	merged := a.Merge(b)
	if !reflect.DeepEqual(merged, b.Merge(a)) || !reflect.DeepEqual(merged, merged.Merge(a)) {
		t.Error("the order of merges matters")
	}
	if !merged.Find("16").Stopped() || merged.Find("6").Text == "" || merged.Find("5").Text != "" {
		t.Errorf("16, 6 and 5 are %+v, %+v and %+v", merged.Find("16"), merged.Find("6"), merged.Find("5"))
	}
}

func TestEachEdgeAtWhichARolloutHasFailedIsListed(t *testing.T) {
	all := Rollouts{stopped(undo(2, 1)), applied(1, "*")}
	for failed, want := range map[int]int{0: 0, 1: 0, 2: 1} {
		e := Edge{ID: "shop-1", Figures: &Figures{Config: Config{Version: numbered(1), Failed: numbered(failed)}}}
		all.describe(&e)
		if problems := e.configProblems(); len(problems) != want {
			t.Errorf("after a failure of %q the problems are %v", numbered(failed), problems)
		}
	}
}
