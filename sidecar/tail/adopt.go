package tail

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// copyWait is how long a file that looks like a copy in progress must be unchanged to count as a log of its own.
const copyWait = 5 * time.Second

// startLogs starts a log for each configured file that belongs to no other. Shorter names come first, so
// that app.log gets app.log.1.
func (s *scan) startLogs() {
	var entries []*entry
	for _, e := range s.byPath {
		if e.name != "" && !e.taken {
			entries = append(entries, e)
		}
	}
	slices.SortFunc(entries, func(a, b *entry) int { return compareLength(a.name, b.name) })
	for _, e := range entries {
		if !e.taken && s.d.logs[e.name] == nil {
			_, pattern := s.d.sources.match(e.name)
			l := s.d.logNamed(e.name)
			l.firstUse = s.d.positionsLost || !slices.Contains(s.d.patterns, pattern)
			s.indexRelatives(slices.Values(s.listArchives(filepath.Dir(e.path))))
			s.settle(l, func(l *logFiles) error { return s.adopt(l, 0) })
		}
	}
}

// An adoption adds the new files of one log.
type adoption struct {
	*scan
	log           *logFiles
	example       relative // see newestRotation
	encoding      encoding // of new files without a byte order mark
	disappeared   int      // see dropMissing
	archivedSince int64    // if the log is upgraded, the time before which files in subdirectories are history
	upgraded      bool     // the log has positions of the first version
	sameInode     bool     // the live inode is the one of the last scan
	wasEmpty      bool     // the live file had no data then and has been written to, so a truncation would not show
}

func (s *scan) adopt(l *logFiles, disappeared int) error {
	live := l.live()
	a := adoption{scan: s, log: l, disappeared: disappeared}
	a.upgraded = slices.ContainsFunc(l.files, func(f *file) bool { return f.Upgraded })
	if l.upgraded {
		a.archivedSince = l.modified()
	}
	a.example, a.encoding = s.newestRotation(l), l.encoding()
	a.sameInode = live != nil || l.rotation != nil && l.rotation.inPlace
	a.wasEmpty = live != nil && !live.identified() && live.Modified != live.emptyAt
	// The live file is identified first: a truncation after that is noticed, and cannot hide a copy.
	if err := a.adoptLive(); err != nil {
		return err
	}
	for _, r := range append(a.skippedTargets(), s.relativesOf(l)...) {
		if err := a.tolerate(r.entry, a.adoptRelative(r)); err != nil {
			if live == nil && l.live() != nil && !l.firstUse { // it may be rotated before the older files are added
				l.files = l.files[:len(l.files)-1]
			}
			return err
		}
	}
	s.recordGuess(l)
	l.rotation, l.guessed, l.firstUse, l.upgraded = nil, nil, false, false
	for _, f := range l.files {
		s.d.changed, f.Upgraded = s.d.changed || f.Upgraded, false
	}
	return nil
}

// tolerate reports a file that may not be read, without blocking the other files of its log.
func (a *adoption) tolerate(e *entry, err error) error {
	if errors.Is(err, os.ErrPermission) {
		a.take(e)
		a.d.scanProblem = cmp.Or(a.d.scanProblem, err)
		return nil
	}
	return err
}

