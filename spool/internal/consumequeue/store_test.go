package consumequeue

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/logtest"
	"github.com/sluicemq/sluice/spool/internal/testfs"
)

var must = logtest.Must

// A fixture is a Store on a log without retention.
type fixture struct {
	*Store
	t    *testing.T
	base *logtest.Store
	root string
}

func eachLayout(t *testing.T, test func(t *testing.T, f *fixture)) {
	for _, packed := range []bool{false, true} {
		t.Run(fmt.Sprint("packed=", packed), func(t *testing.T) { test(t, open(t, t.TempDir(), packed)) })
	}
}

func open(t *testing.T, root string, packed bool) *fixture {
	t.Helper()
	base := logtest.Open(t, testfs.New(), root, commitlog.Options{})
	s, _, err := Open(base.Dir, base.Log, base.State, base.LastRun, Options{Packed: packed, FileEntries: 8, MaxOpenFiles: 4})
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return &fixture{s, t, base, root}
}

// crash closes everything without saving it, and opens the store again.
func (f *fixture) crash() *fixture {
	must(f.t, f.Close())
	f.base.Close()
	return open(f.t, f.root, f.o.Packed)
}

func (f *fixture) checkpoint() {
	file := f.base.Checkpoint
	must(f.t, f.Checkpoint(file.NextSequence(), func(slot checkpoint.Slot, _ int64) error {
		return file.Save(slot, f.log.Flushed(), checkpoint.IndexState{})
	}))
}

// put appends and dispatches messages of about 1 KiB whose bodies start with the given texts.
func (f *fixture) put(q *Queue, texts ...string) {
	for _, text := range texts {
		f.base.Append(f.t, TargetOf(q), &message.Message{Body: fmt.Appendf(nil, "%-900s", text)})
	}
	must(f.t, f.DispatchAll())
}

// texts reads a whole queue and joins its messages.
func (f *fixture) texts(q *Queue) string {
	var records commitlog.Records
	must(f.t, f.Read(q, q.Min(), Limit{Messages: 1000}, nil, &records).Err)
	return strings.ReplaceAll(strings.Join(logtest.Bodies(f.t, &records), ""), " ", "")
}

var letters = strings.Split("abcdefghijklmnopqrstuvwxyz", "")

func TestRecoveryDispatchesWhatTheCheckpointLacks(t *testing.T) {
	eachLayout(t, func(t *testing.T, f *fixture) {
		f.put(f.Queue("A", 0), letters[:10]...)
		f.checkpoint()
		f.put(f.Queue("A", 0), letters[10:]...)
		f.put(f.Queue("B", 7), "1", "2")
		f = f.crash()
		f.put(f.Queue("B", 7), "3")
		if a, b := f.texts(f.Queue("A", 0)), f.texts(f.Queue("B", 7)); a != strings.Join(letters, "") || b != "123" {
			t.Errorf("read %q and %q", a, b)
		}
	})
}

func TestQueuesAndCursorsFollowDeletedSegments(t *testing.T) {
	eachLayout(t, func(t *testing.T, f *fixture) {
		q := f.Queue("A", 0)
		c := f.Cursors().Get("reader", q, 2)
		f.put(q, letters...)
		f.checkpoint()
		must(t, errors.Join(f.log.Segments().RetireFirst(), f.UpdateMins(nil)))
		first := q.Min()
		if first == 0 || f.texts(q) != strings.Join(letters[first:], "") || c.Offset() != first || f.Stats().LostByCursors != first-2 {
			t.Errorf("the queue starts at %d with %q; the cursor is at %d and lost %d", first, f.texts(q), c.Offset(), f.Stats().LostByCursors)
		}
		if q = f.crash().Queue("A", 0); q.Min() != first || q.DispatchedMax() != 26 {
			t.Errorf("after a crash the queue is [%d, %d), want [%d, 26)", q.Min(), q.DispatchedMax(), first)
		}
	})
}

func TestReadBeforeTheMinimumFollowsIsNoDamage(t *testing.T) {
	eachLayout(t, func(t *testing.T, f *fixture) {
		q := f.Queue("A", 0)
		f.put(q, letters...)
		f.checkpoint()
		must(t, f.log.Segments().RetireFirst())
		if got := f.texts(q); strings.HasPrefix(got, "a") || len(f.dir.Losses()) > 0 {
			t.Errorf("read %q, with the losses %v", got, f.dir.Losses())
		}
	})
}

// The repair of a damaged entry finds the topic's current message, not the deleted one with the same offset.
func TestEntryIsRepairedAfterADeletion(t *testing.T) {
	eachLayout(t, func(t *testing.T, f *fixture) {
		q := f.Queue("A", 0)
		for _, text := range []string{"old", "new"} {
			_, err := f.DeleteTopic("A", func() bool { return false })
			must(t, err)
			f.put(q, text, text, text)
		}
		must(t, f.files().write(q, 0, AppendEntry(nil, Entry{LogOffset: 3, Size: 100})))
		if got := f.texts(q); got != "newnewnew" || f.Stats().Repaired != 1 {
			t.Errorf("read %q after %d repairs", got, f.Stats().Repaired)
		}
	})
}

// Dispatch continues with a queue whose very first record was damaged.
func TestQueueStartsAfterItsDamagedFirstRecord(t *testing.T) {
	eachLayout(t, func(t *testing.T, f *fixture) {
		q := f.Queue("A", 0)
		f.base.Append(t, TargetOf(q), &message.Message{Body: []byte("a")})
		_, err := f.log.Segments().Last().WriteAt([]byte("damage"), 0)
		must(t, err)
		f.log.ForgetSummaries()
		if f.put(q, "b", "c"); f.texts(q) != "bc" || q.Min() != 1 || len(f.dir.Losses()) != 1 {
			t.Errorf("read %q from offset %d; losses %v", f.texts(q), q.Min(), f.dir.Losses())
		}
	})
}

func FuzzEntry(f *testing.F) {
	f.Add(AppendEntry(nil, gapEntry(7)))
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) >= EntrySize && !bytes.Equal(AppendEntry(nil, DecodeEntry(data)), data[:EntrySize]) {
			t.Errorf("%x decodes to %+v", data, DecodeEntry(data))
		}
	})
}
