package retention

import (
	"cmp"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	testfixture "github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/logtest"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A fixture is a Manager with its log and queues. It stands in for the checkpointer, without saving anything.
type fixture struct {
	*Manager
	t          *testing.T
	logSyncs   int
	checkpoint int64
}

func open(t *testing.T, o Options) *fixture {
	t.Helper()
	root := t.TempDir()
	disk, err := faultfs.New(root)
	logtest.Must(t, err)
	disk.SetFree(500e9)
	base := logtest.Open(t, disk, root, commitlog.Options{AsyncFlush: true})
	queues, _, err := consumequeue.Open(base.Dir, base.Log, base.State, base.LastRun, consumequeue.Options{Packed: true})
	logtest.Must(t, err)
	t.Cleanup(func() { _ = queues.Close() })
	f := &fixture{t: t}
	f.Manager = New(base.Dir, base.Log, queues, f, LoadClock(base.Dir), o)
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Sync && filepath.Base(filepath.Dir(op.Name)) == commitlog.DirName {
			f.logSyncs++
		}
		return nil
	})
	return f
}

func (f *fixture) Offset() int64 { return f.checkpoint }

func (f *fixture) CatchUp() error {
	err := errors.Join(f.log.Flush(f.t.Context()), f.queues.DispatchAll())
	f.checkpoint = f.queues.Dispatched()
	return err
}

// put appends a message of almost a quarter of a segment.
func (f *fixture) put(topic string, r commitlog.Reserve) error {
	var b commitlog.Batch
	b.SetReserve(r)
	_, err := b.Add(consumequeue.TargetOf(f.queues.Queue(topic, 0)), &message.Message{Body: make([]byte, logtest.SegmentBytes/4-200)})
	return errors.Join(err, f.log.Append(&b))
}

func (f *fixture) fill(topic string, segments int) {
	for range 4 * segments {
		logtest.Must(f.t, f.put(topic, commitlog.NoReserve))
	}
}

func TestCursorsAndHooksKeepSegmentsAtTheLimit(t *testing.T) {
	f := open(t, Options{Policy: Policy{MaxAge: time.Hour}, MaxBytes: 4 * logtest.SegmentBytes, KeepUnread: true})
	c := f.queues.Cursors().Get("reader", f.queues.Queue("T", 0), 0)
	f.fill("T", 4)
	if err := f.put("T", commitlog.NoReserve); !errors.Is(err, commitlog.ErrFull) || !strings.Contains(err.Error(), `cursor "reader"`) {
		t.Fatalf("append to a log full of unread messages: %v", err)
	}
	objection := errors.New("needed by the hook")
	f.AddHook(func(int64) error { return objection })
	c.Advance(16)
	logtest.Must(t, f.queues.Cursors().Save())
	if f.Pass(t.Context()); f.log.Base() != 0 || f.Err() == nil || !strings.Contains(f.Err().Error(), objection.Error()) {
		t.Fatalf("the log starts at %d, appends fail with %v", f.log.Base(), f.Err())
	}
	objection = nil
	f.Pass(t.Context())
	if f.fill("other", 8); f.Bytes() > f.o.MaxBytes {
		t.Errorf("%d bytes are used", f.Bytes())
	}
}

// Timer deliveries and retries use the reserve all the time. That must not cost a flush for each deleted segment.
func TestExpiredSegmentsShareOneFlush(t *testing.T) {
	testfixture.Bubble(t, func(t *testing.T) {
		f := open(t, Options{Policy: Policy{MaxAge: time.Hour}})
		f.fill("T", 10)
		logtest.Must(t, f.put("T", commitlog.NoReserve))
		logtest.Must(t, f.CatchUp())
		f.NoteEnd()
		time.Sleep(2 * time.Hour)
		var first int64
		f.AddHook(func(int64) error { // a delivery happens to run during each question
			err := f.put("delivered", commitlog.OneSegment)
			first = cmp.Or(first, f.log.End())
			return err
		})
		f.logSyncs = 0
		f.log.SetSpace(roomy{f.Manager})
		if f.Pass(t.Context()); f.Stats().Retired != 10 || f.logSyncs != 1 || f.log.Flushed() < first {
			t.Errorf("%d segments deleted with %d syncs; flushed to %d, the copy ends at %d", f.Stats().Retired, f.logSyncs, f.log.Flushed(), first)
		}
	})
}

