package tail

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// mountWithin is how long after a start positions are kept for a directory that is missing.
const mountWithin = time.Hour

// A scan compares the known files with those on disk, in three steps:
//
//  1. Known files are found by their inodes, if the content still matches (this file).
//  2. The remaining known files are found by their content, or are lost (copies.go).
//  3. The remaining files on disk are new, and join a log or start one (adopt.go).
type scan struct {
	*listing
	d         *Door
	now       time.Time
	relatives map[string][]relative // by the path of the live file
	reserved  map[*entry]bool       // the live files of known logs
	found     map[*file]*entry
	copied    map[*file]bool            // found by content
	searched  map[*file]bool            // looked for by content
	newest    map[string][]*entry       // cache of newestUnrelated
	unnamed   map[string][]*entry       // cache of unconfigured
	series    map[string][]formerTarget // cache of skippedTargets
}

// A rotation is the evidence that a log's live file has been replaced or truncated.
type rotation struct {
	previous *file  // the live file until then; nil if there was none
	path     string // where it was live
	renamed  bool   // previous has kept its inode under another name
	inPlace  bool   // the live inode is still the same
}

// scan updates the logs from the file system, and schedules those that have changed.
func (d *Door) scan() {
	s := &scan{listing: d.list(), d: d, now: d.now(), reserved: map[*entry]bool{}, found: map[*file]*entry{}}
	s.copied, s.newest, s.unnamed = map[*file]bool{}, map[string][]*entry{}, map[string][]*entry{}
	s.searched = map[*file]bool{}
	s.relatives, d.scanProblem = make(map[string][]relative, len(s.targets)), s.problem
	for _, target := range s.targets {
		s.relatives[target] = nil
	}
	s.indexRelatives(maps.Values(s.byPath))
	// A longer name comes first, so that pump-1.1 goes to pump-1 and not to pump.
	logs := slices.SortedFunc(maps.Values(d.logs), func(a, b *logFiles) int { return compareLength(b.name, a.name) })
	for _, l := range logs {
		s.reserved[s.liveEntry(l.name)] = true
		l.blocked = s.refusedNames[l.name] // it keeps its positions until the link is corrected
		l.storedAt = time.Time{}
		for _, f := range l.files {
			s.block(l, s.findByInode(l, f))
		}
	}
	if d.lacksHistory || !slices.Equal(d.sources.patterns(), d.patterns) {
		s.recordHistory()
	}
	for _, l := range logs {
		s.settle(l, s.update)
	}
	s.startLogs()
	for _, l := range logs {
		s.releaseRenamed(l)
	}
	s.publish()
}

func compareLength(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) }

// list repeats the listing until it is the same twice, because a file can be missed while it is renamed.
func (d *Door) list() (l *listing) {
	for range 3 {
		before := d.digest
		l = newListing(d.sources.patterns(), d.logs)
		if d.digest, l.stable = l.digest, l.digest == before; l.stable {
			break
		}
	}
	return l
}

// settle runs step unless the log is blocked. The files of a blocked log are kept from other logs.
func (s *scan) settle(l *logFiles, step func(*logFiles) error) {
	if !l.blocked {
		s.block(l, step(l))
	}
	if !l.blocked {
		return
	}
	for _, r := range s.relativesOf(l) {
		s.take(r.entry)
	}
	if e := s.liveEntry(l.name); e != nil {
		s.take(e)
	}
}

// block leaves a log to a later scan if err is not nil.
func (s *scan) block(l *logFiles, err error) {
	if errors.Is(err, errRaced) {
		s.d.stale = true
	} else if !isAbsent(err) && !errors.Is(err, errPostponed) {
		s.d.scanProblem = cmp.Or(s.d.scanProblem, err)
	}
	l.blocked = l.blocked || err != nil
}

// findByInode finds a file that has at most been renamed or appended to.
func (s *scan) findByInode(l *logFiles, f *file) error {
	e := s.entryWithInode(l, f)
	switch {
	case f.truncated:
		return s.awaitSettled(f)
	case e == nil:
		return s.confirmMissing(l, f)
	case f.Ignored && e.name != "":
		return nil // it is configured now, so it is read like a new file
	}
	if e.status != f.verified {
		same, err := s.verify(l, f, e)
		if err != nil {
			s.take(e)
			return err
		}
		if f.truncated = !same; f.truncated {
			f.misses = 1
			return errRaced // the copy may have been made after the listing
		}
	}
	s.attach(f, e)
	return nil
}

// entryWithInode prefers the live name among hard links. Device numbers can change at a reboot.
func (s *scan) entryWithInode(l *logFiles, f *file) (best *entry) {
	for _, e := range s.byInode[f.Number] {
		sameDevice := e.Device == f.Device || f.verified == status{} && (f.Device == 0 || filepath.Dir(e.path) == filepath.Dir(f.Path))
		if sameDevice && !e.taken && (best == nil || e == s.liveEntry(l.name)) {
			best = e
		}
	}
	return best
}

