package fleet

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func numbered(n int) Version {
	if n == 0 {
		return ""
	}
	return Version(fmt.Sprintf("%d-0000", n))
}

func applied(n int, pattern string) *Rollout {
	return &Rollout{Version: numbered(n), Edges: strings.Split(pattern, ","), Text: "{}"}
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
		"not the file that it has left":     {all: Rollouts{applied(2, "*"), applied(1, "*")}, has: 1, previous: 2},
		"the file of its new id":            {all: Rollouts{applied(2, "plant-1"), applied(1, "*")}, has: 2, by: 1, to: 1},
		"no file under its new id":          {all: Rollouts{applied(1, "plant-1")}, has: 1, by: 1},
		"not back to the file of an old id": {all: Rollouts{undo(3, 2), applied(2, "*"), applied(1, "plant-1")}, has: 2, previous: 1, by: 3},
		"not one that excludes it":          {all: Rollouts{applied(2, "!shop-1,shop-*"), applied(1, "shop-*,!shop-2")}, by: 1, to: 1},
	} {
		order, _ := c.all.orderFor("shop-1", Config{Version: numbered(c.has), Previous: numbered(c.previous)})
		if order.Rollout != numbered(c.by) || order.To != numbered(c.to) {
			t.Errorf("%s: %+v", name, order)
		}
	}
}

func TestLatestDecisionWinsOverARestoredCore(t *testing.T) {
	began := time.Unix(1e9, 0)
	has := Config{Version: numbered(1), Previous: numbered(2), Decision: Decision{numbered(5), began.Unix()}}
	for name, c := range map[string]struct {
		number int
		after  time.Duration
		wins   bool
	}{"from the backup": {3, -time.Hour, false}, "a lower number, later": {3, time.Hour, true}, "a higher number, by a wrong clock": {6, -time.Hour, true}} {
		r := applied(c.number, "*")
		r.Time = began.Add(c.after)
		all, e := Rollouts{r, applied(1, "*")}, Edge{ID: "shop-1", Figures: &Figures{Remote: Manage, Config: has}}
		all.describe(&e)
		if _, by := all.orderFor(e.ID, has); (by != nil) != c.wins || e.ConfigHeld == c.wins {
			t.Errorf("%s: ordered by %+v, and listed with %v", name, by, e.configProblems())
		}
	}
}

func TestOnlyItsOwnEdgesRaiseTheNumberOfARollout(t *testing.T) {
	edges := []managedEdge{{id: "plant-1", has: Config{Version: numbered(900)}}, {id: "shop-1", has: Config{Decision: Decision{Rollout: numbered(7)}}}}
	if v := nextVersion(Rollouts{applied(1, "*")}, applied(0, "shop-*"), edges); v.number() != 8 {
		t.Errorf("the next version is %s", v)
	}
}

func TestMergeKeepsStopsAndDroppedFiles(t *testing.T) {
	var a, b Rollouts
	for n := 40; n > 0; n-- {
		a, b = append(a, applied(n, "a,b,c,d,shop-*")), append(b, applied(n, "a,b,c,d,shop-*"))
		if n > 25 {
			stopped(b[len(b)-1])
		}
	}
	b = append(b, applied(0, "shop-1"), applied(0, "plant-1")).pruned(keptFiles, map[Version]bool{numbered(2): true, numbered(27): true})
	if narrower, other := b[40], b[41]; narrower.Text != "" || other.Text == "" {
		t.Errorf("the roll-outs for one edge are %+v and %+v", narrower, other)
	}
	b = b[:40]
	merged := a.Merge(b)
	if !reflect.DeepEqual(merged, b.Merge(a)) || !reflect.DeepEqual(merged, merged.Merge(a)) {
		t.Error("the order of merges matters")
	}
	for n, want := range map[int]string{32: "{} 5", 31: " 0", 27: "{} 5", 16: "{} 5", 15: " 5", 6: " 5", 5: " 0", 2: "{} 5"} {
		r := merged.get(numbered(n))
		if got := fmt.Sprint(r.Text, " ", len(r.Edges)); got != want || r.Stopped() != (n > 25) {
			t.Errorf("%d is %+v, want the text and the number of patterns %q", n, r, want)
		}
	}
}

func TestOnlyRolloutsInForceFillTheStore(t *testing.T) {
	fixture.Slow(t)
	large := func(n int, site string) *Rollout {
		r := applied(n, site)
		r.Text = strings.Repeat("x", maxRolloutBytes/5)
		return r
	}
	var all Rollouts
	for n, step := range []struct {
		r    *Rollout
		fits bool
	}{
		{large(1, "a"), true}, {undo(2, 1), true}, {stopped(large(3, "b")), true}, {large(4, "c"), true}, {large(5, "c"), true},
		{large(6, "d"), true}, {large(7, "e"), true}, {large(8, "f"), true}, {large(9, "g"), false},
		{undo(10, 8), true}, {large(11, "g"), true},
	} {
		var fits bool
		all, fits = all.with(step.r, nil)
		if fits != step.fits {
			t.Fatalf("roll-out %d fits: %v", n+1, fits)
		}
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

func TestAStopCountsUntilTheRolloutIsReplacedOrTakenBack(t *testing.T) {
	failed := stopped(applied(1, "shop-*"))
	for name, c := range map[string]struct {
		all  Rollouts
		want *Rollout
	}{
		"stopped":            {Rollouts{failed}, failed},
		"replaced elsewhere": {Rollouts{applied(2, "shop-2"), failed}, failed},
		"replaced":           {Rollouts{applied(2, "*"), failed}, nil},
		"taken back":         {Rollouts{undo(2, 1), failed}, nil},
	} {
		if got := c.all.stoppedFor("shop-1"); got != c.want {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
