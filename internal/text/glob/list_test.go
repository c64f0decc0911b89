package glob

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
)

func FuzzFirstIsThatOfTryingAll(f *testing.F) {
	for _, name := range []string{"", "a", "ab", "aba", "abba", "b", "cb", "a*", "a]", "x-7-y", "é"} {
		f.Add(`ab*ba a*a ab a\* [bc]b *-7-* ? a] [ a* *`, name)
	}
	f.Fuzz(func(t *testing.T, text, name string) {
		var list List
		patterns := strings.Split(text, " ")
		for _, pattern := range patterns {
			list.Add(pattern)
		}
		want := slices.IndexFunc(patterns, func(pattern string) bool {
			ok, _ := path.Match(pattern, name)
			return ok
		})
		if _, got := list.First(name); got != want {
			t.Errorf("%q in %q: %d, want %d", name, patterns, got, want)
		}
	})
}

func TestFirstTriesFewOfManyPatterns(t *testing.T) {
	var list List
	for i := range 10_000 {
		for _, form := range []string{"t%d", "t%d-*", "*-%d", "plant-*-%d"} {
			list.Add(fmt.Sprintf(form, i))
		}
	}
	if len(list.byEnds) != len(list.patterns) || len(list.lengths) != 12 {
		t.Errorf("%d patterns are under %d keys of %d lengths", len(list.patterns), len(list.byEnds), len(list.lengths))
	}
}
