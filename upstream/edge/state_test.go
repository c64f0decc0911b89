package edge

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// plainState is edge.json without streaming, as the first release reads and writes it.
type plainState struct {
	ID    string          `json:"id"`
	Epoch string          `json:"epoch"`
	Rows  map[string]*row `json:"rows"`
}

type row struct {
	Upstream string          `json:"upstream"`
	Note     *forward.Note   `json:"note,omitempty"`
	Ranges   []forward.Range `json:"ranges,omitempty"`
}

func plainFile(dir string) *statefile.File[plainState] {
	return statefile.New(segment.OS(), dir+"/edge.json", slog.New(slog.DiscardHandler), func(*plainState) error { return nil })
}

// savedNotes returns the notes in edge.json and its journal, by key.
func savedNotes(t *testing.T, dir string) map[string]forward.Note {
	t.Helper()
	file := plainFile(dir)
	s, err := file.Load()
	if err != nil || file.Lost() {
		t.Fatalf("lost: %v, %v", file.Lost(), err)
	}
	notes := map[string]forward.Note{}
	for key, r := range s.Rows {
		if r.Note != nil {
			notes[key] = *r.Note
		}
	}
	return notes
}

// openEdge returns an edge whose disk holds nothing but its own files.
func openEdge(t *testing.T, dir string) (*Edge, *faultfs.FS) {
	t.Helper()
	sp, err := spool.Open(spool.Options{Dir: t.TempDir(), SegmentBytes: 256 << 10})
	must(t, err)
	running(t, sp.Run)
	disk, err := faultfs.New(dir)
	must(t, err)
	e, err := Open(Options{Dir: dir, FS: disk, Spool: sp})
	must(t, err)
	return e, disk
}

func ledgerOf(e *Edge, name string) *forward.Ledger { return (*forward.Ledger)(e.Ledger(name)) }

// keep saves notes of the upstream "a" at once.
func keep(e *Edge, notes ...forward.Note) {
	var from forwardtest.NoteStore
	from.KeepNotes(notes)
	ledgerOf(e, "a").Inherit(from.Open("e"), func(forward.Source) bool { return true })
}

// sourceOf returns a source whose Sent the empty spool does not bound.
func sourceOf(topic int) forward.Source {
	return forward.Source{Topic: fmt.Sprint("t", topic), Track: 2}
}

func keyOf(topic int) string { return "a/" + sourceOf(topic).Key() }

// keepSent saves Sent in the notes of the topics from first on.
func keepSent(e *Edge, first, topics int, sent int64) {
	notes := make([]forward.Note, topics)
	for i := range notes {
		notes[i] = forward.Note{Source: sourceOf(first + i), Sent: sent}
	}
	keep(e, notes...)
}

func setPosition(e *Edge, topic int, position string) {
	ledgerOf(e, "a").WithState(sourceOf(topic), func(s *forward.State) { s.Offsets = position })
}

// manyTopics are enough for a journal from the start on, and for a rewrite.
const manyTopics = 2000

// journaledEdge returns an edge whose next small change goes to the journal.
func journaledEdge(t *testing.T) (*Edge, *faultfs.FS) {
	e, disk := openEdge(t, t.TempDir())
	keepSent(e, 0, manyTopics, 1)
	keepSent(e, 0, 1, 1)
	if e.file.TakesWhole() {
		t.Fatal("the file is too small for a journal")
	}
	return e, disk
}

// fillDistinct gives every field of v a different value that is not zero.
func fillDistinct(v reflect.Value, next *int64) {
	*next++
	switch v.Kind() {
	case reflect.Struct:
		for _, field := range v.Fields() {
			fillDistinct(field, next)
		}
	case reflect.String:
		v.SetString(fmt.Sprintf("<\"\n%d", *next))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(*next))
	default:
		v.SetInt(*next)
	}
}

func fullNote() (n forward.Note) {
	fillDistinct(reflect.ValueOf(&n).Elem(), new(int64))
	return n
}

func TestEveryFieldOfANoteSurvivesPackingAndReopening(t *testing.T) {
	fixture.Slow(t)
	want := fullNote()
	e, _ := journaledEdge(t)
	keep(e, want)
	// keep hands the note over, which resolves a short end.
	ledgerOf(e, "a").WithState(want.Source, func(s *forward.State) { s.ShortEnd = want.ShortEnd })
	ledgerOf(e, "a").SavePositions()
	for _, after := range []string{"packing", "a crash", "a stop"} {
		runtime.GC()
		if got, _ := ledgerOf(e, "a").Note(want.Source); got != want {
			t.Errorf("after %s: got %+v, want %+v", after, got, want)
		}
		if after == "a crash" {
			e.Close()
		}
		e, _ = openEdge(t, e.o.Dir)
	}
}

func TestStateKeepsEveryFieldInTheReleasedFormat(t *testing.T) {
	renamed, dir := fullNote(), t.TempDir()
	same, failover := renamed, renamed
	same.Target.Topic, failover.Source.For = same.Source.Topic, "other"
	want := &plainState{ID: "e", Epoch: "1", Rows: map[string]*row{
		"a/" + renamed.Source.Key():  {Upstream: "a", Note: &renamed},
		"a/" + failover.Source.Key(): {Upstream: "a", Note: &failover},
		"b/" + same.Source.Key():     {Upstream: "b", Note: &same},
		"a":                          {Upstream: "a", Ranges: []forward.Range{{Source: forward.Source(orders), To: 2}}},
	}}
	must(t, plainFile(dir).Rewrite(want))
	e, _ := openEdge(t, dir)
	ledgerOf(e, "a").State(sourceOf(0), 0) // never sent; and b is not configured
	e.Close()
	got, err := plainFile(dir).Load()
	must(t, err)
	var streamed bytes.Buffer
	must(t, e.whole().StreamJSON(&streamed))
	if !reflect.DeepEqual(got, want) || bytes.ContainsRune(streamed.Bytes(), '\n') {
		t.Errorf("got %s", &streamed)
	}
}

