package tail

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"
)

// filesPerPass bounds the small files of one log that are read before other logs are.
const filesPerPass = 256

// readLog stores a chunk of a log, from its oldest file that has any. It reports whether more is ready.
func (d *Door) readLog(ctx context.Context, l *logFiles) (more bool, err error) {
	// Sizes are taken from the newest file back, so each includes all that was written before a newer file's data.
	newestWithData := -1
	for i, f := range slices.Backward(l.files) {
		if err := d.refresh(f); err != nil {
			return false, err
		}
		if f.identified() && !f.Ignored {
			newestWithData = max(newestWithData, i)
		}
	}
	read := 0
	for i, f := range l.files {
		superseded := i < newestWithData
		final := f.Gzip || superseded && !f.shared || f.Rotated && f.quiet(d.now())
		if f.dirty || f.unread() > 0 && (final || !f.deadline().IsZero()) {
			if read++; read > filesPerPass {
				return true, nil
			}
			if more, err = d.readFile(ctx, l, f, final); more || err != nil {
				return more, err
			}
		}
		f.superseded = superseded
	}
	return false, nil
}

// refresh opens a file that is in use, within the limit, and updates its status.
func (d *Door) refresh(f *file) error {
	if f.handle == nil && (!f.dirty || d.handles.open >= d.handles.limit) {
		return nil
	}
	defer d.handles.releaseSurplus(f)
	return d.openVerified(f)
}

// openVerified opens a file, and returns errRaced if it is not the known file any more.
func (d *Door) openVerified(f *file) error {
	if err := d.handles.acquire(f); err != nil {
		return err
	}
	if f.surplus {
		d.o.Ingest.Reached("max_files or file descriptors", "", "further files are opened for each read")
	}
	s, err := statusOfOpen(f.handle)
	if err != nil {
		return err
	}
	if s != f.verified && !f.Gzip {
		if same, err := f.intact(f.handle, s.size); !same || err != nil {
			f.truncated = err == nil
			return cmp.Or(err, errRaced)
		}
	}
	f.observe(s, d.now())
	f.notified = false
	return nil
}

// errBusy reports that a gzip file is still being written, or that another log uses the one decompressor.
var errBusy = errors.New("cannot read the compressed file yet")

// readFile stores a chunk of a file. final says that its writer has left it.
func (d *Door) readFile(ctx context.Context, l *logFiles, f *file, final bool) (more bool, err error) {
	defer d.handles.releaseSurplus(f)
	if !f.identified() && !f.Gzip {
		return false, d.awaitIdentity(f)
	}
	if f.Gzip {
		if other := d.inflating; other != nil && other != f && other.inflater != nil {
			return false, errBusy
		}
		d.inflating = f
	}
	if f.handle == nil {
		if err := d.openVerified(f); err != nil {
			return false, err
		}
	}
	if err := d.verifyCheckpoints(l, f); err != nil {
		return false, err
	}
	c, err := d.readChunk(l, f)
	if err != nil {
		return false, err
	}
	if d.keepPending(l, f, c) {
		return false, errPending
	}
	final = final && (c.damage == nil || !d.recent(f.verified))
	if more, err = d.storeChunk(ctx, l, f, c, final); more || err != nil {
		return more, err
	}
	if f.Gzip {
		return false, d.finishGzip(l, f, c.damage)
	}
	if f == l.live() && len(d.splitter.records) > 0 {
		l.storedAt = d.now()
	}
	f.dirty = false
	return false, nil
}

// awaitIdentity asks for a scan when a file gets its first data. Until then a truncation leaves no trace in
// the file, and only a scan can find the copy.
func (d *Door) awaitIdentity(f *file) error {
	if err := d.openVerified(f); err != nil {
		return err
	}
	var seen position
	err := seen.identify(f.handle)
	f.Sample = seen.Sample
	if seen.identified() || f.Modified != f.emptyAt {
		return cmp.Or(err, errRaced)
	}
	f.End, f.dirty = 0, false
	return err
}