func (a *adoption) adoptLive() error {
	if e := a.liveEntry(a.log.name); e != nil && !e.taken && !isCompressed(e.path) {
		if err := a.add(e, false, a.startOf(e, a.log.firstUse)); err != nil {
			return a.tolerate(e, err)
		}
	}
	for _, f := range a.log.files {
		if e := a.found[f]; e != nil && !f.identified() && f.dirty {
			if err := e.read(func(_ *os.File, content io.ReaderAt) error { return a.identifyKnown(f, content) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// identifyKnown looks for the first data of a file that had none. The mark is saved before the first line is stored,
// so that a copy gets the same ids after a crash.
func (s *scan) identifyKnown(f *file, content io.ReaderAt) error {
	err := f.identifyAndMark(content, f.verified.size)
	s.d.changed = s.d.changed || f.identified()
	if err != nil {
		return err
	}
	f.emptyAt = f.Modified
	if !f.identified() && !f.Gzip { // it has at most zeros
		f.End, f.Sample, f.padding, f.dirty, f.notified = 0, nil, f.verified.size, false, false
	}
	return nil
}

// A start says where reading of a new file begins.
type start int

const (
	atBeginning start = iota
	atEnd
	never
)

// startOf returns where to begin. history says that the file was there before the log was followed.
func (a *adoption) startOf(e *entry, history bool) start {
	switch {
	case !history:
		return atBeginning
	case e.name == "":
		return never
	case a.log.source.FromEnd && !a.d.positionsLost:
		return atEnd
	}
	return atBeginning
}

func (a *adoption) adoptRelative(r relative) error {
	if r.taken || a.beingCompressed(r.entry) {
		return nil
	}
	isRotation := r.namedAsRotation(a.example, a.log.rotation != nil || a.wasEmpty) &&
		(!r.archived || a.rotatesToArchive() && r.modified >= a.archivedSince)
	copied, err := a.isCopyInProgress(r)
	switch {
	case errors.Is(err, os.ErrPermission) && r.name == "" && (!isRotation || a.log.firstUse):
		return a.add(r.entry, true, never)
	case err != nil:
		return err
	case copied && (isRotation || r.name == ""):
		a.take(r.entry)
		return nil
	case copied && a.d.recent(r.status):
		a.take(r.entry)
		a.d.rescanAt = earlier(a.d.rescanAt, a.now.Add(time.Second))
		return nil
	case !isRotation && r.name != "":
		return nil // an independent log
	case !isRotation:
		return a.add(r.entry, true, never)
	case a.predatesUpgrade(r):
		return a.add(r.entry, true, a.startOf(r.entry, true))
	case isCompressed(r.path) && !isGzip(r.path) && !a.log.firstUse:
		if a.disappeared--; a.disappeared < 0 {
			a.d.skip(a.log, causeCompressed, 0)
		}
		return a.add(r.entry, true, never)
	}
	return a.addRotated(r)
}

// addRotated adds a rotation. Its place is a guess also if it follows from the place of a guessed copy.
func (a *adoption) addRotated(r relative) error {
	l := a.log
	if err := a.add(r.entry, true, a.startOf(r.entry, l.firstUse)); err != nil || l.firstUse {
		return err
	}
	if f := l.files[l.rotated()-1]; f.identified() && (r.guessed || len(l.guessed) > 0) {
		l.guessed = append(l.guessed, f)
	}
	return nil
}

// rotatesToArchive reports whether a new relative in a subdirectory may be a rotation. It is not if the
// newest rotation is still beside the live file.
func (a *adoption) rotatesToArchive() bool {
	r := a.log.rotation
	if r != nil && a.found[r.previous] != nil {
		return a.relativeAt(a.log, r.previous).archived
	}
	return r != nil || a.example.entry == nil || a.example.archived
}

// recent reports whether a file may still be being written by a copy or a compressor.
func (d *Door) recent(s status) bool { return time.Since(time.Unix(0, s.changed)).Abs() < d.copyWait }

// namedAsRotation reports whether a relative has a conventional name, or one like that of example, the newest
// rotation. Without an example any number will do, provided that the log may just have been rotated.
func (r relative) namedAsRotation(example relative, mayBeRotated bool) bool {
	if example.entry != nil {
		return r.conventional || r.affix.sameScheme(example.affix)
	}
	return r.conventional || r.affix.numbered && mayBeRotated
}

// newestRotation returns the last file that rotation is known to have made. Its entry is nil if there is none.
func (s *scan) newestRotation(l *logFiles) relative {
	for _, f := range slices.Backward(l.files) {
		if f.Rotated && (!f.Ignored || isCompressed(f.Path)) {
			if r := s.relativeAt(l, f); r.entry != nil {
				return r
			}
		}
	}
	for _, r := range s.relatives[s.targets[l.name]] { // a deleted file moves to its copy only when it is closed
		if !r.taken && !s.reserved[r.entry] && r.affix.numbered && s.copiesOpenFile(l, r.entry) {
			return r
		}
	}
	return relative{}
}

// mayBeCopy reports whether a file that was created at born can be a copy of the live file.
func (a *adoption) mayBeCopy(r relative, born int64) bool {
	live, rotation := a.log.live(), a.log.rotation
	switch {
	case live == nil:
		return false
	case a.sameInode:
		return true
	case isGzip(r.path):
		return false
	case rotation == nil || rotation.renamed: // birth times are equal within a tick of the kernel
		return born > live.Born
	}
	return born >= live.Born
}

// predatesUpgrade reports whether a rotation is older than the newest file that the previous version knew.
func (a *adoption) predatesUpgrade(r relative) bool {
	if !a.upgraded {
		return false
	}
	for _, f := range slices.Backward(a.log.files) {
		if !f.Upgraded || a.found[f] == nil || !f.Rotated && !f.identified() {
			continue
		}
		known := a.relativeAt(a.log, f)
		return known.entry == nil && (!f.Rotated || r.modified < f.Modified) || known.entry != nil && compareAge(r, known) < 0
	}
	return isCompressed(r.path) // that version knew the newest rotation of a log, unless it was compressed
}

// isCopyInProgress reports whether a relative repeats a file of the log that is still being read. It stays
// undecided, and gets that file's position when the file is truncated, replaced or closed.
func (a *adoption) isCopyInProgress(r relative) (copied bool, err error) {
	if isCompressed(r.path) && !isGzip(r.path) {
		return false, nil
	}
	err = r.read(func(h *os.File, content io.ReaderAt) (err error) {
		if _, err := readAt(content, make([]byte, 1), 0); errors.Is(err, errDamaged) {
			copied = a.d.recent(r.status) // it may be incomplete
			return nil
		}
		if copied, err = a.repeatsTemporary(content); copied || err != nil {
			return err
		}
		if copied, err = a.repeatsOpenFile(a.log, nil, content); copied || err != nil || !a.mayBeCopy(r, a.d.birthTime(h)) {
			return err
		}
		live := a.log.live()
		return a.found[live].read(func(original *os.File, _ io.ReaderAt) error {
			if copied, err = isPrefix(content, original); !copied && err == nil && !r.affix.numbered && live.identified() {
				copied, err = isPrefix(original, content) // a longer copy that is about to replace the file
			}
			if same, errMatch := live.matches(original); !same {
				return cmp.Or(errMatch, errRaced)
			}
			return err
		})
	})
	return copied, err
}

// repeatsTemporary reports whether content is a copy of the newest rotation while that has a name such as
// app.log.tmp, as with logrotate's renamecopy.
func (a *adoption) repeatsTemporary(content io.ReaderAt) (bool, error) {
	if a.example.entry == nil || a.example.affix.numbered {
		return false, nil
	}
	return a.example.startsWith(content)
}

// add puts a new file at the end of the log, but before the live file.
func (a *adoption) add(e *entry, rotated bool, from start) error {
	l := a.log
	f := &file{position: position{ID: compactIDs + rand.Text(), Log: l.name, Encoding: a.encoding, Rotated: rotated, Ignored: from == never}, emptyAt: e.modified}
	f.Gzip = isGzip(e.path) && !f.Ignored
	err := e.readAs(!f.Gzip, func(h *os.File, content io.ReaderAt) error {
		f.Born = a.d.birthTime(h)
		if err := f.identifyAndMark(content, e.size); err != nil || !f.identified() {
			return err
		}
		offset, err := a.startOffset(f, h, e.size, from)
		if err != nil || offset <= f.Offset {
			return err
		}
		return f.skipTo(h, offset)
	})
	if err != nil && (!f.Ignored || !errors.Is(err, os.ErrPermission)) {
		return err
	}
	at := l.rotated()
	if f.Ignored {
		at = 0
	}
	l.files, a.d.changed = slices.Insert(l.files, at, f), true
	a.attach(f, e)
	return nil
}

// startOffset returns where reading of a new file begins. In a live file that is the start of a line.
func (a *adoption) startOffset(f *file, h *os.File, size int64, from start) (offset int64, err error) {
	if from != atBeginning {
		offset, err = dataEnd(h, size)
	} else if !f.Rotated {
		offset, err = a.savedBytes(a.log, h)
	}
	if offset = min(f.Encoding.align(offset), size); err != nil || f.Rotated {
		return offset, err
	}
	return f.Encoding.lineStart(h, offset, a.d.o.MaxLine)
}
