// Package logtest opens a commit log for the tests of the parts that are built on it.
package logtest

import (
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// SegmentBytes is the segment size of a Store.
const SegmentBytes = checkpoint.MinSegmentBytes

// A Store is an open directory with a log that is not recovered yet and has unlimited space.
type Store struct {
	Dir        *storedir.Dir
	Checkpoint *checkpoint.File
	State      checkpoint.State
	LastRun    storedir.LastRun
	Log        *commitlog.Log
}

// Open opens the store in root. Closing it is like a crash, and happens at the end of the test at the latest.
func Open(t testing.TB, fsys segment.FS, root string, o commitlog.Options) *Store {
	t.Helper()
	o.SegmentBytes, o.MaxMessageBytes, o.StallLimit, o.IndexKeys = SegmentBytes, 1<<20, time.Hour, true
	o.StoreHost = netip.MustParseAddrPort("127.0.0.1:10911")
	var s Store
	var err error
	s.Dir, err = storedir.Open(fsys, root, clock.New(clock.Options{}), slog.New(slog.DiscardHandler))
	Must(t, err)
	s.Checkpoint, s.State, err = checkpoint.Open(s.Dir.FS, s.Dir.Path(checkpoint.FileName))
	Must(t, err)
	s.LastRun, err = s.Dir.LastRun()
	Must(t, err)
	Must(t, s.Dir.LoadLosses())
	Must(t, s.Dir.MarkRunning(s.LastRun, !o.AsyncFlush))
	s.Log, err = commitlog.Open(s.Dir, s.Checkpoint, s.State, o)
	Must(t, err)
	s.Log.SetSpace(unlimited{})
	t.Cleanup(s.Close)
	return &s
}

// Close closes the files without saving anything. Further calls do nothing.
func (s *Store) Close() {
	if s.Dir != nil {
		_, _, _ = s.Log.Close(), s.Checkpoint.Close(), s.Dir.Close()
		s.Dir = nil
	}
}

// Append appends one message and flushes it.
func (s *Store) Append(t testing.TB, target *commitlog.Target, m *message.Message) commitlog.Result {
	t.Helper()
	var b commitlog.Batch
	_, err := b.Add(target, m)
	Must(t, err)
	Must(t, s.Log.Append(&b))
	Must(t, s.Log.Flush(t.Context()))
	return b.Result(0)
}

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Bodies returns the bodies of some records and releases them.
func Bodies(t testing.TB, records *commitlog.Records) (bodies []string) {
	t.Helper()
	defer records.Release()
	records.Each(func(record []byte) bool {
		v, err := message.ViewOf(record)
		Must(t, err)
		bodies = append(bodies, string(v.Body()))
		return true
	})
	return bodies
}

type unlimited struct{}

func (unlimited) Admit(commitlog.Reserve) error              { return nil }
func (unlimited) NextSegment(commitlog.Reserve, int64) error { return nil }
func (unlimited) PrepareSegment() error                      { return nil }
func (unlimited) EnsureNext(commitlog.Reserve) error         { return nil }
func (unlimited) MayFill(bool) bool                          { return false }
func (unlimited) Usage() string                              { return "no limit" }
