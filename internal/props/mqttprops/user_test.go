package mqttprops

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"
)

func FuzzUnfoldReversesFold(f *testing.F) {
	f.Add("b:1,2|a:|b:|:x|a&=%:ü|b:3", "a=1&a=65535&%=2&=")
	f.Fuzz(func(t *testing.T, text, foreignLayout string) {
		var user []Pair
		for pair := range strings.SplitSeq(text[:min(len(text), MaxString)], "|") {
			key, value, _ := strings.Cut(pair, ":")
			user = append(user, Pair{key, value})
		}
		if listed, others := Unfold(Fold(user), LayoutOf(user)); !slices.Equal(listed, user) || len(others) > 0 {
			t.Errorf("got %q and %q, want %q", listed, others, user)
		}
		listed, others := Unfold(Fold(user), foreignLayout)
		for _, p := range Fold(user) {
			if !slices.ContainsFunc(append(listed, others...), func(q Pair) bool { return q.Key == p.Key }) {
				t.Errorf("the layout %q loses %q", foreignLayout, p)
			}
		}
	})
}

func TestUnfoldKeepsWhatARouteHasChanged(t *testing.T) {
	layout := LayoutOf([]Pair{{"removed", "secret"}, {"a", "1"}, {"changed", "x"}, {"a", "2"}, {"changed", "y"}})
	listed, others := Unfold([]Pair{{"a", "1,2"}, {"changed", "other"}, {"added", "z"}}, layout)
	if !slices.Equal(listed, []Pair{{"a", "1"}, {"a", "2"}}) || !slices.Equal(others, []Pair{{"changed", "other"}, {"added", "z"}}) {
		t.Errorf("got %q and %q", listed, others)
	}
}

func TestIntervalAfterAWait(t *testing.T) {
	for before, want := range map[Interval]Interval{0: 0, 1: 1, 8: 1, 600: 592, math.MaxUint32: math.MaxUint32 - 8} {
		if got := parseInterval(before.String()).After(8500 * time.Millisecond); got != want {
			t.Errorf("%d becomes %d, want %d", before, got, want)
		}
	}
}
