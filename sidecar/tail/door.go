// Package tail is the sidecar's door for log files: each line becomes a message.
//
// A log is the file under a name together with those that rotation has made of it. Its files are
// read one after the other, the oldest first. The files are the only buffer: while the spool takes
// nothing, positions stay where they are.
package tail

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	gather    = 50 * time.Millisecond // after an event, for more lines to share the flush
	retry     = time.Second           // after lines were not stored
	saveEvery = 5 * time.Second       // while positions move
	linger    = time.Minute           // of silence, until a rotated file's writer is taken to have left it
)

// A Source names files, and the topic of their lines.
type Source struct {
	Paths   []string // absolute patterns of filepath.Match
	Topic   string
	FromEnd bool // pass over what the files hold when a pattern is used for the first time
}

// Check tells what is wrong with a source.
func (s Source) Check() error {
	for _, pattern := range s.Paths {
		if _, err := path.Match(pattern, ""); err != nil || !filepath.IsAbs(pattern) || filepath.Clean(pattern) != pattern || strings.Contains(pattern, "**") {
			return fmt.Errorf("%q: want a plain absolute path, in which *, ? and [a-z] stand for parts of one name", pattern)
		}
	}
	return message.ValidateTopic(s.Topic)
}

// Options configure a Door.
type Options struct {
	Sources  []Source      // a file belongs to the first that names it
	MaxLine  int           // bytes of a message; longer lines become several; default 64 KiB
	MaxFiles int           // that are open; default 1024
	Poll     time.Duration // between looks that no event has caused; default 10 s

	Ingest *ingest.Door
	Flush  func(context.Context) error // makes all that is stored durable, whatever its stream's level
	Dir    string                      // for the positions; it exists
	FS     segment.FS                  // of Dir; default the operating system's
	Logger *slog.Logger
}

// A Door follows files. Only Figures may be called while it runs.
type Door struct {
	o        Options
	figures  atomic.Pointer[ingest.Figures]
	warnings rate.Sometimes

	logs         map[string][]*file // by live name, the oldest file first
	patterns     []string           // that have been used
	state        *segment.StateFile
	began, saved time.Time
	moved        bool // positions, since they were saved
	changed      bool // which files are followed, since that was saved
	stale        bool // a scan is due
	scanned      bool // this round began with one
	vanished     int64
	chunk        chunk

	scanProblem, readProblem error
}

// New loads the positions. It opens no log.
func New(o Options) (*Door, error) {
	for _, s := range o.Sources {
		if err := s.Check(); err != nil {
			return nil, err
		}
	}
	o.MaxLine, o.MaxFiles, o.Poll = cmp.Or(o.MaxLine, 64<<10), cmp.Or(o.MaxFiles, 1024), cmp.Or(o.Poll, 10*time.Second)
	o.FS, o.Logger = cmp.Or(o.FS, segment.OS()), cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	d := &Door{o: o, logs: map[string][]*file{}, began: time.Now(), stale: true, warnings: rate.Sometimes{Interval: 10 * time.Minute}}
	if err := d.load(); err != nil {
		return nil, err
	}
	d.show()
	return d, nil
}

// Close closes the files. Run ends with it.
func (d *Door) Close() {
	for f := range d.files {
		f.close()
	}
}

// Run follows the files until ctx ends. Beside the caller's goroutine there is only fsnotify's.
func (d *Door) Run(ctx context.Context) { d.run(ctx, openSystemNotifier) }

func (d *Door) run(ctx context.Context, openNotifier func() (notifier, error)) {
	defer d.Close()
	w := newWatch(d.o, openNotifier)
	defer w.close()
	// Lines that are being stored at a stop get a moment, so that a restart does not double them.
	storing, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()
	context.AfterFunc(ctx, func() { time.AfterFunc(2*time.Second, giveUp) })
	for ctx.Err() == nil {
		if d.stale {
			w.cover()
		}
		more := d.round(storing)
		soonest, latest := gather, d.o.Poll
		switch {
		case more:
			soonest, latest = 0, 0
		case d.readProblem != nil:
			soonest, latest = retry, retry
		case d.stale:
			latest = gather
		case d.moved:
			latest = saveEvery
		}
		d.stale = w.wait(ctx, soonest, latest, d.follows) || d.stale
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	if err := d.save(last); err != nil {
		d.o.Logger.Error("the last lines will be read again at the next start", "err", err)
	}
}

// round stores a chunk of every log that has one, and tells whether any had.
func (d *Door) round(ctx context.Context) (more bool) {
	defer d.show()
	if d.scanned = d.stale; d.stale {
		d.stale, d.scanProblem = false, nil
		d.scan()
	}
	d.readProblem = nil
	if d.changed || time.Since(d.saved) >= saveEvery {
		if d.readProblem = d.save(ctx); d.changed {
			return false
		}
	}
	for _, name := range slices.Sorted(maps.Keys(d.logs)) {
		if ctx.Err() != nil {
			break
		}
		moved, err := d.readLog(ctx, d.logs[name])
		more, d.readProblem = more || moved, cmp.Or(d.readProblem, err)
	}
	return more
}

// files yields all that are followed.
func (d *Door) files(yield func(*file) bool) {
	for _, files := range d.logs {
		for _, f := range files {
			if !yield(f) {
				return
			}
		}
	}
}

func (d *Door) follows(path string) bool {
	for f := range d.files {
		if f.Path == path {
			return true
		}
	}
	return false
}

// note keeps the first thing that went wrong in a scan. That files go is no fault.
func (d *Door) note(err error) {
	if !errors.Is(err, fs.ErrNotExist) {
		d.scanProblem = cmp.Or(d.scanProblem, err)
	}
}

func (d *Door) show() {
	figures := &ingest.Figures{Dropped: map[string]int64{"file-vanished": d.vanished}}
	for f := range d.files {
		figures.Sources++
		figures.WaitingBytes += f.unread()
	}
	if err := cmp.Or(d.readProblem, d.scanProblem); err != nil {
		figures.Problem = err.Error()
		d.warnings.Do(func() { d.o.Logger.Warn("a file cannot be followed for now", "err", err) })
	}
	d.figures.Store(figures)
}

// Figures say how the door was doing after its last round.
func (d *Door) Figures() ingest.Figures { return *d.figures.Load() }