// storeChunk stores the complete records of a chunk and advances the file over them.
func (d *Door) storeChunk(ctx context.Context, l *logFiles, f *file, c chunk, final bool) (more bool, err error) {
	s := &d.splitter
	// A short run of zeros may be part of a line. A long one ends it.
	atHole := c.resume-c.end() >= markBytes
	final = final && c.atEnd || atHole
	if c.resume > 0 && !atHole {
		c.data = d.buffer
	}
	exhausted := s.split(c.data[f.Before.Len:], f.cursor, final)
	if exhausted && (c.atEnd || atHole) {
		d.expireDrafts(l, f, final)
	}
	if c.atEnd && f.End != c.end() {
		f.End, d.moved = c.end(), true
	}
	if len(s.records) > 0 {
		d.checkpointed[f] = true
	}
	stored, err := d.batch.store(ctx, d.o.Ingest, l, f, &c, s.records)
	next := s.cursor()
	if err != nil {
		next = s.records[stored].resume
	}
	if next != f.cursor {
		f.advance(next, c.data, c.at)
		d.moved = true
	}
	if err != nil { // the spool may have more than it has acknowledged
		d.loadCheckpoints(f)
	} else if exhausted && atHole {
		f.cursor, d.moved = cursor{Offset: c.resume}, true
		f.Before = markOf(c.resume-markBytes, make([]byte, markBytes))
	}
	return err == nil && (!exhausted || !c.atEnd), err
}

// expireDrafts ends the records at the end of a file that have waited long enough for another line.
func (d *Door) expireDrafts(l *logFiles, f *file, final bool) {
	now := d.now()
	for i := range streamCount {
		draft, w := &d.splitter.drafts[i], &f.waiting[i]
		if !draft.open {
			*w = waitingMessage{}
			continue
		}
		if w.end != draft.end {
			timeout := cmp.Or(l.source.MultilineTimeout, 2*time.Second)
			if draft.partial {
				timeout = max(timeout, linger)
			}
			*w = waitingMessage{draft.end, now.Add(timeout)}
		}
		if final || !now.Before(w.deadline) {
			d.splitter.flush(i, draft.partial)
		}
	}
}

// deadline returns when the first waiting message of the file expires, or zero.
func (f *file) deadline() (first time.Time) {
	for i, w := range f.waiting {
		if w.end > max(f.Offset, f.Ahead[i]) {
			first = earlier(first, w.deadline)
		}
	}
	return first
}

// earlier returns the earlier of two times, of which zero means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// finishGzip makes a completely read gzip file one that is recognized by its compressed bytes.
func (d *Door) finishGzip(l *logFiles, f *file, damage error) error {
	if damage != nil && d.recent(f.verified) {
		f.inflater = nil
		return errBusy
	}
	done := position{ID: f.ID, Log: f.Log, Path: f.Path, inode: f.inode, Born: f.Born, Modified: f.Modified, End: f.verified.size, Rotated: true, Ignored: true}
	if err := cmp.Or(done.identify(f.handle), done.skipTo(f.handle, f.verified.size)); err != nil {
		return err
	}
	if damage != nil {
		d.skip(l, causeCompressed, 0)
	}
	done.Encoding, done.GuessedAt = f.Encoding, f.GuessedAt
	f.position, f.dirty, d.moved = done, false, true
	d.handles.release(f)
	return nil
}

// closeFinished closes the files that are read and quiet. It returns when the log needs attention without
// an event, or zero.
func (d *Door) closeFinished(l *logFiles) (due time.Time) {
	now := d.now()
	for _, f := range l.files {
		due = earlier(due, f.deadline())
		switch {
		case f.Ignored || f.Idle && f.handle == nil && f.unread() == 0:
		case !f.quiet(now) && f.unlinked(): // it causes no events
			due = earlier(due, now.Add(time.Second))
		case !f.quiet(now):
			due = earlier(due, f.changedAt.Add(linger))
		case !f.dirty && f.unread() == 0:
			d.stale = d.stale || f.unlinked()
			d.moved, f.Idle = d.moved || !f.Idle, true
			d.handles.release(f)
		case f.Rotated:
			due = earlier(due, now.Add(retry))
		}
	}
	return due
}
