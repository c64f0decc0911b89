package tail

import (
	"context"
	"errors"
	"time"
)

// A busy log is read as soon as it grows, because a truncation destroys unread lines. Its lines are stored less often,
// because a flush costs far more than a read. Meanwhile they are pending: the position stays before them, so a crash
// loses nothing and the next read gets them again. The copy in memory is used only if the file may have lost them.
const (
	storeEvery      = 250 * time.Millisecond // between stores of a busy log; also the longest that a line is pending
	maxPendingChunk = 64 << 10               // bytes of one log
	maxPendingBytes = 1 << 20                // of all logs
)

// errPending reports that the new lines of a log are read, and will be stored later.
var errPending = errors.New("the lines are not stored yet")

// A pendingChunk is verified content of a live file, from the mark before its offset on.
type pendingChunk struct {
	chunk
	file    *file
	storeBy time.Time
}

// keepPending reports whether a chunk can wait for more lines, and if so copies it. A chunk of the live file replaces
// the pending one, which it includes.
func (d *Door) keepPending(l *logFiles, f *file, c chunk) bool {
	if f != l.live() {
		return false
	}
	now, p := d.now(), d.takePending(l)
	if now.Sub(l.storedAt) >= storeEvery || !c.atEnd || c.end() <= f.Offset ||
		len(c.data) > min(maxPendingChunk, maxPendingBytes-d.pendingBytes) {
		return false
	}
	if p == nil {
		p = &pendingChunk{file: f, storeBy: now.Add(storeEvery)}
	}
	p.chunk = chunk{data: append(p.data[:0], c.data...), at: c.at} // not atEnd: the file may grow
	l.pending, d.pendingBytes = p, d.pendingBytes+len(p.data)
	return true
}

// takePending removes the pending chunk of a log and returns it, or nil.
func (d *Door) takePending(l *logFiles) *pendingChunk {
	p := l.pending
	if p != nil {
		l.pending, d.pendingBytes = nil, d.pendingBytes-len(p.data)
	}
	return p
}

// storePending stores the pending lines of all logs from memory. It must precede a scan, which may find a file truncated
// and move its position.
func (d *Door) storePending(ctx context.Context) {
	if d.pendingBytes == 0 {
		return
	}
	for _, l := range d.logs {
		if p := d.takePending(l); p != nil {
			d.prepareSplitter(l, p.file)
			// After a failure the lines count as unread: the next pass tries again, or the scan reports their loss.
			_, _ = d.storeChunk(ctx, l, p.file, p.chunk, false)
			d.due[l] = time.Time{}
		}
	}
}