func TestJournalInTheReleasedFormatReplacesRows(t *testing.T) {
	fixture.Slow(t)
	e, _ := journaledEdge(t)
	file := plainFile(e.o.Dir)
	whole, err := file.Load()
	must(t, err)
	for _, sent := range []int64{7, 5} {
		rows := map[string]*row{keyOf(3): {Upstream: "a", Note: &forward.Note{Source: sourceOf(3), Sent: sent}}}
		must(t, file.Save(&plainState{ID: whole.ID, Epoch: whole.Epoch, Rows: rows}, func() *plainState { return nil }))
	}
	e, _ = openEdge(t, e.o.Dir)
	notes := ledgerOf(e, "a").Notes()
	if n, _ := ledgerOf(e, "a").Note(sourceOf(3)); n.Sent != 5 || len(notes) != manyTopics {
		t.Errorf("got %+v among %d notes", n, len(notes))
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

func TestConcurrentNotesShareAFlush(t *testing.T) {
	fixture.Slow(t)
	const callers = 50
	e, disk := journaledEdge(t)
	var syncs atomic.Int32
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind != faultfs.Sync {
			return nil
		}
		syncs.Add(1)
		for i := range callers {
			for n := (forward.Note{}); n.Sent != 3; n, _ = ledgerOf(e, "a").Note(sourceOf(i)) {
				runtime.Gosched()
			}
		}
		return nil
	})
	var group sync.WaitGroup
	for i := range callers {
		group.Go(func() { keepSent(e, i, 1, 3) })
	}
	group.Wait()
	if n := syncs.Load(); n < 1 || n > 2 {
		t.Errorf("%d syncs", n)
	}
	notes := savedNotes(t, e.o.Dir)
	for i := range callers {
		if n := notes[keyOf(i)]; n.Sent != 3 {
			t.Errorf("saved %+v", n)
		}
	}
}

func TestNoteOfAFailedSaveIsInTheNextOne(t *testing.T) {
	fixture.Slow(t)
	e, disk := journaledEdge(t)
	for topic, next := range []func(){func() { keepSent(e, 9, 1, 3) }, e.table.SavePositions, e.Close} {
		disk.SetHook(func(faultfs.Op) *faultfs.Fault { return &faultfs.Fault{Err: syscall.ENOSPC} })
		keepSent(e, topic, 1, 2)
		setPosition(e, topic, "position")
		e.table.SavePositions()
		disk.SetHook(nil)
		next()
		if notes := savedNotes(t, e.o.Dir); notes[keyOf(topic)].Sent != 2 || notes[keyOf(topic)].Offsets == "" || notes[keyOf(9)].Sent != 3 {
			t.Errorf("saved %+v and %+v", notes[keyOf(topic)], notes[keyOf(9)])
		}
	}
}

// The file is encoded several times during a save, and each time must give the same text.
func TestNoteStagedDuringARewriteIsInTheNextSave(t *testing.T) {
	fixture.Slow(t)
	e, disk := journaledEdge(t)
	position := ""
	disk.SetHook(func(faultfs.Op) *faultfs.Fault {
		position += "x"
		setPosition(e, 0, position)
		return nil
	})
	keepSent(e, 0, manyTopics, 2)
	disk.SetHook(nil)
	e.table.SavePositions()
	if notes := savedNotes(t, e.o.Dir); notes[keyOf(0)].Offsets != position || notes[keyOf(1)].Sent != 2 {
		t.Errorf("saved %+v and %+v", notes[keyOf(0)], notes[keyOf(1)])
	}
}

func TestPowerCutLeavesTheNotesBeforeOrAfterASave(t *testing.T) {
	fixture.Slow(t)
	e, disk := journaledEdge(t)
	rng := rand.New(rand.NewPCG(1, 2))
	current := func() map[string]forward.Note {
		notes := map[string]forward.Note{}
		for _, n := range ledgerOf(e, "a").Notes() {
			notes["a/"+n.Source.Key()] = n
		}
		return notes
	}
	afterPowerCut := func() map[string]forward.Note {
		to := t.TempDir() + "/cut"
		must(t, disk.Crash(rng, to))
		return savedNotes(t, to)
	}
	for step, save := range []func(){
		func() { keepSent(e, 0, 3, 2) },
		func() { keepSent(e, 0, manyTopics, 1) }, // the same text as before the journal's line
		func() { setPosition(e, 0, "deferred"); keepSent(e, 1, manyTopics, 3) },
		func() { setPosition(e, 0, "newer"); e.table.SavePositions() },
		func() {
			ledgerOf(e, "a").WithState(sourceOf(1), func(s *forward.State) { s.Acked = 1 })
			e.Close()
		},
	} {
		before := current()
		var seen []map[string]forward.Note
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind != faultfs.Write {
				seen = append(seen, afterPowerCut())
			}
			return nil
		})
		save()
		disk.SetHook(nil)
		after := current()
		for i, notes := range seen {
			if !maps.Equal(notes, before) && !maps.Equal(notes, after) {
				t.Errorf("step %d, cut %d: neither the old nor the new notes", step, i)
			}
		}
		if !maps.Equal(afterPowerCut(), after) {
			t.Errorf("step %d is not durable", step)
		}
	}
}
