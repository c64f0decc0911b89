package commitlog

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/spool/segment"
)

// Errors of an append. Package spool exports and documents them.
var (
	ErrFull     = errors.New("spool full")
	ErrMaxBytes = fmt.Errorf("%w", ErrFull)
	ErrDisk     = errors.New("disk refuses writes")
	ErrBroken   = errors.New("spool broken")
	ErrStalled  = errors.New("disk stalled")
	ErrClosed   = errors.New("spool closed")
	ErrTooLarge = errors.New("message too large")
	ErrBadTopic = errors.New("bad topic name")
	ErrFollower = errors.New("spool is a follower and accepts no messages")

	ErrSuspended   = errors.New("too few replicas")
	ErrUnconfirmed = errors.New("stored, but not confirmed by the replicas")
)

// A Gate holds up to four ranked reasons to reject appends. Rank 0 is the most severe.
type Gate struct {
	Logger *slog.Logger

	first atomic.Pointer[error]

	mu      sync.Mutex
	reasons [4]error
}

// Err returns the most severe reason, or nil. It costs one atomic load.
func (g *Gate) Err() error {
	if p := g.first.Load(); p != nil {
		return *p
	}
	return nil
}

// Reason returns the reason with the given rank, or nil.
func (g *Gate) Reason(rank int) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.reasons[rank]
}

// Set sets a reason, or clears it if err is nil.
func (g *Gate) Set(rank int, err error) { _ = g.swap(rank, err) }

func (g *Gate) swap(rank int, err error) (previous error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	previous, g.reasons[rank] = g.reasons[rank], err
	var first *error
	for _, reason := range g.reasons {
		if reason != nil {
			first = &reason
			break
		}
	}
	g.first.Store(first)
	return previous
}

// Report is Set, and logs when the reason appears or disappears.
func (g *Gate) Report(rank int, err error) {
	switch previous := g.swap(rank, err); {
	case previous == nil && err != nil:
		g.Logger.Warn("cannot store messages; rejecting sends", "err", err)
	case previous != nil && err == nil:
		g.Logger.Info("accepting sends again", "was", previous)
	}
}

// Ranks of the log's own gate.
const (
	rankClosed = iota
	rankBroken
	rankDiskFault
	rankSuspended
)

// Err returns why the log rejects appends, apart from a lack of space, or nil.
func (l *Log) Err() error { return l.gate.Err() }

// WriteError wraps the error of a failed write to the log's files in ErrFull or ErrDisk. After
// ErrDisk, appends are rejected until ProbeDisk succeeds.
func (l *Log) WriteError(err error) error {
	defer l.dir.SpaceCheck.Notify()
	return l.BackgroundWriteError(err)
}

// A FailedWrite is a write that found no space, which a quota can cause on a disk that reports some.
type FailedWrite struct {
	At     time.Time
	LogEnd int64
}

// LastFailedWrite returns the log's last FailedWrite, or nil.
func (l *Log) LastFailedWrite() *FailedWrite { return l.failedWrite.Load() }

// BackgroundWriteError is WriteError without a request for a pass of retention. It is for writes that
// such a pass causes, which would otherwise repeat without a pause.
func (l *Log) BackgroundWriteError(err error) error {
	if segment.NoSpace(err) {
		l.failedWrite.Store(&FailedWrite{time.Now(), l.End()})
		l.dir.RanFull.Store(true)
		return fmt.Errorf("%w: no space left for %s (%s)", ErrFull, l.dir.Path(DirName), l.space.Usage())
	}
	err = fmt.Errorf("%w: %s: %w (%s)", ErrDisk, l.dir.Path(DirName), err, l.space.Usage())
	if l.gate.Reason(rankDiskFault) == nil {
		l.gate.Report(rankDiskFault, err)
	}
	return err
}

// ProbeDisk accepts appends again once a disk that rejected a write, such as a read-only one, accepts one.
func (l *Log) ProbeDisk() {
	if l.gate.Reason(rankDiskFault) == nil {
		return
	}
	if err := l.checkpoint.SyncFlushed(l.Flushed()); err == nil || segment.NoSpace(err) {
		l.gate.Report(rankDiskFault, nil)
	}
}