// roomy lets a hook append while retention holds its lock.
type roomy struct{ *Manager }

func (roomy) NextSegment(commitlog.Reserve, int64) error { return nil }

// At the size limit, the hooks are asked half a segment early, so the periodic flush covers their copies.
func TestDeletionAtTheLimitNeedsNoFlushOfItsOwn(t *testing.T) {
	f := open(t, Options{Policy: Policy{MaxAge: time.Hour}, MaxBytes: 4 * logtest.SegmentBytes})
	f.AddHook(func(int64) error { return nil })
	for i := range 80 {
		logtest.Must(t, f.put("delivered", commitlog.OneSegment))
		flushed := f.log.Flushed()
		if logtest.Must(t, f.PrepareSegment()); f.log.Flushed() != flushed {
			t.Fatalf("the deletion after message %d flushed the log", i)
		}
		if i%4 == 1 {
			logtest.Must(t, f.CatchUp())
		}
	}
	if f.Stats().Retired < 15 {
		t.Errorf("only %d segments were deleted", f.Stats().Retired)
	}
}

// The periodic flush covers the copies also if several segments are deleted between two flushes.
func TestSmallSegmentsShareThePeriodicFlush(t *testing.T) {
	f := open(t, Options{Policy: Policy{MaxAge: time.Hour}, MaxBytes: 20 * logtest.SegmentBytes, AsyncFlush: true})
	copiesEnd := make(map[int64]int64) // when the hook first agreed, by offset
	f.AddHook(func(before int64) error {
		copiesEnd[before] = cmp.Or(copiesEnd[before], f.log.ReservedEnd())
		return nil
	})
	for i := range 240 {
		flushed := f.log.Flushed()
		logtest.Must(t, errors.Join(f.put("delivered", commitlog.OneSegment), f.queues.DispatchAll(), f.PrepareSegment()))
		if f.log.Flushed() != flushed || flushed < copiesEnd[f.log.Base()] {
			t.Fatalf("after message %d the log is flushed to %d, was %d, and must be to %d", i, f.log.Flushed(), flushed, copiesEnd[f.log.Base()])
		}
		if i%12 == 0 { // every third segment
			logtest.Must(t, f.CatchUp())
		}
	}
	if f.Stats().Retired < 38 || f.Bytes() < 19*logtest.SegmentBytes {
		t.Errorf("%d segments were deleted, and %d bytes are left", f.Stats().Retired, f.Bytes())
	}
}

func TestCopiesAfterAnObjectionAreFlushedBeforeTheDeletion(t *testing.T) {
	f := open(t, Options{Policy: Policy{MaxAge: time.Hour}})
	f.fill("T", 2)
	logtest.Must(t, f.CatchUp())
	var objection error
	f.AddHook(func(int64) error { return objection })
	logtest.Must(t, f.hooks.object(logtest.SegmentBytes))
	objection = errors.New("needed after all")
	if err := f.RetireOldest(); !errors.Is(err, commitlog.ErrFull) {
		t.Fatalf("deletion against an objection: %v", err)
	}
	objection = nil
	if logtest.Must(t, errors.Join(f.put("copy", commitlog.HalfLimit), f.RetireOldest())); f.log.Flushed() != f.log.End() {
		t.Error("the segment was deleted before the copy was flushed")
	}
}

// Hooks learn of their records from the queues, so their consent says nothing about records that are not dispatched yet.
func TestCopyOfARecordDispatchedAfterTheConsentIsFlushedBeforeTheDeletion(t *testing.T) {
	f := open(t, Options{Policy: Policy{MaxAge: time.Hour}})
	f.AddHook(func(int64) error { return nil })
	f.fill("timers", 2)
	logtest.Must(t, errors.Join(f.hooks.object(logtest.SegmentBytes), f.CatchUp()))
	if logtest.Must(t, errors.Join(f.put("delivered", commitlog.OneSegment), f.RetireOldest())); f.log.Flushed() != f.log.End() {
		t.Error("the segment was deleted before the copy was flushed")
	}
}
