package mqttstate

import (
	"bufio"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	statefiles "github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	fileName = "mqttSessions"
	// minGrowth is how many bytes are appended at least between two compactions.
	minGrowth = 4 << 20
	sizeBits  = 40 // of a generation
)

// A journal is the store's file: a snapshot, followed by a frame for each commit. It is not safe for concurrent use.
type journal struct {
	fs     segment.FS
	path   string
	exists bool // a file may be on disk

	tracker *statefiles.Tracker

	epoch time.Time // run time 0 of the file's frames

	// appendable says that the first size bytes of the file hold exactly the commits so far.
	appendable bool
	file       segment.File // nil unless the file ends there and is synced
	salt       salt
	size       int64
	compactAt  int64
	out        *bufio.Writer
}

func (j *journal) tmpPath() string { return j.path + ".tmp" }

// load reads the file. If it is damaged, load quarantines it and returns an empty state with the cause.
func (j *journal) load(now time.Time) (t *state, damage, err error) {
	if _, err := j.fs.Stat(j.tmpPath()); err == nil {
		_ = j.fs.Remove(j.tmpPath()) // only frees space; the next snapshot tries again
	}
	j.epoch = now
	t, err = j.read(now)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		j.tracker.Check(0)
		return newState(), nil, nil
	case errors.Is(err, errDamaged), errors.Is(err, syscall.EIO):
		// If a power cut undoes the rename, the next start finds the same damage.
		j.tracker.Lost(err, 0)
		kept := j.path + ".damaged"
		return newState(), fmt.Errorf("cannot read %s, which is kept as %s: %w", j.path, filepath.Base(kept), err), j.fs.Rename(j.path, kept)
	}
	j.exists = true
	if err == nil {
		j.check()
	}
	return t, nil, err
}

// generation identifies the file by its salt, in the bits above its size.
func (j *journal) generation() int64 {
	return int64(binary.BigEndian.Uint32(j.salt[:])>>9)<<sizeBits | j.size
}

// check reports a file that is not the one written last, or that has lost commits.
func (j *journal) check() {
	if noted := j.tracker.Noted(); noted != 0 && noted>>sizeBits != j.generation()>>sizeBits {
		j.tracker.Lost(errors.New("it has been replaced by another version"), 0)
	} else {
		j.tracker.Check(j.generation())
	}
}

func (j *journal) read(now time.Time) (*state, error) {
	file, err := j.fs.Open(j.path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // nothing was written
	size, err := file.Size()
	if err != nil {
		return nil, err
	}
	t, intact, err := readState(file, size, now)
	if err == nil {
		j.appendable, j.salt, j.size, j.epoch = true, intact.last.salt, intact.size, now.Add(-intact.last.elapsed)
	}
	return t, err
}

// append makes one more frame durable. A power cut before it returns leaves the frame intact, torn or absent.
// If the journal is still appendable after an error, body is unchanged and can be appended again.
func (j *journal) append(body *encoder) error {
	var size int64
	err := j.reopen()
	if err == nil {
		size, err = j.write(j.file, j.size, "", j.salt, body)
	}
	if err != nil {
		j.close()
		j.appendable = segment.NoSpace(err)
		return err
	}
	if err := j.file.Sync(); err != nil {
		j.abandon()
		return err
	}
	j.size += size
	j.tracker.Saved(j.generation())
	return nil
}

// reopen opens the file unless it is open. It removes a torn end and syncs the rest, which after a kill may
// not be durable yet, so that only the last frame can ever be torn.
func (j *journal) reopen() (err error) {
	if j.file != nil {
		return nil
	}
	file, err := j.fs.Open(j.path)
	if err != nil {
		return err
	}
	j.file = file
	if err = file.Truncate(j.size); err == nil {
		err = file.Sync()
	}
	if err == nil {
		err = j.fs.SyncDir(filepath.Dir(j.path))
	}
	return err
}

// replace makes a snapshot the only content. If it fails before the rename, the old file stays usable.
//
//	step                  a power cut after it leaves
//	write and sync .tmp   the old file
//	rename                the old or the new file
//	sync the directory    the new file
func (j *journal) replace(snapshot *encoder) error {
	j.compactAt = j.size + max(int64(snapshot.size()), minGrowth) // in case of failure
	if err := statefiles.IgnoreMissing(j.fs.Remove(j.tmpPath())); err != nil {
		return err
	}
	file, err := j.fs.Create(j.tmpPath())
	if err != nil {
		return err
	}
	var s salt
	_, _ = rand.Read(s[:]) // never fails
	size, err := j.write(file, 0, magic, s, snapshot)
	if err == nil {
		err = file.Sync()
	}
	if err == nil {
		err = statefiles.Forget(j.tracker)
	}
	if err == nil {
		j.abandon()
		j.exists = true
		err = j.fs.Rename(j.tmpPath(), j.path)
	}
	if err == nil {
		err = j.fs.SyncDir(filepath.Dir(j.path))
	}
	if err != nil {
		return errors.Join(err, file.Close(), statefiles.IgnoreMissing(j.fs.Remove(j.tmpPath())))
	}
	j.appendable, j.file, j.salt, j.size, j.compactAt = true, file, s, size, size+max(size, minGrowth)
	j.tracker.Saved(j.generation())
	return nil
}

// write writes a prefix and a frame, and returns their size. If it succeeds it resets body, because the
// following sync may wait for a slave without limit and must not keep messages in memory.
func (j *journal) write(file segment.File, offset int64, prefix string, s salt, body *encoder) (int64, error) {
	if j.out == nil {
		j.out = bufio.NewWriterSize(nil, bufferSize)
	}
	j.out.Reset(io.NewOffsetWriter(file, offset))
	_, _ = j.out.WriteString(prefix) // Flush returns the error
	size := int64(len(prefix) + headerSize + body.size())
	if err := writeFrame(j.out, s, body); err != nil {
		return 0, err
	}
	if err := j.out.Flush(); err != nil {
		return 0, err
	}
	body.reset()
	return size, nil
}

// remove deletes the file. A power cut before it returns leaves the old file or none.
func (j *journal) remove() error {
	if !j.exists {
		return nil
	}
	j.abandon()
	err := statefiles.Forget(j.tracker)
	if err == nil {
		err = statefiles.IgnoreMissing(j.fs.Remove(j.path))
	}
	if err == nil {
		err = j.fs.SyncDir(filepath.Dir(j.path))
	}
	j.exists = err != nil
	return err
}

// abandon ends appending to the present file.
func (j *journal) abandon() {
	j.close()
	j.appendable = false
}

func (j *journal) close() {
	if j.file != nil {
		_ = j.file.Close() // every confirmed frame has been synced
		j.file = nil
	}
}
