package tail

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Known files keep their order. New rotations are ordered by their names where those have an order, because
// compression, a restore and a step of the clock all change modification times.

// stepMargin is by how much the time of a file must be before that of an older one to show a step of the clock.
const stepMargin = int64(time.Minute)

var (
	// sortableDate matches a date that starts with the year, seconds since 1970, or svlogd's TAI64 label.
	sortableDate = regexp.MustCompile(`^[._-]?((19|20)\d\d[._-]?(0[1-9]|1[0-2])|\d{10}$)|^@4`)
	// counter matches a number that is too short for a date, or padded.
	counter = regexp.MustCompile(`^[._-]?(\d{1,5}|000\d{3,15})$`)
	// kubeletDate matches the affix of the kubelet's rotations.
	kubeletDate = regexp.MustCompile(`^\.\d{8}-\d{6}$`)
)

// isKubeletTemporary reports whether a file is one into which the kubelet compresses a rotation.
func isKubeletTemporary(name string) bool {
	original, ok := strings.CutSuffix(name, ".tmp")
	return ok && kubeletDate.MatchString(filepath.Ext(original))
}

// A series identifies rotations whose names can be compared. The zero value stands for names without an order.
type series struct {
	dated bool
	dir   string // of counters
	after int    // see affix
}

// A rankedRelative is a relative with its place in a series.
type rankedRelative struct {
	relative
	series    series
	date      string
	number    int64
	afterStep bool // it was last written after the clock stepped back
}

func rank(r relative) rankedRelative {
	ranked, dir := rankedRelative{relative: r}, filepath.Dir(r.path)
	switch {
	case sortableDate.MatchString(r.affix.text):
		ranked.series, ranked.date = series{dated: true, after: r.affix.after}, r.affix.text
	case r.archived && sortableDate.MatchString(filepath.Base(dir)):
		ranked.series, ranked.date = series{dated: true, after: r.affix.after}, filepath.Base(dir)+r.affix.text
	case counter.MatchString(r.affix.text):
		ranked.series = series{dir: dir, after: r.affix.after}
		ranked.number, _ = strconv.ParseInt(strings.TrimLeft(r.affix.text, separators), 10, 64) // counter has checked it
	}
	return ranked
}

// sortRotations orders the undecided relatives of a log, the oldest first. Times give each series its
// places, and names fill them.
func (s *scan) sortRotations(l *logFiles, relatives []relative) {
	if len(relatives) < 2 {
		return
	}
	step, stepped := s.clockStep(l)
	all := make([]rankedRelative, len(relatives))
	for i, r := range relatives {
		all[i] = rank(r)
		all[i].afterStep = stepped && r.modified < step
	}
	slices.SortFunc(all, func(a, b rankedRelative) int {
		return cmp.Or(compareBool(a.afterStep, b.afterStep), compareAge(a.relative, b.relative))
	})
	members := map[series][]rankedRelative{}
	for _, r := range all {
		members[r.series] = append(members[r.series], r)
	}
	for key, rs := range members {
		switch {
		case len(rs) == 1:
		case key.dated:
			s.sortDates(l, rs, stepped)
		case key == series{}:
			markGuessed(rs)
		default:
			s.sortCounters(l, rs)
		}
	}
	for i, r := range all {
		relatives[i], members[r.series] = members[r.series][0].relative, members[r.series][1:]
	}
}

// markGuessed records that the order of rotations is right only if the clock has not stepped back.
func markGuessed(rs []rankedRelative) {
	for i := range rs {
		rs[i].guessed = true
	}
}

// precedes reports whether an undecided entry is older than a known file of the log.
func (s *scan) precedes(l *logFiles, e, known *entry) bool {
	a, b := s.asRelative(l, e), s.asRelative(l, known)
	if a.entry != nil && known == s.liveEntry(l.name) && isCompressed(e.path) {
		return true
	}
	if a.entry != nil && b.entry != nil && rank(a).series.dated && rank(a).series == rank(b).series {
		return compareDates(rank(a).date, rank(b).date) < 0
	}
	return e.modified < known.modified
}

// clockStep reports whether the live file is older than its predecessor, so that the clock has stepped back.
// Files with a time before step were written after that.
func (s *scan) clockStep(l *logFiles) (step int64, stepped bool) {
	live := s.liveEntry(l.name)
	if live == nil || live.size == 0 || l.rotation == nil || l.rotation.previous == nil {
		return 0, false
	}
	step = l.rotation.previous.Modified - stepMargin
	return step, live.modified < step
}

