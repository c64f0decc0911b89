// Package tail is the sidecar's input for log files: each line becomes a message.
//
// A log is the live file under a configured name, together with the files that rotation has made of it.
// Its files are read in order, the oldest first. A scan (scan.go) recognizes files by inode and content;
// a pass (read.go) stores their new lines, those of a busy log in batches (pending.go). The files are the only
// buffer: while the spool accepts nothing, positions stay where they are. They are saved every few seconds
// (state.go), and the messages carry the progress since then (checkpoint.go), so that a crash repeats no line.
//
// A file that is created and renamed between two scans is found only if its new name is that of a rotation (relatives.go,
// schemes.go). Otherwise its lines are lost without a gap record. logrotate with "create" causes that if a program reopens
// the log in the instant of a rotation: it renames the program's new file to a name that ends in ".backup".
package tail

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/internal/net/fdlimit"
	"github.com/sluicemq/sluice/internal/observe/health"
	statefiles "github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	gather    = 50 * time.Millisecond // between reads of a busy log, and from any other event to its scan
	retry     = time.Second           // after lines were not stored
	saveEvery = 5 * time.Second       // while positions move
	linger    = time.Minute           // without a change, until a file's writer is assumed to have left it
)

// The causes for which data is skipped.
const (
	causeVanished   = "file-vanished"
	causeCompressed = "file-compressed"
)

// Options configure a Door.
type Options struct {
	Sources  []Source      // a file belongs to the first that names it
	MaxLine  int           // bytes of a message; longer lines become several; default 64 KiB
	MaxFiles int           // files that are kept open; others are opened for each read; default 1024
	Poll     time.Duration // between scans that no event has caused; default 10 s

	Ingest *ingest.Door
	Flush  func(context.Context) error // makes all that is stored durable, whatever its stream's level
	Dir    string                      // for the positions; it exists
	FS     segment.FS                  // of Dir; default the operating system's
	Logger *slog.Logger
}

// A Door (input) follows files. Only Figures may be called while it runs.
type Door struct {
	o         Options
	sources   sources
	now       func() time.Time
	flush     func(*os.File) error // of a log file
	birthTime func(*os.File) int64
	copyWait  time.Duration
	began     time.Time
	figures   atomic.Pointer[ingest.Figures]
	notices   atomic.Pointer[health.List]
	warnings  rate.Sometimes
	dropped   map[string]int64 // by cause

	logs    map[string]*logFiles    // by name
	due     map[*logFiles]time.Time // when to read a log; zero means now
	handles handles

	stale    bool             // a scan is needed
	rescanAt time.Time        // when one will be needed, or zero
	scanFrom time.Time        // the earliest time of the next scan
	digest   uint64           // of the last listing
	dirs     []string         // to watch, as of the last listing
	byPath   map[string]*file // the files that are read, as of the last scan
	followed int              // their number

	state         *statefiles.File
	patterns      []string // that have been used
	history       fileSet
	positionsLost bool           // until the first scan
	lacksHistory  bool           // the positions are of an earlier version; until the first scan
	checkpointed  map[*file]bool // the files of which the spool may have checkpoints
	saved         time.Time
	moved         bool // positions differ from the saved ones
	changed       bool // they must be saved before another line is stored

	buffer    []byte
	splitter  splitter
	batch     batch
	inflating *file // the gzip file that was read last

	pendingBytes int // of the pending chunks of all logs

	progressed               bool // the last pass left a log with more to store
	postponed                bool // it left a log that cannot be read yet
	scanProblem, readProblem error
	linkProblems             health.List // as of the last scan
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
	d := &Door{
		o: o, sources: o.Sources, now: time.Now, flush: (*os.File).Sync, birthTime: birthTime, copyWait: copyWait,
		began: time.Now(), warnings: rate.Sometimes{Interval: 10 * time.Minute},
		dropped: map[string]int64{causeVanished: 0, causeCompressed: 0},
		logs:    map[string]*logFiles{}, due: map[*logFiles]time.Time{}, byPath: map[string]*file{}, checkpointed: map[*file]bool{},
		handles: handles{limit: fdlimit.Share(o.MaxFiles)}, splitter: splitter{maxLine: o.MaxLine}, stale: true,
	}
	if d.handles.limit < o.MaxFiles {
		o.Logger.Info("the descriptor limit lowers max_files", "descriptor_limit", fdlimit.Limit(), "max_files", d.handles.limit)
	}
	if err := d.load(); err != nil {
		return nil, err
	}
	d.show()
	return d, nil
}

// Close closes the files. Run ends with it.
func (d *Door) Close() {
	for _, l := range d.logs {
		for _, f := range l.files {
			d.handles.release(f)
		}
	}
}

// Run follows the files until ctx ends.
func (d *Door) Run(ctx context.Context) { d.run(ctx, openSystemNotifier) }

