package held

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

const apart = 10000 // log offsets from one record to the next

func newSet(t *testing.T, dir string) *Set {
	t.Helper()
	s, err := Open(segment.OS(), dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

// put makes a file of records with bodies of some sizes.
func put(t *testing.T, s *Set, from int64, sizes ...int) (f File, records []message.View) {
	t.Helper()
	f = File{From: from, To: from}
	for i, size := range sizes {
		rec, err := message.AppendRecord(nil, &message.Message{Topic: "t", Body: make([]byte, size)}, true)
		if err != nil {
			t.Fatal(err)
		}
		message.Seal(rec, int64(i), f.To, 1)
		v, _ := message.ViewOf(rec)
		records, f.To, f.Bytes = append(records, v), f.To+apart, f.Bytes+int64(len(rec))
	}
	if err := s.Put(f, func(add func(*message.View) bool) error {
		for i := range records {
			add(&records[i])
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return f, records
}

func TestAFlippedBitCostsAtMostItsRecord(t *testing.T) {
	s := newSet(t, t.TempDir())
	f, records := put(t, s, apart, 10, 300, 0, 1000, 1000, 1000, 300, 20, 20)
	data, err := os.ReadFile(filepath.Join(s.dir, f.Name()))
	if err != nil {
		t.Fatal(err)
	}
	for at := range data {
		data[at] ^= 1 << (at % 8)
		c, missing := f.Content(data), 0
		for _, want := range records {
			if v, ok, _ := c.Record(want.PhysicalOffset()); !ok || !bytes.Equal(v.Bytes(), want.Bytes()) {
				missing++
			}
		}
		if missing > 1 || missing > 0 && at < len(c.index) {
			t.Fatalf("byte %d costs %d records", at, missing)
		}
		data[at] ^= 1 << (at % 8)
	}
}

func TestMappingsAreBoundedAndOutliveTheirFile(t *testing.T) {
	s := newSet(t, t.TempDir())
	var first *Mapping
	for i := range int64(2 * maxKept) {
		put(t, s, i*apart, 9000)
		m, err := s.Acquire(i * apart)
		if err != nil || len(s.mapped) > maxKept {
			t.Fatalf("%d mappings, %v", len(s.mapped), err)
		}
		if i == 0 {
			first = m
		} else {
			m.Release()
		}
	}
	defer first.Release()
	if err := s.Put(File{To: 100 * apart}, nil); err != nil || s.Bytes() > 0 {
		t.Fatal(s.Files(), err)
	}
	if v, ok, _ := first.Record(0); !ok || !v.Intact() {
		t.Error("the reader has lost its record")
	}
}

func TestOpenRemovesWhatWasReplaced(t *testing.T) {
	store := t.TempDir()
	dir := filepath.Join(store, Dir)
	want := []File{{From: 0, To: 20, Bytes: 9}, {From: 30, To: 40, Bytes: 2}}
	names := []string{partName, "notes"}
	for _, f := range append([]File{{From: 0, To: 10, Bytes: 4}, {From: 10, To: 20, Bytes: 5}, {From: 30, To: 40, Bytes: 10}}, want...) {
		names = append(names, f.Name())
	}
	_ = os.Mkdir(dir, 0o755)
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got := newSet(t, store).Files()
	if left, _ := os.ReadDir(dir); !slices.Equal(got, want) || len(left) != 3 {
		t.Errorf("%v count, %v are left", got, left)
	}
}
