package tail

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// findCopies moves the positions of files that were not found by inode to files with their content.
// Files of which more is known come first: a file with only a header matches all of its successors.
func (s *scan) findCopies(l *logFiles) error {
	var missing []*file
	for _, f := range l.files {
		if f.truncated {
			s.d.handles.release(f)
		}
		if s.found[f] == nil && f.handle != nil {
			if err := s.markDeleted(f); err != nil {
				return err
			}
		}
		if s.found[f] == nil && f.identified() {
			missing = append(missing, f)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	slices.SortStableFunc(missing, func(a, b *file) int { return cmp.Compare(b.seenBytes(), a.seenBytes()) })
	relatives, heads := s.relativesOf(l), headCache{}
	for _, f := range missing {
		if len(missing) > 1 && f == l.files[len(l.files)-1] {
			relatives = s.relativesOf(l) // only their order may tell its copy, and the files found so far show that order
		}
		if err := s.findCopy(l, f, relatives, heads); err != nil {
			return err
		}
		s.searched[f] = true
	}
	return nil
}

// markDeleted updates the marks of a file that is deleted but open. After a restart, only they lead to its copy.
func (s *scan) markDeleted(f *file) error {
	if err := s.d.openVerified(f); err != nil || f.identified() {
		return err
	}
	return s.identifyKnown(f, f.content())
}

func (f *file) knownBytes() int64 { return max(f.Offset-f.First.At, int64(f.First.Len)) }

// seenBytes is knownBytes with the data after the offset that a mark or a checkpoint covers.
func (f *file) seenBytes() int64 {
	return max(f.knownBytes(), max(f.Seen.At+int64(f.Seen.Len), f.storedTo())-f.First.At)
}

// matchesAll is matches with the data after the offset that a mark or a checkpoint covers.
func (f *file) matchesAll(content io.ReaderAt) (bool, error) {
	if ok, err := f.matches(content); !ok || err != nil {
		return false, err
	}
	for of, r := range f.recovered {
		if f.Ignored || f.passed(stream(of), r.found.progress) {
			continue
		}
		if ok, err := f.matchesCheckpoint(content, r.found); !ok || err != nil {
			return false, err
		}
	}
	return f.Seen.matches(content)
}

// marksCompressedBytes reports whether the file is known by its bytes on disk, not by its decompressed content.
func (f *file) marksCompressedBytes() bool { return f.Ignored && !f.Gzip && isCompressed(f.Path) }

// findCopy moves f to the oldest of the candidates that agree best with what is known of it.
func (s *scan) findCopy(l *logFiles, f *file, relatives []relative, heads headCache) error {
	candidates := s.candidates(l, f, relatives)
	for _, test := range []copyTest{s.isExactCopy, s.isFullCopy, s.isShortCopy} {
		for e := range candidates {
			if heads.excludes(f, e) {
				continue
			}
			err := e.readAs(f.marksCompressedBytes(), func(h *os.File, content io.ReaderAt) error {
				if ok, err := test(l, f, e, content); !ok || err != nil {
					return err
				}
				if err := s.moveIfFree(l, f, e, h, content); err != nil || s.found[f] == nil {
					return err
				}
				if s.hasRival(f, relatives, heads) {
					l.guessed = append(l.guessed, f)
				}
				_, err := f.intact(h, e.size) // marks the end of a plain copy, in case it is compressed before it is read
				return err
			})
			if s.found[f] != nil || err != nil && !errors.Is(err, os.ErrPermission) {
				return err
			}
		}
	}
	return nil
}

// hasRival reports whether only a guessed order has kept another relative from becoming the copy of f.
func (s *scan) hasRival(f *file, relatives []relative, heads headCache) bool {
	return !f.Ignored && f.Rotated && slices.ContainsFunc(relatives, func(r relative) bool {
		return r.guessed && !r.taken && !s.beingCompressed(r.entry) && !heads.excludes(f, r.entry) && r.satisfies(f.matchesAll)
	})
}

// A copyTest reports whether an entry with the given content is a copy of f.
type copyTest func(l *logFiles, f *file, e *entry, content io.ReaderAt) (bool, error)

// candidates yields the files that may be copies of f, the most likely first. Equal content is not enough,
// because independent logs can have it too.
func (s *scan) candidates(l *logFiles, f *file, relatives []relative) func(func(*entry) bool) {
	live, wasLive := s.liveEntry(l.name), l.rotation != nil && l.rotation.previous == f
	return func(yield func(*entry) bool) {
		offer := func(e *entry) bool {
			return e == nil || e.taken || !s.mayRead(l.name, e) || f.Ignored && e.name != "" || s.beingCompressed(e) || yield(e)
		}
		same := s.byPath[f.Path]
		if same != nil && same.modified == f.Modified && !f.truncated && (wasLive || !s.reserved[same]) && !offer(same) {
			return
		}
		for _, r := range relatives {
			if (r.name == "" || r.conventional || r.entry == same || live != nil && r.affix.numbered) && !offer(r.entry) {
				return
			}
		}
		if wasLive && !offer(live) || !s.reserved[same] && !offer(same) || !wasLive {
			return
		}
		for _, e := range s.newestUnrelated(filepath.Dir(f.Path)) {
			if (l.rotation.inPlace || isGzip(e.path)) && !offer(e) {
				return
			}
		}
	}
}

// beingCompressed reports whether a compressed file may be incomplete, because its original still exists.
func (s *scan) beingCompressed(e *entry) bool {
	if !isCompressed(e.path) {
		return false
	}
	original := s.byPath[withoutCompression(e.path)]
	return original != nil && (!s.reserved[original] || s.d.recent(e.status))
}

// newestUnrelated returns the last modified few of the unknown files whose names resemble no live file's.
func (s *scan) newestUnrelated(dir string) []*entry {
	entries, ok := s.newest[dir]
	if !ok {
		entries = slices.DeleteFunc(slices.Clone(s.list(dir).entries), func(e *entry) bool {
			return e.taken || e.related || s.reserved[e] || s.d.history.has(e)
		})
		slices.SortFunc(entries, func(a, b *entry) int { return cmp.Compare(b.modified, a.modified) })
		entries = entries[:min(len(entries), 16)]
		s.newest[dir] = entries
	}
	return entries
}

// isExactCopy recognizes a copy that has all that was ever seen of f. That tells apart files that begin alike.
func (s *scan) isExactCopy(l *logFiles, f *file, e *entry, content io.ReaderAt) (bool, error) {
	if ok, err := f.matchesAll(content); !ok || err != nil {
		return false, err
	}
	return s.isFullCopy(l, f, e, content)
}

// isFullCopy recognizes a copy that has the content of f up to its offset.
func (s *scan) isFullCopy(l *logFiles, f *file, e *entry, content io.ReaderAt) (bool, error) {
	if ok, err := f.matches(content); !ok || err != nil {
		return false, err
	}
	if f.handle != nil {
		return supersedes(content, e, f)
	}
	if f.marksCompressedBytes() && e.blank() { // all empty rotations are alike
		return false, nil
	}
	// A file that was deleted must not be mistaken for a later rotation that begins alike.
	older, restored := true, true
	for _, newer := range l.files[slices.Index(l.files, f)+1:] {
		if at := s.found[newer]; at != nil && !newer.Ignored {
			older, restored = older && s.precedes(l, e, at), restored && s.copied[newer]
		}
	}
	if older || e.modified == f.Modified {
		return true, nil
	}
	// Compression and restoring from a backup may set new times, but keep the length.
	more, err := nextData(content, f.End)
	return more < 0 && (isCompressed(e.path) || restored && e.path == f.Path), ignoreDamage(err)
}

// supersedes reports whether a copy has all that an open file has. A compressed copy must have more,
// because the deleted original may still have a writer.
func supersedes(content io.ReaderAt, e *entry, f *file) (bool, error) {
	if ok, err := isPrefix(f.content(), content); !ok || err != nil || !isCompressed(e.path) {
		return ok, err
	}
	shorter, err := isPrefix(content, f.content())
	if shorter && err == nil && !f.Gzip { // only their beginnings were compared
		end, err := dataEnd(f.handle, f.verified.size)
		if err != nil {
			return false, err
		}
		more, err := nextData(content, end)
		return more >= 0, ignoreDamage(err)
	}
	return !shorter, ignoreDamage(err)
}

// repeatsOpenFile reports whether content is a copy of a deleted file of the log, other than except, that is
// still open. That file is read first, and moves to the copy when it is closed.
func (s *scan) repeatsOpenFile(l *logFiles, except *file, content io.ReaderAt) (bool, error) {
	for _, f := range l.files {
		if f != except && f.handle != nil && s.found[f] == nil && f.identified() {
			if copied, err := isPrefix(content, f.content()); copied || err != nil {
				return copied, err
			}
		}
	}
	return false, nil
}

// repeatsReplacement reports whether an entry is only a copy of the new live file that has replaced f.
func (s *scan) repeatsReplacement(l *logFiles, f *file, e *entry, content io.ReaderAt) (bool, error) {
	live := s.liveEntry(l.name)
	if live == nil || live == e || isCompressed(e.path) || l.rotation == nil || l.rotation.previous != f || l.rotation.inPlace {
		return false, nil
	}
	return live.startsWith(content)
}

// isShortCopy recognizes a copy that lacks the last lines that were read from f, because they were
// written after it was made.
func (s *scan) isShortCopy(l *logFiles, f *file, e *entry, content io.ReaderAt) (bool, error) {
	if e.modified > f.Modified || f.handle != nil || f.Ignored || e == s.liveEntry(l.name) || !l.mayBeShortCopy(f, e) {
		return false, nil
	}
	first, err := readAt(content, make([]byte, f.First.Len), f.First.At)
	first = trimZeros(first)
	sample := first[:min(len(first), len(f.Sample))]
	if err != nil || len(sample) == 0 || !bytes.HasPrefix(f.Sample, sample) || len(first) == f.First.Len && markOf(f.First.At, first) != f.First {
		return false, ignoreDamage(err)
	}
	more, err := nextData(content, f.First.At+f.knownBytes()-1)
	return more < 0 && err == nil, ignoreDamage(err)
}

// mayBeShortCopy reports whether f can have been written to after it was copied to e. Without this, a step of
// the clock would let a later rotation that begins alike pass for the copy of a deleted file.
func (l *logFiles) mayBeShortCopy(f *file, e *entry) bool {
	switch {
	case !e.related:
		return e.modified == f.Modified
	case l.rotation != nil && l.rotation.previous == f:
		return l.rotation.inPlace || isCompressed(e.path)
	}
	return f.Path == "" || isCompressed(e.path) && withoutCompression(e.path) == f.Path
}

// shorten moves the position of f back to the end of a short copy, and reports the unread bytes that a
// copy lacks.
func (s *scan) shorten(l *logFiles, f *file, e *entry, content io.ReaderAt) error {
	if f.Ignored {
		return nil
	}
	size, err := e.size, error(nil)
	if isGzip(e.path) {
		size, err = io.Copy(io.Discard, io.NewSectionReader(content, 0, max(f.End, f.First.At+f.knownBytes())))
	}
	if err != nil {
		return ignoreDamage(err) // reported when it is read
	}
	if lost := f.lost(size); lost > 0 && !f.Gzip {
		s.d.skip(l, causeVanished, lost)
	}
	if same, err := f.matches(content); same || err != nil {
		return err
	}
	first, err := readAt(content, make([]byte, f.First.Len), f.First.At)
	if f.First = markOf(f.First.At, trimZeros(first)); err != nil || f.Offset == f.First.At {
		return err
	}
	return f.skipTo(content, min(size, f.Offset))
}

// moveIfFree makes a copy, which is open as h, the file f, unless it is the copy of another file.
func (s *scan) moveIfFree(l *logFiles, f *file, e *entry, h *os.File, content io.ReaderAt) error {
	if claimed, err := s.repeatsOpenFile(l, f, content); claimed || err != nil {
		return err
	}
	if claimed, err := s.repeatsReplacement(l, f, e, content); claimed || err != nil {
		return err
	}
	if err := s.shorten(l, f, e, content); err != nil {
		return err
	}
	s.d.handles.release(f)
	if same, err := f.Seen.matches(content); !same || err != nil {
		f.Seen = mark{}
	}
	f.Gzip = isGzip(e.path) && (!f.Ignored || f.Gzip || !isCompressed(f.Path))
	f.Born, f.padding, f.End, f.verified, s.copied[f], s.d.changed = s.d.birthTime(h), 0, f.Offset, status{}, true, true
	if e == s.liveEntry(l.name) { // it was replaced by a copy, not rotated
		f.Rotated, l.rotation = false, nil
	}
	s.attach(f, e)
	return nil
}

// noticeHiddenTruncation detects a copytruncate after which the live file begins as it did before, as one
// with a header does. The evidence is a new rotation that continues the known content in another way.
func (s *scan) noticeHiddenTruncation(l *logFiles) error {
	f := l.live()
	if f == nil || !f.identified() || !f.dirty || f.Upgraded {
		return nil
	}
	example := s.newestRotation(l)
	// After a longer header, a copy in a subdirectory is found only at the next rotation. Its unread lines then
	// arrive out of order, or are lost if that rotation deletes the copy.
	archives := f.mayBeHeader() && (example.entry == nil || example.archived)
	if archives {
		s.indexRelatives(slices.Values(s.listArchives(filepath.Dir(f.Path))))
	}
	for _, r := range s.relativesOf(l) {
		// A configured file needs more evidence, because it is read in any case.
		if !r.namedAsRotation(example, r.name == "") || r.archived && !archives || s.beingCompressed(r.entry) {
			continue
		}
		err := r.read(func(_ *os.File, content io.ReaderAt) error {
			if ok, err := f.matches(content); !ok || err != nil {
				return err
			}
			if claimed, err := s.repeatsOpenFile(l, nil, content); claimed || err != nil {
				return err
			}
			copied, err := s.found[f].startsWith(content)
			f.truncated = !copied && err == nil
			return err
		})
		if f.truncated {
			f.End, f.Seen = f.Offset, mark{} // the end that was seen last is that of the new content
			return errRaced
		} else if err != nil && !errors.Is(err, os.ErrPermission) {
			return err
		}
	}
	return nil
}

// rewriteWait is how long a truncated file may take to get its content back, as when cp overwrites it.
const rewriteWait = time.Second

// errPostponed reports that a later scan is scheduled.
var errPostponed = errors.New("postponed")

// awaitRewrite postpones a log whose live file was just truncated without a copy and is still short.
func (s *scan) awaitRewrite(l *logFiles) error {
	r, live := l.rotation, s.liveEntry(l.name)
	if r == nil || !r.inPlace || live == nil || s.found[r.previous] != nil || live.size >= r.previous.End {
		return nil
	}
	return s.postpone(r.previous.changedAt.Add(rewriteWait))
}

// postpone returns errPostponed and schedules a scan, unless the time has come.
func (s *scan) postpone(until time.Time) error {
	if s.now.Before(until) {
		s.d.rescanAt = earlier(s.d.rescanAt, until)
		return errPostponed
	}
	return nil
}