func (d *Door) run(ctx context.Context, openNotifier func() (notifier, error)) {
	defer d.Close()
	defer health.Register(ctx, health.Func(d.problems))()
	w := newWatch(d.o, openNotifier)
	defer w.close()
	for ctx.Err() == nil {
		if d.scanIfDue(ctx) && w.cover(d.dirs) {
			d.stale = true // a change before the new watch caused no event
		}
		d.pass(ctx)
		d.stale = w.wait(ctx, d.idleTime(), d.readProblem == nil, d.written) || d.stale
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	d.storePending(last)
	if err := d.save(last); err != nil {
		d.o.Logger.Warn("cannot save the positions of log files; the next start recovers them from the spool", "err", err)
	}
}

// scanIfDue reports whether it has scanned. Large scans are spaced to take about a fifth of the time.
func (d *Door) scanIfDue(ctx context.Context) bool {
	d.stale = d.stale || !d.rescanAt.IsZero() && !d.now().Before(d.rescanAt)
	if !d.stale {
		return false
	}
	d.storePending(ctx)
	began := d.now()
	if began.Before(d.scanFrom) {
		return false
	}
	d.stale, d.rescanAt = false, time.Time{}
	d.scan()
	d.scanFrom = d.now().Add(min(4*d.now().Sub(began), 2*time.Second))
	return true
}

// pass stores a chunk of every log that is due, until ctx ends.
func (d *Door) pass(ctx context.Context) {
	defer d.show()
	d.readProblem, d.progressed, d.postponed = nil, false, false
	if d.changed || d.now().Sub(d.saved) >= d.saveInterval() {
		if d.readProblem = d.save(ctx); d.changed {
			return
		}
	}
	for _, l := range slices.SortedFunc(maps.Keys(d.due), func(a, b *logFiles) int { return compareNatural(a.name, b.name) }) {
		if ctx.Err() != nil {
			return
		}
		if l.blocked {
			delete(d.due, l) // the scan that unblocks it schedules it
		} else if !d.now().Before(d.due[l]) {
			d.visit(ctx, l)
		}
	}
}

// visit reads a log and schedules its next visit.
func (d *Door) visit(ctx context.Context, l *logFiles) {
	switch more, err := d.readLog(ctx, l); {
	case errors.Is(err, errRaced):
		l.blocked, d.stale = true, true
		d.storePending(ctx) // memory may have the only copy
	case errors.Is(err, errPending):
		d.due[l] = l.pending.storeBy
	case errors.Is(err, errBusy):
		d.postponed = true
	case more:
		d.progressed = true
		d.closeFinished(l)
	case err != nil:
		d.readProblem = cmp.Or(d.readProblem, err)
	default:
		if d.due[l] = d.closeFinished(l); d.due[l].IsZero() {
			delete(d.due, l)
		}
	}
}

// idleTime returns how long nothing is to be done unless an event arrives.
func (d *Door) idleTime() time.Duration {
	now := d.now()
	next := earlier(now.Add(d.o.Poll), d.rescanAt)
	if d.stale {
		next = earlier(next, now.Add(max(d.scanFrom.Sub(now), gather)))
	}
	if d.moved {
		next = earlier(next, d.saved.Add(d.saveInterval()))
	}
	for l, due := range d.due {
		if !l.blocked && due.Before(next) {
			next = due
		}
	}
	if (d.readProblem != nil || d.postponed) && !d.progressed {
		return retry
	}
	return max(next.Sub(now), 0)
}

// written handles the event of a write to a path. It reports whether the path is of interest.
func (d *Door) written(path string) bool {
	if f := d.byPath[path]; f != nil && !f.Ignored {
		if l := d.logs[f.Log]; l != nil {
			f.dirty, f.notified, d.due[l] = true, f.handle == nil, time.Time{}
			if f.mayBeHeader() { // only a scan can tell whether it was truncated; see noticeHiddenTruncation
				l.blocked, d.stale = true, true
			}
			return true
		}
	}
	return false
}

// skip counts a file of which lines are or may be lost, and reports the gap. bytes is 0 if unknown.
func (d *Door) skip(l *logFiles, cause string, bytes int64) {
	d.dropped[cause]++
	d.o.Ingest.Skipped(ingest.Skip{Topic: l.source.Topic, Source: l.name, Cause: cause, Bytes: bytes})
	d.o.Logger.Warn("cannot read the rest of a log file; its lines may be lost", "path", l.name, "cause", cause, "bytes", bytes)
}

func (d *Door) show() {
	figures := &ingest.Figures{Sources: int64(d.followed), Dropped: maps.Clone(d.dropped)}
	notices := slices.Clone(d.linkProblems)
	now := d.now()
	for _, l := range d.logs {
		notices = append(notices, l.guessNotice(now)...)
		for _, f := range l.files {
			figures.WaitingBytes += f.unread()
		}
	}
	if err := cmp.Or(d.readProblem, d.scanProblem); err != nil && !errors.Is(err, context.Canceled) {
		figures.Problem = err.Error()
		d.warnings.Do(func() { d.o.Logger.Warn("cannot follow a log file; retrying", "err", err) })
	}
	d.figures.Store(figures)
	slices.SortStableFunc(notices, func(a, b health.Problem) int { return cmp.Compare(a.Subject, b.Subject) })
	d.notices.Store(&notices)
}

// problems returns the notices as of the last pass. It may be called while the input runs.
func (d *Door) problems() []health.Problem { return *d.notices.Load() }

// Figures returns the input's statistics as of its last pass.
func (d *Door) Figures() ingest.Figures { return *d.figures.Load() }
