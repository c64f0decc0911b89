package edge

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/forward"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// plainState is edge.json without streaming, as the first release reads and writes it.
type plainState struct {
	ID    string          `json:"id"`
	Epoch string          `json:"epoch"`
	Rows  map[string]*row `json:"rows"`
}

// fillDistinct gives every field of v a different value that is not zero.
func fillDistinct(v reflect.Value, next *int64) {
	*next++
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			fillDistinct(v.Field(i), next)
		}
	case reflect.String:
		v.SetString(fmt.Sprintf("<\"\n%d", *next))
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.SetInt(*next)
	}
}

func TestStateKeepsEveryFieldInTheReleasedFormat(t *testing.T) {
	var renamed forward.Note
	fillDistinct(reflect.ValueOf(&renamed).Elem(), new(int64))
	same, failover := renamed, renamed
	same.Target.Topic, failover.Source.For = same.Source.Topic, "other"
	want := plainState{ID: "e", Epoch: "1", Rows: map[string]*row{}}
	for _, r := range []*row{
		{Upstream: "a", Note: &renamed}, {Upstream: "a", Note: &failover}, {Upstream: "b", Note: &same},
		{Upstream: "a", Ranges: []forward.Range{{Source: forward.Source(orders), To: 2}}},
	} {
		want.Rows[r.key()] = r
	}
	text, err := protocol.Marshal(&want)
	must(t, err)
	var s state
	var streamed bytes.Buffer
	var got plainState
	must(t, protocol.Unmarshal(text, &s))
	must(t, s.StreamJSON(&streamed))
	must(t, protocol.Unmarshal(streamed.Bytes(), &got))
	if !reflect.DeepEqual(got, want) || bytes.ContainsRune(streamed.Bytes(), '\n') {
		t.Errorf("got %s, want %s", &streamed, text)
	}
}

func FuzzTableJSON(f *testing.F) {
	f.Add(`{"a/t/1/0":{"upstream":"a","note":{"source":{"topic":"t","queue":1},"sent":5}},"a":{"upstream":"a"},"b":null}`)
	f.Fuzz(func(t *testing.T, text string) {
		var s, again state
		if s.Rows.UnmarshalJSON([]byte(text)) != nil {
			return
		}
		var first, second bytes.Buffer
		must(t, s.StreamJSON(&first))
		must(t, json.Unmarshal(first.Bytes(), &again))
		must(t, again.StreamJSON(&second))
		if first.String() != second.String() {
			t.Errorf("%s became %s", &first, &second)
		}
	})
}

func openStore(t *testing.T, fsys segment.FS, dir string) *store {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	file := statefile.New(fsys, dir+"/edge.json", log, func(*state) error { return nil })
	loaded, lost, err := file.LoadOrSetAside(time.Now())
	if err != nil || lost {
		t.Fatalf("lost: %v, %v", lost, err)
	}
	return newStore(file, cmp.Or(loaded, &state{ID: "e"}), log)
}

// setSent returns a change that sets Sent in the notes of the topics from first on.
func setSent(first, topics int, sent int64) func(*table) {
	return func(t *table) {
		for i := range topics {
			t.setNote("a", forward.Note{Source: forward.Source{Topic: fmt.Sprintf("t%05d", first+i)}, Sent: sent})
		}
	}
}

func TestConcurrentNotesShareAFlush(t *testing.T) {
	const callers = 50
	disk, dir := newDisk(t)
	s := openStore(t, disk, dir)
	s.keep(setSent(0, 2000, 1)) // large enough for a journal
	s.keep(setSent(0, 1, 2))
	var syncs, queued atomic.Int32
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Sync {
			for syncs.Add(1); queued.Load() < callers; {
				runtime.Gosched()
			}
		}
		return nil
	})
	var group sync.WaitGroup
	for i := range callers {
		group.Go(func() { s.keep(func(t *table) { setSent(i, 1, 3)(t); queued.Add(1) }) })
	}
	group.Wait()
	if n := syncs.Load(); n < 1 || n > 2 {
		t.Errorf("%d syncs", n)
	}
	notes, _ := openStore(t, disk, dir).load("a")
	if slices.ContainsFunc(notes[:callers], func(n forward.Note) bool { return n.Sent != 3 }) {
		t.Errorf("saved %v", notes[:callers])
	}
}

func TestNoteOfAFailedSaveIsInTheNextOne(t *testing.T) {
	disk, dir := newDisk(t)
	s := openStore(t, disk, dir)
	s.keep(setSent(0, 2000, 1))
	s.keep(setSent(0, 1, 1))
	disk.SetHook(func(faultfs.Op) *faultfs.Fault { return &faultfs.Fault{Err: syscall.ENOSPC} })
	s.keep(setSent(0, 1, 2))
	disk.SetHook(nil)
	s.keep(setSent(1, 1, 3))
	if notes, _ := openStore(t, disk, dir).load("a"); notes[0].Sent != 2 || notes[1].Sent != 3 {
		t.Errorf("saved %v", notes[:2])
	}
}

func newDisk(t *testing.T) (*faultfs.FS, string) {
	t.Helper()
	dir := t.TempDir()
	disk, err := faultfs.New(dir)
	must(t, err)
	return disk, dir
}

func TestPowerCutLeavesTheNotesBeforeOrAfterASave(t *testing.T) {
	const topics = 1400 // enough for a journal, and for a rewrite
	disk, dir := newDisk(t)
	s, rng := openStore(t, disk, dir), rand.New(rand.NewPCG(1, 2))
	s.keep(setSent(0, topics, 1))
	s.keep(setSent(0, 1, 1))
	afterPowerCut := func() []forward.Note {
		to := t.TempDir() + "/cut"
		must(t, disk.Crash(rng, to))
		notes, _ := openStore(t, segment.OS(), to).load("a")
		return notes
	}
	for step, save := range []func(){
		func() { s.keep(setSent(0, 3, 2)) },
		func() { s.keep(setSent(0, topics, 1)) }, // the same text as before the journal's line
		func() { s.keep(setSent(0, topics, 3)) },
		func() { s.settle(func(_ string, n forward.Note) forward.Note { n.Acked = 1; return n }) },
	} {
		before, _ := s.load("a")
		var seen [][]forward.Note
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind != faultfs.Write {
				seen = append(seen, afterPowerCut())
			}
			return nil
		})
		save()
		disk.SetHook(nil)
		after, _ := s.load("a")
		for i, notes := range seen {
			if !slices.Equal(notes, before) && !slices.Equal(notes, after) {
				t.Errorf("step %d, cut %d: neither the old nor the new notes", step, i)
			}
		}
		if !slices.Equal(afterPowerCut(), after) {
			t.Errorf("step %d is not durable", step)
		}
	}
}
