package keyorder

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/topics"
	testfixture "github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

const topic, open = "t", math.MaxInt64

// A fixture is a table with one topic of four queues, forwarded to the upstream "core".
type fixture struct {
	*Table
	t *testing.T
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newFixture(t *testing.T) *fixture {
	dir := t.TempDir()
	sp, err := spool.Open(spool.Options{Dir: dir, SegmentBytes: 1 << 20, MaxMessageBytes: 1 << 10})
	must(t, err)
	t.Cleanup(func() { _ = sp.Close() })
	table, err := topics.Open(segment.OS(), filepath.Join(dir, "topics.json"), topics.Options{})
	must(t, err)
	f := &fixture{t: t, Table: &Table{o: Options{
		FS: segment.OS(), Path: filepath.Join(dir, "keys.json"), Spool: sp, Topics: table, DefaultQueues: 4, Logger: slog.New(slog.DiscardHandler),
		ByOrigin: func(string) bool { return true },
	}}}
	f.reopen()
	_, err = table.Ensure(topics.ReadWrite(topic, 4))
	must(t, err)
	return f
}

// reopen is a restart after a crash: the table has no shutdown step.
func (f *fixture) reopen() {
	table, err := Open(f.o)
	must(f.t, err)
	f.Table = table
}

func (f *fixture) setQueues(n int) {
	config := topics.ReadWrite(topic, n)
	must(f.t, f.Update([]protocol.TopicConfig{config}, func() error { return f.o.Topics.Update(config) }))
}

func (f *fixture) cursor(upstream string, id int32) *spool.Cursor {
	c, err := f.o.Spool.Cursor(upstream, f.o.Spool.Queue(topic, id), 0)
	must(f.t, err)
	return c
}

func (f *fixture) store(ids ...int32) {
	var batch spool.Batch
	for _, id := range ids {
		_, err := batch.Add(f.cursor("core", id).Queue(), &message.Message{Topic: topic, QueueID: id, Body: []byte("x")})
		must(f.t, err)
	}
	must(f.t, f.o.Spool.Append(&batch))
}

func (f *fixture) assign(prefix string, n int) []int32 {
	keys, ids := make([][]byte, n), make([]int32, n)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "%s%d", prefix, i)
	}
	f.Assign(topic, keys, ids)
	return ids
}

func (f *fixture) wantBarriers(upstream string, want ...int64) {
	f.t.Helper()
	got := make([]int64, len(want))
	for id := range got {
		got[id] = f.Barrier(upstream, f.o.Spool.Queue(topic, int32(id)))
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("barriers for %s are %v, want %v", upstream, got, want)
	}
}

func distinct(ids []int32) int { return len(slices.Compact(slices.Sorted(slices.Values(ids)))) }

func TestUsedKeysStayAndNewKeysUseAllQueues(t *testing.T) {
	f := newFixture(t)
	before := f.assign("old", 24)
	f.reopen()
	f.setQueues(16)
	if n := distinct(f.assign("new", 200)); n != 16 {
		t.Errorf("new keys use %d queues", n)
	}
	f.reopen()
	if after := f.assign("old", 24); !slices.Equal(after, before) {
		t.Errorf("keys moved from %v to %v", before, after)
	}
	keys, ids := [][]byte{[]byte("old1")}, make([]int32, 1)
	if n := testing.AllocsPerRun(10, func() { f.Assign(topic, keys, ids) }); n != 0 {
		t.Errorf("%v allocations for a known key", n)
	}
}

func TestOnlyKeysOfRemovedQueuesMove(t *testing.T) {
	f := newFixture(t)
	before := f.assign("k", 24)
	f.store(3)
	f.setQueues(3)
	f.store(2) // by a send that still had the old count
	for i, id := range f.assign("k", 24) {
		if id >= 3 || before[i] < 3 && id != before[i] {
			t.Errorf("key %d moved from queue %d to %d", i, before[i], id)
		}
	}
	f.cursor("core", 3).Advance(1)
	f.wantBarriers("core", 0, 0, 1, 1)
}

