package spool

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
)

// putKeyed appends messages [from, to) of topic keyed: message i has the unique
// key "U<i>" and the keys "k<i%7> all".
func putKeyed(t testing.TB, s *Spool, from, to int) {
	t.Helper()
	q := s.Queue("keyed", 0)
	var b Batch
	for i := from; i < to; i++ {
		b.Reset()
		m := msg(fmt.Sprint(i))
		m.Properties = message.AppendProperty(nil, message.PropertyUniqueKey, fmt.Sprintf("U%d", i))
		m.Properties = message.AppendProperty(m.Properties, message.PropertyKeys, fmt.Sprintf("k%d all", i%7))
		if _, err := b.Add(q, m); err != nil {
			t.Fatal(err)
		}
		if err := s.Append(&b); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.WaitDurable(context.Background(), b.End()); err != nil {
		t.Fatal(err)
	}
}

// found returns the bodies that a key leads to.
func found(t testing.TB, s *Spool, key string, kind KeyKind) (bodies []string) {
	t.Helper()
	var r Records
	defer r.Release()
	if _, err := s.Find(context.Background(), KeyQuery{Topic: "keyed", Key: key, Kind: kind, Max: 1 << 20}, &r); err != nil {
		t.Fatal(err)
	}
	r.Each(func(rec []byte) bool {
		v, err := message.ViewOf(rec)
		if err != nil {
			t.Error(err)
		}
		bodies = append(bodies, string(v.Body()))
		return true
	})
	return bodies
}

// wantKeys demands messages [from, to), and nothing else.
func wantKeys(t testing.TB, s *Spool, from, to int) {
	t.Helper()
	if err := s.awaitAllIndexed(); err != nil {
		t.Fatal(err)
	}
	for i := range to {
		want := 1
		if i < from {
			want = 0
		}
		if got := found(t, s, fmt.Sprintf("U%d", i), UniqueKey); len(got) != want || want == 1 && got[0] != fmt.Sprint(i) {
			t.Fatalf("unique key of %d leads to %v", i, got)
		}
	}
	if got := found(t, s, "all", AnyKey); len(got) != to-from || got[0] != fmt.Sprint(from) {
		t.Errorf("key of all leads to %d messages from %s on, want %d from %d on", len(got), got[0], to-from, from)
	}
}

// awaitAllIndexed waits for an index that is made anew, however far behind it is.
func (s *Spool) awaitAllIndexed() error {
	return errors.Join(s.queues.DispatchAll(), indexAll(s))
}

// An index is there after every kind of stop, and made anew when it is lost in
// part or whole.
func TestIndexSurvivesSample(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) { indexSurvives(t, 50) })
}

func indexSurvives(t *testing.T, messagesPerCase int) {
	o := testOptions(t, t.TempDir())
	n := 0
	indexFiles := func() []string { return globSorted(t, o.Dir, "keyindex", "*") }
	for _, tt := range []struct {
		name   string
		kill   bool
		damage func()
	}{
		{name: "clean stop", damage: func() {}},
		{name: "crash", kill: true, damage: func() {}},
		{name: "all files missing", damage: func() { os.RemoveAll(filepath.Join(o.Dir, "keyindex")) }},
		{name: "first file missing", damage: func() { os.Remove(indexFiles()[0]) }},
		{name: "last file missing", damage: func() { f := indexFiles(); os.Remove(f[len(f)-1]) }},
		{name: "file too short", damage: func() { os.Truncate(indexFiles()[1], 100) }},
		{name: "header torn", damage: func() { overwrite(t, indexFiles()[0], 0, make([]byte, 40)[:38]) }},
		{name: "empty file after a crash", kill: true, damage: func() {
			os.WriteFile(filepath.Join(o.Dir, "keyindex", "99990101000000000"), make([]byte, o.Index.Size()), 0o644)
		}},
		{name: "checkpoint missing", kill: true, damage: func() { os.Remove(filepath.Join(o.Dir, "checkpoint")) }},
		{name: "other geometry", damage: func() { o.Index = index.Geometry{Slots: 33, Entries: 90} }},
	} {
		s := mustOpen(t, o)
		putKeyed(t, s, n, n+messagesPerCase)
		n += messagesPerCase
		runOnce(t, s)
		shutDown(t, s, !tt.kill)
		tt.damage()
		s = mustOpen(t, o)
		stop := start(t, s)
		t.Log(tt.name)
		wantKeys(t, s, 0, n)
		stop()
	}
}

// What retention deletes is not found any more, and its index files go.
func TestIndexFollowsRetention(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testIndexFollowsRetention)
}

func testIndexFollowsRetention(t *testing.T) {
	o := testOptions(t, t.TempDir())
	o.MaxBytes = 4 * o.SegmentBytes
	s := mustOpen(t, o)
	defer start(t, s)()
	for i := 0; i < 2000; i += 100 {
		putKeyed(t, s, i, i+100)
		synctest.Wait()
	}
	q := s.Queue("keyed", 0)
	if err := s.awaitAllIndexed(); err != nil {
		t.Fatal(err)
	}
	if err := s.retention.EnsureNext(commitlog.NoReserve); err != nil { // from here on nothing more has to go
		t.Fatal(err)
	}
	synctest.Wait()
	min := int(q.Min())
	if min == 0 {
		t.Fatal("nothing was deleted")
	}
	wantKeys(t, s, min, 2000)
	time.Sleep(time.Minute) // an idle index deletes its old files
	if entries := s.Stats().IndexEntries; entries > int64(4*(2000-min)) {
		t.Errorf("%d entries for %d messages", entries, 2000-min)
	}
}
