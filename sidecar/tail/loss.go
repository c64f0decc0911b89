package tail

import (
	"slices"
)

// dropMissing forgets the files that are gone, and reports those that may have had unread lines. A file
// that is still open stays until it is read. It returns the number of uncompressed files that have just
// disappeared, each of which may have become a compressed file.
func (s *scan) dropMissing(l *logFiles) (disappeared int) {
	unreported := s.mayLackRotations(l)
	l.files = slices.DeleteFunc(l.files, func(f *file) bool {
		if s.found[f] != nil {
			return false
		}
		if f.Path != "" && !isCompressed(f.Path) {
			disappeared++
		}
		if s.d.moved = s.d.moved || f.Path != ""; f.handle != nil {
			f.Path = ""
			return false
		}
		if lost := f.lost(0); (lost > 0 || f.Gzip && f.unread() > 0 || s.mayHaveGrown(l, f)) && !s.returnsAsRotation(l, f) {
			s.d.skip(l, causeVanished, lost)
			unreported = false
		}
		s.d.moved = true
		return true
	})
	if unreported {
		s.d.skip(l, causeVanished, 0)
	}
	return disappeared
}

// mayLackRotations reports whether rotations may have been made and deleted while the input was stopped. Retention
// deletes the oldest first, so none was while a file is left that is older than the new rotations. A live file that
// was empty does not show that: it may have been truncated since.
func (s *scan) mayLackRotations(l *logFiles) bool {
	gone, goneWithData := false, false
	for _, f := range l.files {
		switch {
		case s.found[f] == nil && f.verified == status{}:
			gone, goneWithData = true, goneWithData || f.identified()
		case f.Ignored && !s.relativeAt(l, f).affix.numbered: // not a rotation
		case f.Rotated || f.identified():
			return false
		}
	}
	if !gone {
		return false
	}
	fresh := slices.DeleteFunc(s.relativesOf(l), func(r relative) bool { return !r.affix.numbered })
	if !goneWithData && slices.ContainsFunc(fresh, func(r relative) bool { return isCompressed(r.path) }) {
		return false // compression explains why a file that was empty is gone
	}
	// An empty rotation cannot be recognized, so it may be an old one. If its place is a guess, its time must tell.
	lastSeen := l.files[len(l.files)-1].emptyAt
	return len(fresh) > 0 && !slices.ContainsFunc(fresh, func(r relative) bool {
		return (r == fresh[0] || r.guessed && r.modified <= lastSeen) && r.blank()
	})
}

// returnsAsRotation reports whether a missing file that was never identified is read as a new rotation: one has
// the length and the first bytes that were seen of it.
func (s *scan) returnsAsRotation(l *logFiles, f *file) bool {
	return !f.identified() && !f.Gzip && slices.ContainsFunc(s.relativesOf(l), func(r relative) bool {
		return r.affix.numbered && (f.End == 0 || r.satisfies(f.resembles))
	})
}

// mayHaveGrown reports whether a missing file may have been written to since it was last read.
func (s *scan) mayHaveGrown(l *logFiles, f *file) bool {
	switch {
	case f.Ignored:
		return false
	case f.verified != status{}:
		return f.notified
	}
	// It went while the input was stopped.
	return l.rotation != nil && l.rotation.previous == f && (!f.Idle || s.liveEntry(l.name) != nil)
}
