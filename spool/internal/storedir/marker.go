package storedir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/sluicemq/sluice/spool/segment"
)

// The marker file exists while a process has the store open. RocketMQ's broker writes only its
// process id into it; Sluice adds markerText, or syncMarkerText under synchronous flush.
const (
	markerFile     = "abort"
	markerText     = "sluice"
	syncMarkerText = markerText + " sync"
	// pausedText takes the place of the process id, so that the next start of any release overwrites it.
	pausedText = "stopped    " + markerText
)

// The content of the lock file is the only reliable sign of the last owner, because RocketMQ's
// broker may leave Sluice's marker in place.
const (
	ownLockText     = markerText + "\n"
	foreignLockText = "lock"
)

// A Shutdown is how the previous run ended.
type Shutdown int

// The ways in which a run ends.
const (
	Clean        Shutdown = iota
	Crash                 // of Sluice
	ForeignCrash          // of RocketMQ's broker
)

// A LastRun describes the process that had the store before.
type LastRun struct {
	Shutdown Shutdown
	Foreign  bool // it was RocketMQ's broker
	// SyncFlush is set after a crash under synchronous flush, which bounds the unflushed part of the log.
	SyncFlush bool
}

// LastRun reads the lock file and the marker. Call it before MarkRunning.
func (d *Dir) LastRun() (LastRun, error) {
	text, err := d.lock.Text()
	if err != nil {
		return LastRun{}, err
	}
	return ReadLastRun(d.FS, d.Root, text)
}

// ReadLastRun is LastRun for a store that is not open. If the marker is unreadable, it returns a crash with the error.
func ReadLastRun(fsys segment.FS, root, lockText string) (LastRun, error) {
	run := LastRun{Shutdown: Crash, Foreign: strings.HasPrefix(lockText, foreignLockText)}
	marker, err := fsys.ReadFile(filepath.Join(root, markerFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		run.Shutdown = Clean
	case err != nil:
		return run, err
	case run.Foreign || len(bytes.TrimSpace(marker)) > 0 && !bytes.Contains(marker, []byte(markerText)):
		run.Shutdown = ForeignCrash
	default:
		run.SyncFlush = bytes.Contains(marker, []byte(syncMarkerText))
	}
	return run, nil
}

// MarkRunning durably creates the marker, so that the next start detects a crash or power cut.
func (d *Dir) MarkRunning(last LastRun, syncFlush bool) error {
	f, err := d.FS.Open(d.Path(markerFile))
	if errors.Is(err, fs.ErrNotExist) {
		f, err = d.FS.Create(d.Path(markerFile))
	}
	if err != nil {
		return err
	}
	text := markerText + "     "
	// A crash under asynchronous flush can leave records far past the log's end until recovery has finished.
	if syncFlush && (last.Shutdown == Clean || last.SyncFlush) {
		text = syncMarkerText
	}
	_, err = f.WriteAt(fmt.Appendf(nil, "%-10d %s\n", os.Getpid(), text), 0)
	if err == nil || segment.NoSpace(err) { // an empty marker also counts as Sluice's
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), d.FS.SyncDir(d.Root))
}

// MarkStopped durably removes the marker.
func (d *Dir) MarkStopped() error {
	if err := d.FS.Remove(d.Path(markerFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return d.FS.SyncDir(d.Root)
}

// MarkPaused notes an orderly stop after which the next start must still recover, so the marker stays. The note is
// only for tools. A power cut leaves the marker with it or without, and a start treats both alike.
func (d *Dir) MarkPaused() error {
	f, err := d.FS.Open(d.Path(markerFile))
	if err != nil {
		return err
	}
	if _, err = f.WriteAt([]byte(pausedText), 0); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// IsPaused reports whether the marker of a store has the note of MarkPaused.
func IsPaused(fsys segment.FS, root string) bool {
	marker, _ := fsys.ReadFile(filepath.Join(root, markerFile)) // an unreadable marker has no note
	return bytes.HasPrefix(marker, []byte(pausedText))
}

// Claim records Sluice as the store's owner. The checkpoint must already cover what RocketMQ's broker wrote.
func (d *Dir) Claim(last LastRun) error {
	text, err := d.lock.Text()
	if err != nil || text == ownLockText {
		return err
	}
	err = d.lock.SetText(ownLockText)
	if segment.NoSpace(err) && !last.Foreign {
		return nil // an empty lock file names no other owner
	}
	return err
}