// verify reports whether an entry with the inode number of f is that file.
func (s *scan) verify(l *logFiles, f *file, e *entry) (same bool, err error) {
	if f.handle != nil { // the inode cannot have been reused
		if f.Gzip {
			return true, nil
		}
		return f.intact(f.handle, e.size)
	}
	err = e.readAs(!f.Gzip, func(h *os.File, content io.ReaderAt) (err error) {
		born := s.d.birthTime(h)
		if born != 0 && f.Born != 0 && born != f.Born || isGzip(e.path) != isGzip(f.Path) && f.Path != "" {
			f.inode = inode{} // reused
			return nil
		}
		if !f.identified() && (f.Ignored || f.Rotated && e == s.liveEntry(l.name)) {
			return nil
		}
		if same, err = f.intact(content, e.size); same {
			f.Born = born
		}
		return err
	})
	if f.Ignored && errors.Is(err, os.ErrPermission) {
		return true, nil
	}
	return same, err
}

// confirmMissing returns nil if a file is certainly not in the listed directories.
func (s *scan) confirmMissing(l *logFiles, f *file) error {
	if f.Path == "" {
		return nil
	}
	err := s.list(filepath.Dir(f.Path)).err
	unmounted := f.verified == status{} && s.liveEntry(l.name) == nil && s.now.Sub(s.d.began) < mountWithin
	if err != nil && (!isAbsent(err) || unmounted) {
		return err
	}
	return s.awaitSettled(f)
}

// awaitSettled returns errRaced unless the listing can be trusted to have the file or its copy: it must
// not be the first without the file, and be stable. Directories that always change get a few tries.
func (s *scan) awaitSettled(f *file) error {
	const maxMisses = 5
	if f.misses++; f.misses == 1 || !s.stable && f.misses < maxMisses {
		return errRaced
	}
	return nil
}

// attach records that an entry is the file f.
func (s *scan) attach(f *file, e *entry) {
	s.take(e)
	s.d.moved = s.d.moved || f.Path != e.path || f.inode != e.inode || f.Modified != e.modified && !f.Ignored
	f.renumbered = f.renumbered || f.Rotated && isRenumbering(f.Path, e.path)
	s.found[f], f.misses, f.truncated = e, 0, false
	if f.Rotated || e == s.liveEntry(f.Log) { // otherwise noticeRotation needs the old path
		f.Path = e.path
	}
	f.observe(e.status, s.now)
}

// update runs steps 2 and 3 for a known log.
func (s *scan) update(l *logFiles) error {
	s.noticeRotation(l)
	s.learnScheme(l)
	if err := s.findCopies(l); err != nil {
		return err
	}
	s.learnScheme(l) // a copy may be the first rotation
	if err := cmp.Or(s.awaitRewrite(l), s.awaitSave(l)); err != nil {
		return err
	}
	if err := s.noticeHiddenTruncation(l); err != nil {
		return err
	}
	return s.adopt(l, s.dropMissing(l))
}

// noticeRotation marks the live file as rotated if the log's name no longer leads to it.
func (s *scan) noticeRotation(l *logFiles) {
	f, e := l.live(), s.liveEntry(l.name)
	switch n := len(l.files); {
	case f == nil && n > 0 && e != nil && s.found[l.files[n-1]] == e && !l.files[n-1].Ignored:
		// The kubelet undoes a rotation if the container runtime does not reopen the log.
		l.files[n-1].Rotated, l.rotation, s.d.moved = false, nil, true
	case f == nil && l.rotation == nil:
		l.rotation = &rotation{}
	case f != nil && (e == nil || s.found[f] != e):
		l.rotation = &rotation{previous: f, path: f.Path, renamed: s.found[f] != nil, inPlace: e != nil && e.inode == f.inode}
		f.Rotated, f.changedAt, s.d.changed = true, s.now, true
		if at := s.found[f]; at != nil {
			f.Path = at.path
		}
	}
}

// releaseRenamed makes a completely read file a log of its own if it has an unrelated, configured name now.
func (s *scan) releaseRenamed(l *logFiles) {
	l.files = slices.DeleteFunc(l.files, func(f *file) bool {
		e := s.found[f]
		if l.blocked || e == nil || e.name == "" || e.name == l.name || !f.Rotated || f.unread() > 0 || s.relativeAt(l, f).entry != nil {
			return false
		}
		to := s.d.logNamed(e.name)
		if to.live() != nil {
			return false
		}
		f.Log, f.Rotated, to.files, s.d.changed = to.name, false, append(to.files, f), true
		return true
	})
}

func (d *Door) logNamed(name string) *logFiles {
	if d.logs[name] == nil {
		source, _ := d.sources.match(name)
		d.logs[name] = &logFiles{name: name, source: source}
	}
	return d.logs[name]
}

// publish hands the result of the scan to the read loop.
func (s *scan) publish() {
	d := s.d
	clear(d.byPath)
	d.dirs, d.followed = s.watchedDirs(), 0
	d.linkProblems = s.linkProblems()
	for name, l := range d.logs {
		if len(l.files) == 0 {
			delete(d.logs, name)
			delete(d.due, l)
		}
		for _, f := range l.files {
			if f.Ignored {
				continue
			}
			d.byPath[f.Path] = f
			d.followed++
			f.dirty = f.dirty || f.padding > 0 // writes through a memory map change no status
			if f.dirty || f.handle != nil || f.unread() > 0 && f.Rotated {
				d.due[l] = time.Time{}
			}
		}
	}
	if patterns := d.sources.patterns(); !slices.Equal(patterns, d.patterns) {
		d.patterns, d.changed = patterns, true
	}
	d.positionsLost, d.lacksHistory = false, false
}
