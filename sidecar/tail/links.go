package tail

import (
	"cmp"
	"maps"
	"slices"
)

// A formerTarget is a file that a link may have led to, or a rotation of one.
type formerTarget struct {
	relative
	target string // the path that the link led to
}

// skippedTargets returns the files that a link must have led to from its last until its present target,
// such as 1.log between 0.log and 2.log, each after its rotations.
func (a *adoption) skippedTargets() (skipped []relative) {
	r, present := a.log.rotation, a.targets[a.log.name]
	if r == nil || r.previous == nil || r.path == present || withoutDigits(r.path) != withoutDigits(present) {
		return nil
	}
	early := func(path string) bool { return compareNatural(path, r.path) < 0 }
	wrapped := early(present) // a counter has started again, or the clock has stepped back
	between := map[string][]relative{}
	for _, t := range a.seriesOf(present) {
		after, before := !early(t.target), compareNatural(t.target, present) < 0
		if !t.taken && a.mayRead(a.log.name, t.entry) && !a.d.history.has(t.entry) && (after && before || wrapped && (after || before)) {
			between[t.target] = append(between[t.target], t.relative)
		}
	}
	for _, target := range slices.SortedFunc(maps.Keys(between), func(x, y string) int {
		return cmp.Or(compareBool(early(x), early(y)), compareNatural(x, y))
	}) {
		files := between[target]
		a.sortRotations(a.log, files)
		slices.SortStableFunc(files, func(x, y relative) int { return compareBool(x.affix.text == "", y.affix.text == "") })
		skipped = append(skipped, files...)
	}
	return skipped
}

// seriesOf returns the unconfigured files whose names differ from a path only in digits, and their rotations.
func (s *scan) seriesOf(path string) []formerTarget {
	if s.series == nil {
		s.series = map[string][]formerTarget{}
		add := func(r relative, target string) {
			s.series[withoutDigits(target)] = append(s.series[withoutDigits(target)], formerTarget{r, target})
		}
		for _, e := range s.byPath {
			if e.name != "" {
				continue
			}
			add(relative{entry: e, conventional: true}, e.path)
			for target, r := range s.relations(e) {
				if r.conventional && !r.archived && r.affix.after == 0 {
					add(r, target)
				}
			}
		}
	}
	return s.series[withoutDigits(path)]
}