func TestKeysOfAStoreWithoutTheFileStay(t *testing.T) {
	f := newFixture(t)
	f.store(0)
	_, err := f.o.Topics.Ensure(topics.ReadWrite("chosen", 2))
	must(t, err)
	files, _ := filepath.Glob(f.o.Path + "*")
	for _, name := range files {
		must(t, os.Remove(name))
	}
	f.reopen()
	f.setQueues(16)
	f.reopen()
	if highest := slices.Max(f.assign("k", 200)); highest != 3 {
		t.Errorf("keys reach queue %d", highest)
	}
	if !f.Fixed("chosen") {
		t.Error("a count other than the default is not kept")
	}
}

func TestManyTopicsCostOneWriteEach(t *testing.T) {
	testfixture.Slow(t)
	f := newFixture(t)
	for i := range maxExactTopics + 1 {
		other, err := f.o.Topics.Ensure(topics.ReadWrite(fmt.Sprint("other", i), 4))
		must(t, err)
		f.Assign(other.Name, [][]byte{{1}}, []int32{0})
	}
	f.assign("first", 1)
	saved := f.rows.View()
	if f.assign("k", 100); f.rows.View() != saved {
		t.Error("further keys were saved")
	}
}

func TestBarrierHoldsNewMessagesUntilEachUpstreamHasTheOldOnes(t *testing.T) {
	f := newFixture(t)
	f.store(0, 0, 2)
	f.cursor("other", 0)
	f.setQueues(5)
	f.store(0, 4)
	f.reopen()
	f.wantBarriers("core", 2, 0, 1, 0, 0)
	f.cursor("core", 0).Advance(2)
	f.wantBarriers("core", 2, 0, 1, 0, 0)
	f.cursor("core", 2).Advance(1)
	must(t, f.Prune())
	f.wantBarriers("core", open, open, open, open, open)
	f.wantBarriers("other", 2, 0, 1, 0, 0)
	f.cursor("other", 0).Advance(2)
	must(t, f.Prune())
	if left := f.rows.View().Get(topic).Barriers; len(left) != 0 {
		t.Errorf("barriers %v remain", left)
	}
}

func TestBarrierDoesNotWaitForMessagesThatAPowerCutTook(t *testing.T) {
	f := newFixture(t)
	f.store(0)
	must(t, f.change(func(_ string, r *row) bool { r.Barriers = []barrier{{5, 3}}; return true }, topic))
	f.cursor("core", 0).Advance(1)
	f.wantBarriers("core", open, open, open)
}

func TestClientThatLearnsOfTheChangeLaterGetsItsOwnBarrier(t *testing.T) {
	testfixture.Bubble(t, func(t *testing.T) {
		f := newFixture(t)
		f.setQueues(8)
		f.wantBarriers("core", open, open)
		time.Sleep(30 * time.Second)
		for range 2 * maxBarriers {
			f.store(1)
			must(t, f.Announce(topic))
		}
		f.wantBarriers("core", 0, 1)
		f.cursor("core", 1).Advance(maxBarriers - 1)
		f.wantBarriers("core", 0, 2*maxBarriers)
		f.cursor("core", 1).Advance(2 * maxBarriers)
		time.Sleep(routeLag)
		f.store(1)
		must(t, f.Announce(topic))
		f.wantBarriers("core", open, open)
	})
}

func TestOperatorsCountLastsUntilTheTopicIsDeleted(t *testing.T) {
	f := newFixture(t)
	f.setQueues(2)
	f.reopen()
	if grown, err := f.Grow(topic, 16); grown || err != nil {
		t.Errorf("grown: %v, %v", grown, err)
	}
	must(t, f.Forget(topic))
	if f.reopen(); f.Fixed(topic) {
		t.Error("the state outlives the topic")
	}
}
