// Package commitlog is the commit log: a sequence of fixed-size segment files that holds the records
// of all topics. It appends, flushes, reads and recovers them.
//
// The log has three positions, and each is a record boundary:
//
//	End        records before it are written
//	Flushed    records before it survive a power cut on this host
//	Committed  records before it may be acknowledged, read and forwarded
//
// Committed follows Flushed under synchronous flush and End under asynchronous flush. In a
// replicated log it also never passes the offset given to Commit.
//
// The log does not know the consume queues or retention. They follow it through SummaryReader and Reader,
// and decide about its growth through Space.
//
// One pwrite stores a burst. A power cut leaves any of its sectors, and recovery keeps the valid prefix. A failed
// write is overwritten with zeros. Under synchronous flush, an append first flushes if more than 16 MiB are unflushed,
// which bounds recovery's search.
//
// A flush syncs the segments, oldest first, and the directory if a name is new. It then publishes the durable offset,
// and notes it in the checkpoint without a sync. One waiter flushes for all.
//
// Only its blank record says that a segment is short, so a power cut has the same effects as at any other change of
// segments. While segments are short, retired files are not reused. A prepared segment is released by renaming it to
// spare/.
package commitlog

import (
	"errors"
	"log/slog"
	"math"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// DirName is the directory of the segment files.
const DirName = "commitlog"

// SpareDir is the directory of retired segment files.
const SpareDir = "spare"

const (
	pageSize = checkpoint.PageSize
	// markerLen is the size of a blank record's header, and of the zeros that mark the log's end.
	markerLen = 8
)

// A Role says how a log takes part in replication.
type Role int

// The roles of a log.
const (
	// Standalone commits records as soon as they are stored locally.
	Standalone Role = iota
	// Leader accepts messages and commits them when Commit says so.
	Leader
	// Follower accepts only AppendRaw and commits records when Commit says so.
	Follower
)

// Options configure a Log. spool.Options documents them and sets their defaults.
type Options struct {
	SegmentBytes    int64 // for a new log; an existing one keeps its size
	MaxBytes        int64 // only limits SegmentBytes; Space enforces it
	MaxMessageBytes int
	PlainRecords    bool
	IndexKeys       bool // summaries must include key hashes
	StoreHost       netip.AddrPort
	Role            Role

	AsyncFlush                             bool
	FlushInterval, FlushWindow, StallLimit time.Duration
}

// A Log is an open commit log. Call Recover and SetSpace before using it; after that, its methods
// may be called concurrently. It owns the three positions and the files; its parts do the work on them.
type Log struct {
	Reader   Reader
	Repairs  Repairs
	Flusher  Flusher
	Preparer Preparer
	Mark     atomic.Pointer[func(properties []byte) bool] // see Spool.MarkBatches

	o          Options
	dir        *storedir.Dir
	logger     *slog.Logger
	checkpoint *checkpoint.File
	segments   *segment.Sequence
	retained   *held.Set
	space      Space

	wantedSegmentBytes int64

	loader  loader
	crcFrom int64 // records from this offset on have a record CRC; set by Recover

	failedWrite atomic.Pointer[FailedWrite]

	writer writer

	end         watermark
	flushed     atomic.Int64
	confirmed   watermark    // the argument of Commit; math.MaxInt64 in a standalone log
	clockStepAt atomic.Int64 // offset at which the store time last went backwards
	reservedEnd atomic.Int64 // end of the last record that used a Reserve

	gate    Gate
	failure atomic.Pointer[error] // set once: the log is broken or closed
	stall   stallWatch

	verifier verifier

	committedSignal wake.Signal

	recent recentRecords

	appended, damagedBytes atomic.Int64
}

// Open opens the log's files, and finishes erasing them if st has a truncation in progress.
func Open(dir *storedir.Dir, file *checkpoint.File, st checkpoint.State, o Options) (*Log, error) {
	l := &Log{
		o: o, dir: dir, logger: dir.Logger, checkpoint: file,
		gate:            Gate{Logger: dir.Logger},
		stall:           stallWatch{start: time.Now()},
		committedSignal: wake.NewSignal(),
	}
	l.Reader.log, l.Repairs.log, l.verifier.log, l.writer.log, l.loader.log = l, l, l, l, l
	l.Flusher = Flusher{log: l, lazy: time.NewTimer(wake.Forever), hurry: wake.NewSignal()}
	l.Preparer = Preparer{log: l, signal: wake.NewSignal()}
	if st.Truncation != nil {
		if err := l.loader.eraseTail(*st.Truncation, st.Slot.SegmentBytes); err != nil {
			return nil, err
		}
	}
	if err := l.loader.loadSegments(st.Slot, st.Extent); err != nil {
		return nil, err
	}
	if err := l.loader.loadRetained(st.Extent); err != nil {
		return nil, errors.Join(err, l.segments.Close())
	}
	return l, nil
}

// StopAppends rejects all further appends and waits for the running one.
func (l *Log) StopAppends() {
	l.gate.Set(rankClosed, ErrClosed)
	l.PauseAppends(func() {})
}

// PauseAppends calls f while no append runs. f may flush, but must not append or wait for a commit.
func (l *Log) PauseAppends(f func()) {
	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	f()
}

// Close fails all waiters and closes the files without flushing them.
func (l *Log) Close() error {
	l.gate.Set(rankClosed, ErrClosed)
	l.fail(ErrClosed)
	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	l.retained.Close()
	return l.segments.Close()
}

// Segments returns the log's files. Retention removes old ones and prepares the next one through it.
func (l *Log) Segments() *segment.Sequence { return l.segments }

// Retained returns the files with records that cursors still need from deleted segments.
func (l *Log) Retained() *held.Set { return l.retained }

// Role returns the log's role.
func (l *Log) Role() Role { return l.o.Role }

// SegmentBytes returns the size of a segment.
func (l *Log) SegmentBytes() int64 { return l.o.SegmentBytes }

// Base returns the offset of the first segment.
func (l *Log) Base() int64 { return l.segments.Base() }

// Begin returns the offset before which there is no record, not even a retained one.
func (l *Log) Begin() int64 {
	base := l.Base() // read first, because a copy exists before its segment is deleted
	if files := l.retained.Files(); len(files) > 0 {
		return min(base, files[0].From)
	}
	return base
}

// CompleteFrom returns the offset before which only retained records count. It is Base, or the end
// of the first segment if that has been copied but not yet deleted.
func (l *Log) CompleteFrom() int64 {
	if files := l.retained.Files(); len(files) > 0 {
		return max(l.Base(), files[len(files)-1].To)
	}
	return l.Base()
}

// End returns the offset after the last written record.
func (l *Log) End() int64 { return l.end.load() }

// ClockStepAt returns the offset at which the store time last went backwards, or 0.
func (l *Log) ClockStepAt() int64 { return l.clockStepAt.Load() }

// ReservedEnd returns an offset after all records that were appended with a Reserve.
func (l *Log) ReservedEnd() int64 { return l.reservedEnd.Load() }

// CRCFrom returns the offset from which records have a record CRC.
func (l *Log) CRCFrom() int64 { return l.crcFrom }

// KeepCRCs cancels Options.PlainRecords. It must be called before the first append.
func (l *Log) KeepCRCs() { l.o.PlainRecords, l.crcFrom = false, l.End() }

func (l *Log) crcSpan() record.Span { return record.Span{From: l.crcFrom, To: math.MaxInt64} }

// Stats are the log's counters since Open.
type Stats struct {
	Appended     int64         // bytes of records
	DamagedBytes int64         // found by recovery
	Unreadable   int64         // failed reads of records
	Busy         time.Duration // age of the running write or flush, or 0
}

// Stats returns the log's counters.
func (l *Log) Stats() Stats {
	return Stats{Appended: l.appended.Load(), DamagedBytes: l.damagedBytes.Load(), Unreadable: l.Reader.unreadable.Load(), Busy: l.stall.busy()}
}
