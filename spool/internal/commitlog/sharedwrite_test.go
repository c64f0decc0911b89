package commitlog_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/logtest"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// An observedStore counts the writes and syncs of segment files, and can make them fail.
type observedStore struct {
	*store
	fs            *faultfs.FS
	writes, syncs atomic.Int64
	fault         func(faultfs.Op) *faultfs.Fault // may be nil; set it only while the log is idle
}

func openObserved(t *testing.T) *observedStore {
	root := t.TempDir()
	fsys, err := faultfs.New(root)
	must(t, err)
	s := &observedStore{store: open(t, fsys, root, commitlog.Options{}), fs: fsys}
	fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if filepath.Base(filepath.Dir(op.Name)) != commitlog.DirName {
			return nil
		}
		switch op.Kind {
		case faultfs.Write:
			s.writes.Add(1)
		case faultfs.Sync:
			s.syncs.Add(1)
		default:
		}
		if s.fault == nil {
			return nil
		}
		return s.fault(op)
	})
	return s
}

// afterPowerCut returns the bodies that recovery finds if the power fails now.
func (s *observedStore) afterPowerCut(t *testing.T, seed uint64) []string {
	root := t.TempDir()
	must(t, s.fs.Crash(rand.New(rand.NewPCG(seed, 1)), root))
	recovered := open(t, testfs.New(), root, commitlog.Options{})
	defer recovered.Close()
	return recovered.replayed
}

func batchWith(t *testing.T, target *commitlog.Target, bodies ...string) *commitlog.Batch {
	b := new(commitlog.Batch)
	for _, body := range bodies {
		_, err := b.Add(target, &message.Message{Body: []byte(body)})
		must(t, err)
	}
	return b
}

// appendTogether lets the batches queue up in order behind the append lock, each on its own goroutine,
// and returns their errors. With wait, each goroutine also waits for its commit.
func (s *store) appendTogether(t *testing.T, wait bool, batches ...*commitlog.Batch) []error {
	errs := make([]error, len(batches))
	var callers sync.WaitGroup
	s.Log.PauseAppends(func() {
		for i, b := range batches {
			callers.Go(func() {
				if errs[i] = s.Log.AppendPart(b, 0, b.Len()); errs[i] == nil && wait {
					errs[i] = s.Log.WaitCommitted(t.Context(), b.End())
				}
			})
			for s.Log.LastMember() != b {
				runtime.Gosched()
			}
		}
	})
	callers.Wait()
	return errs
}

func queueOffsets(batches ...*commitlog.Batch) (offsets []int64) {
	for _, b := range batches {
		for i := range b.Len() {
			offsets = append(offsets, b.Result(i).QueueOffset)
		}
	}
	return offsets
}

func TestConcurrentAppendsShareOneWriteAndOneFlush(t *testing.T) {
	s := openObserved(t)
	q, other := s.queue("T", 0), s.queue("T", 1)
	batches := []*commitlog.Batch{batchWith(t, q, "a", "b"), batchWith(t, other, "c"), batchWith(t, q, "d")}
	must(t, errors.Join(s.appendTogether(t, true, batches...)...))
	if writes, syncs := s.writes.Load(), s.syncs.Load(); writes != 1 || syncs != 1 {
		t.Errorf("%d writes and %d syncs, want one of each", writes, syncs)
	}
	if got := queueOffsets(batches...); !slices.Equal(got, []int64{0, 1, 0, 2}) || q.Tail().Next != 3 {
		t.Errorf("queue offsets %v, tail %+v", got, q.Tail())
	}
	var records commitlog.Records
	for i, b := range batches {
		if i > 0 && batches[i-1].End() != b.Result(0).PhysicalOffset {
			t.Errorf("batch %d starts at %d, the one before ends at %d", i, b.Result(0).PhysicalOffset, batches[i-1].End())
		}
		for j := range b.Len() {
			must(t, s.Log.Reader.ReadAt(b.Result(j).PhysicalOffset, &records))
		}
	}
	want := []string{"a", "b", "c", "d"}
	if got, kept := logtest.Bodies(t, &records), s.afterPowerCut(t, 1); !slices.Equal(got, want) || !slices.Equal(kept, want) {
		t.Errorf("read %q, and %q after a power cut; want %q", got, kept, want)
	}
}

func TestSharedWriteIsUnreadableUntilFlushed(t *testing.T) {
	s := openObserved(t)
	q := s.queue("T", 0)
	first, second := batchWith(t, q, "a"), batchWith(t, q, "b")
	must(t, errors.Join(s.appendTogether(t, false, first, second)...))
	var records commitlog.Records
	defer records.Release()
	if err := s.Log.Reader.ReadAt(second.Result(0).PhysicalOffset, &records); !errors.Is(err, commitlog.ErrNoRecord) || s.Log.Committed() != 0 {
		t.Errorf("read before the flush: %v; committed offset %d", err, s.Log.Committed())
	}
}

