package tail

import (
	"iter"
	"path/filepath"
)

// A relative is a file whose name resembles that of a live file. It may be a rotation, a temporary copy
// or an independent log.
type relative struct {
	*entry
	affix affix
	// conventional says that the name alone is reason to take the file for a rotation.
	conventional bool
	archived     bool // it is in a subdirectory
	guessed      bool // its place among the undecided relatives rests on times alone
}

// indexRelatives adds entries to the relatives of the paths that configured names lead to.
func (s *scan) indexRelatives(entries iter.Seq[*entry]) {
	for e := range entries {
		for live, r := range s.relations(e) {
			if known, ok := s.relatives[live]; ok && (len(known) == 0 || known[len(known)-1].entry != e) {
				e.related, s.relatives[live] = true, append(known, r)
			}
		}
	}
}

// relations yields the paths of the live files of which an entry could be a relative.
func (l *listing) relations(e *entry) iter.Seq2[string, relative] {
	return func(yield func(string, relative) bool) {
		dir, name := filepath.Split(e.path)
		for live, a := range affixes(name) {
			r := relative{entry: e, affix: a, conventional: isConventional(live, a, e.name != "")}
			if !yield(dir+live, r) {
				return
			}
			if r.archived = e.name == "" && a.numbered && l.byPath[dir+live] == nil; r.archived && !yield(filepath.Join(dir, "..", live), r) {
				return
			}
		}
	}
}

// isConventional reports whether an affix is typical of rotation. A file that is configured itself is read
// in any case, so only the clearest form, app.log.1 or app.log-20260301, makes it part of another log.
func isConventional(live string, a affix, configured bool) bool {
	if !a.numbered {
		return false
	}
	if ext := filepath.Ext(live); a.text == "" || a.after == 0 && len(ext) > 1 && !isDigit(ext[1]) {
		return true
	}
	return !configured && (a.text[0] == '.' || a.dated())
}

// relativesOf returns the undecided relatives of a log, the oldest first.
func (s *scan) relativesOf(l *logFiles) (free []relative) {
	for _, r := range s.relatives[s.targets[l.name]] {
		if !r.taken && !s.reserved[r.entry] && s.mayRead(l.name, r.entry) {
			free = append(free, r)
		}
	}
	s.sortRotations(l, free)
	return free
}

// relativeAt returns where a file was found. The entry is nil if that is not a relative of the log.
func (s *scan) relativeAt(l *logFiles, f *file) relative {
	return s.asRelative(l, s.found[f])
}

// asRelative returns an entry as a relative of a log. The result's entry is nil if it is none.
func (s *scan) asRelative(l *logFiles, e *entry) relative {
	if e != nil && e.related {
		for live, r := range s.relations(e) {
			if live == s.targets[l.name] {
				return r
			}
		}
	}
	return relative{}
}