// hasUnplacedStep reports whether the clock has stepped back at an unknown point: an uncompressed rotation is newer
// than the live file and no copy of it, but clockStep finds nothing.
func (s *scan) hasUnplacedStep(l *logFiles, rs []rankedRelative) bool {
	live := s.liveEntry(l.name)
	_, stepped := s.clockStep(l)
	return live != nil && live.size > 0 && !stepped && slices.ContainsFunc(rs, func(r rankedRelative) bool {
		return !isCompressed(r.path) && r.modified > live.modified+stepMargin && !s.repeatsLive(l, r.entry)
	})
}

// compareAge orders rotations by their times. If those are equal, dates rise and counters fall.
func compareAge(a, b relative) int {
	byName := compareNatural(a.affix.text, b.affix.text)
	if a.affix.dated() != b.affix.dated() { // a log is more likely to have changed to dates than from them
		byName = cmp.Compare(len(a.affix.text), len(b.affix.text))
	} else if !a.affix.dated() {
		byName = -byName
	}
	return cmp.Or(cmp.Compare(a.modified, b.modified), byName, cmp.Compare(a.path, b.path))
}

// sortDates orders the rotations of one series of dates, which are given in the order of their times.
// Dates come from the clock too, so their order is a guess after a step, unless a known file shows where it was.
func (s *scan) sortDates(l *logFiles, rs []rankedRelative, stepped bool) {
	known, _ := s.newestKnown(l, rs)
	early := func(r rankedRelative) bool { return known.entry != nil && compareDates(r.date, known.date) < 0 }
	misnamed := slices.ContainsFunc(rs, func(r rankedRelative) bool { return early(r) && s.isNew(l, r.entry) })
	if misnamed && !stepped || stepped && known.entry == nil || s.hasUnplacedStep(l, rs) {
		markGuessed(rs)
	}
	if stepped || !misnamed { // otherwise the time zone may have changed, and the times are right
		slices.SortStableFunc(rs, func(a, b rankedRelative) int {
			return cmp.Or(compareBool(early(a), early(b)), compareDates(a.date, b.date))
		})
	}
	// The kubelet compresses all rotations before it makes another.
	newest := func(r rankedRelative) bool { return kubeletDate.MatchString(r.date) && !isCompressed(r.path) }
	slices.SortStableFunc(rs, func(a, b rankedRelative) int { return compareBool(newest(a), newest(b)) })
}

func compareDates(a, b string) int {
	if strings.HasPrefix(a, "@") { // hexadecimal
		return strings.Compare(a, b)
	}
	return compareNatural(a, b)
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// isNew reports false for the rotations that stay undecided although they may be old: those without data, and
// the copies of files that still exist or are open.
func (s *scan) isNew(l *logFiles, e *entry) bool {
	return !s.beingCompressed(e) && !e.blank() && !s.copiesOpenFile(l, e)
}

func (s *scan) countNew(l *logFiles, rs []rankedRelative) (n int) {
	for _, r := range rs {
		if s.isNew(l, r.entry) {
			n++
		}
	}
	return n
}

// copiesOpenFile reports whether an entry is known to have all the data of a deleted file that is still open.
func (s *scan) copiesOpenFile(l *logFiles, e *entry) bool {
	return slices.ContainsFunc(l.files, func(f *file) bool {
		return f.handle != nil && s.found[f] == nil && f.identified() && e.satisfies(f.matchesAll)
	})
}

// newestKnown returns the newest known file in the series of rs, which is older than all new rotations. Its entry is
// nil if there is none. copies is the number of still older files that are missing, and may be among rs.
func (s *scan) newestKnown(l *logFiles, rs []rankedRelative) (known rankedRelative, copies int) {
	missing := 0
	for _, f := range l.files {
		if r := s.relativeAt(l, f); r.entry != nil && rank(r).series == rs[0].series {
			known, copies = rank(r), missing
		} else if s.found[f] == nil && f.handle == nil && f.identified() && !s.searched[f] && !f.marksCompressedBytes() {
			missing++
		}
	}
	if known.entry != nil {
		return known, copies
	}
	if i := slices.IndexFunc(rs, func(r rankedRelative) bool { return s.copiesOpenFile(l, r.entry) }); i >= 0 {
		return rs[i], missing
	}
	return rankedRelative{}, 0
}
