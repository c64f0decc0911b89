package tail

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// A counter in the names of rotations either rises, or the newest rotation gets the lowest number and the others
// are renumbered. A known file or compression shows which. Without those only modification times are left. A step
// of the clock can reverse them without a trace, so an order that rests on them is reported as a guess.

// A direction says how a counter runs from older rotations to newer ones.
type direction int

const (
	unknown direction = iota
	rising
	falling
	wrapped
)

// sortCounters orders the rotations of one series of counters, which are given in the order of their times.
// They keep that order, as a guess, if the counter has wrapped around, or is a day and month.
func (s *scan) sortCounters(l *logFiles, rs []rankedRelative) {
	sorted := slices.Clone(rs)
	slices.SortStableFunc(sorted, func(a, b rankedRelative) int { return cmp.Compare(a.number, b.number) })
	lowest, highest := sorted[0].number, sorted[len(rs)-1].number
	if highest == lowest {
		return
	}
	way := wrapped
	if highest < 100 || highest-lowest < int64(len(rs)) {
		way = cmp.Or(s.directionByKnownFile(l, sorted), s.directionByCompression(sorted))
	}
	switch way {
	case wrapped:
		markGuessed(rs)
		return
	case rising:
	case falling:
		slices.Reverse(sorted)
	case unknown:
		s.guessOrder(l, sorted)
	}
	copy(rs, sorted)
}

// directionByKnownFile looks on which side of a known file the new rotations are.
func (s *scan) directionByKnownFile(l *logFiles, sorted []rankedRelative) direction {
	known, copies := s.newestKnown(l, sorted)
	if known.entry == nil {
		return unknown
	}
	below, _ := slices.BinarySearchFunc(sorted, known.number, func(r rankedRelative, n int64) int { return cmp.Compare(r.number, n) })
	newerBelow, newerAbove := s.countNew(l, sorted[:below]) > copies, s.countNew(l, sorted[below:]) > copies
	switch {
	case slices.ContainsFunc(l.files, func(f *file) bool { return f.renumbered }):
		return falling
	case newerBelow && newerAbove:
		return wrapped
	case newerAbove:
		return rising
	case newerBelow && sorted[below-1].number == known.number-1:
		return falling
	}
	return unknown
}

// isRenumbering reports whether a rotation that has moved between two paths has got a higher number.
func isRenumbering(from, to string) bool {
	from, to = withoutCompression(from), withoutCompression(to)
	return from != to && withoutDigits(from) == withoutDigits(to) && compareNatural(from, to) < 0
}

// directionByCompression relies on rotations being compressed from the oldest on.
func (s *scan) directionByCompression(sorted []rankedRelative) direction {
	compressed := func(r rankedRelative) bool { return isCompressed(r.path) && !s.beingCompressed(r.entry) }
	first, last := sorted[0], sorted[len(sorted)-1]
	switch {
	case compressed(first) == compressed(last), last.number-first.number >= int64(len(sorted)): // it may have wrapped
		return unknown
	case compressed(first):
		return rising
	}
	return falling
}

// guessOrder orders rotations, which are sorted by number, in the direction of their times. One that only repeats
// the beginning of a truncated live file comes last, because it may be a copy in progress.
func (s *scan) guessOrder(l *logFiles, sorted []rankedRelative) {
	if !timesRise(sorted) || s.hasUnplacedStep(l, sorted) {
		slices.Reverse(sorted)
	}
	for i, r := range sorted {
		sorted[i].guessed = l.rotation == nil || !l.rotation.inPlace || !s.repeatsLive(l, r.entry)
	}
	slices.SortStableFunc(sorted, func(a, b rankedRelative) int { return compareBool(b.guessed, a.guessed) })
}

// repeatsLive reports whether an entry is known to equal the beginning of the log's live file.
func (s *scan) repeatsLive(l *logFiles, e *entry) bool {
	live := s.liveEntry(l.name)
	return live != nil && e.satisfies(live.startsWith)
}

// timesRise reports whether most times rise with the counter.
func timesRise(sorted []rankedRelative) bool {
	votes := 0
	for i, r := range sorted[1:] {
		votes += cmp.Or(compareBool(r.afterStep, sorted[i].afterStep), cmp.Compare(r.modified, sorted[i].modified))
	}
	return votes > 0
}

// guessShownFor is how long status lists a guess.
const guessShownFor = 24 * time.Hour

// orderGuessed is reported for a day when only modification times have shown the order of a log's rotations.
var orderGuessed = health.Kind{Code: "file-order-guessed", Severity: health.Notice,
	Fix: "None is needed unless the clock was set back while they were written; then their lines may be out of order."}

// recordGuess marks the files that were put in a guessed order. The marks are saved before their lines are stored.
func (s *scan) recordGuess(l *logFiles) {
	if len(l.guessed) < 2 {
		return
	}
	for _, f := range l.guessed {
		f.GuessedAt, s.d.changed = s.now.Unix(), true
	}
	s.d.o.Logger.Info("cannot verify the order of rotations; reading them in the order of their times", "path", l.name)
}

// guessNotice returns the notice about a log's recent guesses, if there are any.
func (l *logFiles) guessNotice(now time.Time) (found health.List) {
	var names []string
	for _, f := range l.files {
		if f.GuessedAt != 0 && f.Path != "" && now.Sub(time.Unix(f.GuessedAt, 0)).Abs() < guessShownFor {
			names = append(names, filepath.Base(f.Path))
		}
	}
	if len(names) > 0 {
		found.Addf(orderGuessed, l.name, "rotations of %s were ordered by their times alone: %s", l.name, strings.Join(names, " "))
	}
	return found
}
