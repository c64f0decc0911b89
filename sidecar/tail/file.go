package tail

import (
	"io"
	"os"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/net/fdlimit"
)

// A logFiles is a log: the live file, to which a configured name leads, and the files that rotation has made of it.
type logFiles struct {
	name   string
	source *Source
	files  []*file // the oldest first

	blocked  bool      // a scan has yet to find out where its files are
	firstUse bool      // of its pattern: the rotations that exist are history
	upgraded bool      // its positions are of an earlier version, which did not record history in subdirectories
	rotation *rotation // noticed, but its files are not all adopted yet
	guessed  []*file   // put in a guessed order, until all new files are adopted

	storedAt time.Time     // when the live file was last stored to its end; zero after a scan
	pending  *pendingChunk // nil if no lines are pending
}

// live returns the file that the log's name leads to, or nil.
func (l *logFiles) live() *file {
	if n := len(l.files); n > 0 && !l.files[n-1].Rotated {
		return l.files[n-1]
	}
	return nil
}

// rotated returns the number of files before the live one.
func (l *logFiles) rotated() int {
	if l.live() != nil {
		return len(l.files) - 1
	}
	return len(l.files)
}

// modified returns the modification time of the newest file, or 0.
func (l *logFiles) modified() int64 {
	if len(l.files) == 0 {
		return 0
	}
	return l.files[len(l.files)-1].Modified
}

// mayHaveArchived reports whether a file of the log may have been moved or copied to a subdirectory.
func (l *logFiles) mayHaveArchived() bool {
	if f := l.live(); l.rotation != nil || l.firstUse || f != nil && !f.identified() && f.Modified != f.emptyAt {
		return true
	}
	return slices.ContainsFunc(l.files, func(f *file) bool { return f.misses > 0 && f.Path != "" || f.truncated || f.verified == status{} })
}

// encoding returns the encoding of the newest file.
func (l *logFiles) encoding() encoding {
	switch {
	case l.rotation != nil && l.rotation.previous != nil:
		return l.rotation.previous.Encoding
	case len(l.files) > 0:
		return l.files[len(l.files)-1].Encoding
	}
	return plain
}

// A file is a position with its run-time state. It is open while it is in use, so that it can be read
// to its end after it is deleted.
type file struct {
	position
	handle   *os.File
	surplus  bool      // handle is beyond the limits, and open for one read only
	inflater *inflater // of handle, while a gzip file is being read

	verified   status    // as of the last check of the content; zero until the file is found after a start
	changedAt  time.Time // when it was last seen to change
	dirty      bool      // it may have data that has not been looked at
	notified   bool      // a write to it has been reported since it was last opened
	truncated  bool      // the inode has other content now
	unflushed  bool      // it has changed since flushFiles
	renumbered bool      // as a rotation, it has been renamed to a higher number
	misses     int       // consecutive scans that did not find it

	emptyAt    int64 // its modification time when a scan last found no data in it
	padding    int64 // the file's size when it was found to end with zeros, as a preallocated file does
	superseded bool  // it was read to its end after a newer file of the log got data
	shared     bool  // it has grown since then, so it still has a writer

	waiting   [streamCount]waitingMessage
	recovered [streamCount]recovery
}

// A waitingMessage is an incomplete message at the end of a file.
type waitingMessage struct {
	end      int64 // of its last line; 0 if there is no such message
	deadline time.Time
}

// mayBeHeader reports whether so little of a live file has been read that the next one may begin alike.
func (f *file) mayBeHeader() bool {
	const maxHeader = 4 << 10
	return !f.Rotated && f.identified() && f.Offset <= maxHeader
}

// content returns the reader of an open file's content.
func (f *file) content() io.ReaderAt {
	if !f.Gzip {
		return f.handle
	}
	if f.inflater == nil {
		f.inflater = &inflater{file: f.handle}
	}
	return f.inflater
}

// observe records the status of the file, whose content has been verified.
func (f *file) observe(s status, now time.Time) {
	if s == f.verified {
		return
	}
	// The first sight of an old file is no change.
	if f.verified != (status{}) || now.Sub(time.Unix(0, s.modified)) < linger {
		f.changedAt, f.Idle, f.unflushed = now, false, !f.Ignored
	}
	if f.Gzip {
		f.End = max(f.End, f.Offset+1) // the size of the content is unknown
	} else if s.size != f.padding {
		f.shared = f.shared || f.superseded && s.size > f.End
		f.End = s.size
	}
	f.verified, f.inode, f.Modified, f.dirty = s, s.inode, s.modified, !f.Ignored
}

// lost returns the number of known bytes that are not stored, and that a copy of the given size lacks.
func (f *file) lost(size int64) int64 { return min(f.unread(), max(f.End-max(f.storedTo(), size), 0)) }

// quiet reports whether the file has not changed for so long that its writer has probably left it.
func (f *file) quiet(now time.Time) bool { return now.Sub(f.changedAt) >= linger }

// unlinked reports whether the file can be reached only through its handle.
func (f *file) unlinked() bool { return f.handle != nil && f.Path == "" }

// handles counts the files that are open.
type handles struct{ open, limit int }

func (h *handles) acquire(f *file) (err error) {
	if f.handle == nil {
		if f.handle, err = openInode(f.Path, f.inode); err == nil {
			h.open++
			f.surplus = h.open > h.limit || !fdlimit.AdmitsClient(f.handle)
		}
	}
	return err
}

// releaseSurplus closes a file that may not stay open. A scan never sees such a handle, so the file is still found by its name.
func (h *handles) releaseSurplus(f *file) {
	if f.surplus && f.inflater == nil {
		h.release(f)
	}
}

func (h *handles) release(f *file) {
	if f.handle != nil {
		closeFile(f.handle)
		f.handle, f.inflater = nil, nil
		h.open--
	}
}