func TestFailedSharedWriteFailsExactlyItsBatches(t *testing.T) {
	for _, written := range []int{0, 50, 200, 4000} { // nothing, a torn record, whole records, all records
		s := openObserved(t)
		q, light := s.queue("T", 0), s.queue("%LMQ%a", 0)
		s.Append(t, q, &message.Message{Body: []byte("before")})
		s.writes.Store(0)
		s.fault = func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Write && s.writes.Load() == 1 {
				return &faultfs.Fault{Err: syscall.ENOSPC, Written: min(written, op.Len)}
			}
			return nil
		}
		failed := []*commitlog.Batch{batchWith(t, q, "x", "y"), batchWith(t, q, "z"), batchWith(t, q)}
		_, err := failed[2].AddLight(q, &message.Message{Properties: []byte("INNER_MULTI_DISPATCH\x01%LMQ%a\x02")}, []*commitlog.Target{light})
		must(t, err)
		for i, err := range s.appendTogether(t, true, failed...) {
			if b := failed[i]; !errors.Is(err, commitlog.ErrFull) || b.End() != 0 || !errors.Is(b.Result(b.Len()-1).Err, commitlog.ErrFull) {
				t.Errorf("%d bytes written: batch %d has error %v, end %d, result %+v", written, i, err, b.End(), b.Result(b.Len()-1))
			}
		}
		later := []*commitlog.Batch{batchWith(t, q, "after"), batchWith(t, light, "light")}
		must(t, errors.Join(s.appendTogether(t, true, later...)...))
		if got := queueOffsets(later...); !slices.Equal(got, []int64{1, 0}) {
			t.Errorf("%d bytes written: later messages got the offsets %v", written, got)
		}
		if got := s.afterPowerCut(t, 1); !slices.Equal(got, []string{"before", "after", "light"}) {
			t.Errorf("%d bytes written: recovered %q", written, got)
		}
	}
}

func TestFailedFlushFailsAllItsWaiters(t *testing.T) {
	s := openObserved(t)
	s.fault = func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Sync {
			return &faultfs.Fault{Err: syscall.EIO}
		}
		return nil
	}
	q := s.queue("T", 0)
	for i, err := range s.appendTogether(t, true, batchWith(t, q, "a"), batchWith(t, q, "b"), batchWith(t, q, "c")) {
		if !errors.Is(err, commitlog.ErrBroken) {
			t.Errorf("batch %d: %v", i, err)
		}
	}
	for i, err := range s.appendTogether(t, false, batchWith(t, q, "d"), batchWith(t, q, "e")) {
		if !errors.Is(err, commitlog.ErrBroken) {
			t.Errorf("batch %d after the failure: %v", i, err)
		}
	}
}

func TestMemberThatCannotRollFailsAlone(t *testing.T) {
	s := openObserved(t)
	s.fault = func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Create {
			return &faultfs.Fault{Err: syscall.ENOSPC}
		}
		return nil
	}
	q, large := s.queue("T", 0), strings.Repeat("x", logtest.SegmentBytes*2/5)
	batches := []*commitlog.Batch{batchWith(t, q, large), batchWith(t, q, large), batchWith(t, q, large, "behind it"), batchWith(t, q, "small")}
	errs := s.appendTogether(t, true, batches...)
	must(t, errors.Join(errs[0], errs[1], errs[3]))
	if errs[2] == nil || batches[2].Result(1).Err == nil || batches[3].Result(0).QueueOffset != 2 {
		t.Errorf("the third batch has %v and %+v, the fourth %+v", errs[2], batches[2].Result(1), batches[3].Result(0))
	}
	if got := s.afterPowerCut(t, 1); !slices.Equal(got, []string{large, large, "small"}) {
		t.Errorf("recovered %.10q", got)
	}
}

func TestPowerCutKeepsAPrefixOfASharedWrite(t *testing.T) {
	s := openObserved(t)
	q := s.queue("T", 0)
	var bodies []string
	for _, wait := range []bool{true, false} {
		var batches []*commitlog.Batch
		for range 6 {
			bodies = append(bodies, fmt.Sprint(len(bodies), strings.Repeat("x", 3000)))
			batches = append(batches, batchWith(t, q, bodies[len(bodies)-1]))
		}
		must(t, errors.Join(s.appendTogether(t, wait, batches...)...))
	}
	lengths := map[int]bool{}
	for seed := range uint64(30) {
		got := s.afterPowerCut(t, seed)
		if len(got) < 6 || !slices.Equal(got, bodies[:len(got)]) {
			t.Fatalf("seed %d: recovered %.4q", seed, got)
		}
		lengths[len(got)] = true
	}
	if len(lengths) < 3 {
		t.Errorf("no power cut tore the write: recovered %v messages", lengths)
	}
}

func TestFullGroupIsFollowedByAnother(t *testing.T) {
	s := open(t, testfs.New(), t.TempDir(), commitlog.Options{})
	q, body := s.queue("T", 0), strings.Repeat("x", 12<<10)
	var batches []*commitlog.Batch
	for range 30 {
		batches = append(batches, batchWith(t, q, body))
	}
	must(t, errors.Join(s.appendTogether(t, true, batches...)...))
	for want, got := range slices.Sorted(slices.Values(queueOffsets(batches...))) {
		if got != int64(want) {
			t.Fatalf("queue offsets %v", queueOffsets(batches...))
		}
	}
}

// TestManyAppendersGetConsecutiveOffsets crosses segments, and mixes in appends that join no group.
func TestManyAppendersGetConsecutiveOffsets(t *testing.T) {
	const appenders, each = 24, 8
	root := t.TempDir()
	s := open(t, testfs.New(), root, commitlog.Options{})
	q, stored := s.queue("T", 0), make([]string, appenders*each)
	var callers sync.WaitGroup
	for n := range appenders {
		callers.Go(func() {
			var b commitlog.Batch
			for i := range each {
				body := fmt.Sprint(n, "-", i, strings.Repeat("x", n*20))
				if b.Reset(); n%8 == 0 {
					b.SetReserve(commitlog.OneSegment)
				}
				_, err := b.Add(q, &message.Message{Body: []byte(body)})
				if err = errors.Join(err, s.Log.Append(&b), s.Log.WaitCommitted(t.Context(), b.End())); err != nil {
					t.Error(err)
					return
				}
				stored[b.Result(0).QueueOffset] = body
			}
		})
	}
	callers.Wait()
	s.Close()
	if got := open(t, testfs.New(), root, commitlog.Options{}).replayed; !slices.Equal(got, stored) {
		t.Errorf("recovered %.6q, want %.6q", got, stored)
	}
}
