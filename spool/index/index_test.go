package index_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment"
)

var small = index.Geometry{Slots: 7, Entries: 40}

type store struct {
	t     testing.TB
	dir   string
	aside []string
	fs    segment.FS
}

func newStore(t testing.TB) *store {
	return &store{t: t, dir: filepath.Join(t.TempDir(), "index"), fs: testfs.New()}
}

func (s *store) open(g index.Geometry) *index.Index {
	s.t.Helper()
	x, err := index.Open(index.Options{
		FS: s.fs, Dir: s.dir, Geometry: g, Now: func() time.Time { return time.UnixMilli(1_700_000_000_000) },
		Logger: slog.New(slog.DiscardHandler),
		SetAside: func(path string) error {
			s.aside = append(s.aside, filepath.Base(path))
			return os.Rename(path, filepath.Join(s.t.TempDir(), "aside"))
		},
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return x
}

func (s *store) recovered(g index.Geometry, clean bool, end int64) (*index.Index, int64) {
	s.t.Helper()
	x := s.open(g)
	last, err := x.Recover(clean, 0, end, -1)
	if err != nil {
		s.t.Fatal(err)
	}
	return x, last
}

func hash(key string) int32 { return index.Hash(index.AppendKey(nil, []byte("T"), []byte(key))) }

// add notes records [from, to): record i is at offset 100*i, was stored at second
// i and has the keys "k<i%5>" and "u<i>".
func add(t testing.TB, x *index.Index, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		keys := []int32{hash(fmt.Sprintf("u%d", i)), hash(fmt.Sprintf("k%d", i%5))}
		if err := x.Add(int64(i)*100, int64(i)*1000, keys); err != nil {
			t.Fatal(err)
		}
	}
}

func query(t testing.TB, x *index.Index, key string, most int) (found []int64) {
	t.Helper()
	err := x.Query(context.Background(), index.Query{Hash: hash(key), End: 1 << 60}, func(at int64) bool {
		found = append(found, at)
		return len(found) < most
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// checkAll demands the records [0, n).
func checkAll(t testing.TB, x *index.Index, n int) {
	t.Helper()
	for i := range n {
		if got := query(t, x, fmt.Sprintf("u%d", i), 100); !slices.Contains(got, int64(i)*100) {
			t.Fatalf("record %d is not found, but %v", i, got)
		}
	}
	for k := range 5 {
		var want []int64
		for i := n - 1; i >= 0; i-- {
			if i%5 == k {
				want = append(want, int64(i)*100)
			}
		}
		if got := query(t, x, fmt.Sprintf("k%d", k), 1000); !slices.Equal(got, want) {
			t.Fatalf("key k%d: %v, want %v", k, got, want)
		}
	}
}

func TestAddAllPassesOverRecordsWithoutHashes(t *testing.T) {
	const records = 50 // for three files
	x, _ := newStore(t).recovered(small, true, 0)
	done, err := x.AddAll(2*records, func(n int) (offset, ms int64, hashes []int32) {
		i := n / 2
		if n%2 == 0 {
			hashes = []int32{hash(fmt.Sprintf("u%d", i)), hash(fmt.Sprintf("k%d", i%5))}
		}
		return int64(n) * 50, int64(i) * 1000, hashes
	})
	if done != 2*records || err != nil {
		t.Fatalf("completed %d records, error %v", done, err)
	}
	checkAll(t, x, records)
}

// createOnceFS fails each Create after the first.
type createOnceFS struct {
	segment.FS
	created bool
}

func (f *createOnceFS) Create(name string) (segment.File, error) {
	if f.created {
		return nil, os.ErrPermission
	}
	f.created = true
	return f.FS.Create(name)
}

func TestAddAllStopsAtTheFailedRecord(t *testing.T) {
	s := newStore(t)
	s.fs = &createOnceFS{FS: s.fs}
	x, _ := s.recovered(small, true, 0)
	done, err := x.AddAll(100, func(i int) (offset, ms int64, hashes []int32) { return int64(i), 0, []int32{1} })
	if want := small.Entries - 1; done != want || !errors.Is(err, os.ErrPermission) {
		t.Errorf("completed %d records with error %v, want the %d of one file", done, err, want)
	}
}

func TestFindsAcrossFilesAndRestarts(t *testing.T) {
	fixture.Slow(t)
	s := newStore(t)
	x, last := s.recovered(small, true, 0)
	if last != -1 {
		t.Errorf("an empty index ends at %d", last)
	}
	n := 0
	for round := range 6 {
		add(t, x, n, n+31)
		n += 31
		checkAll(t, x, n)
		switch round % 3 {
		case 0:
			if err := x.Close(); err != nil {
				t.Fatal(err)
			}
		case 1:
			if err := errors.Join(x.Rest(), x.Sync(), x.Abandon()); err != nil {
				t.Fatal(err)
			}
		case 2:
			if err := errors.Join(x.Sync(), x.Abandon()); err != nil {
				t.Fatal(err)
			}
		}
		x, last = s.recovered(small, round%3 == 0, 1<<60)
		if want := int64(n-1) * 100; last != want {
			t.Fatalf("round %d: the index ends at %d, want %d", round, last, want)
		}
		checkAll(t, x, n)
	}
	if x.Files() < 6 || len(s.aside) > 0 {
		t.Errorf("%d files, aside %v", x.Files(), s.aside)
	}
	x.RemoveBefore(int64(n) * 100)
	if got := query(t, x, fmt.Sprintf("u%d", n-1), 1); x.Files() != 1 || len(got) != 1 {
		t.Errorf("%d files left, the newest record: %v", x.Files(), got)
	}
}

func TestEntriesBeyondTheLogAreDropped(t *testing.T) {
	s := newStore(t)
	x, _ := s.recovered(small, true, 0)
	add(t, x, 0, 50)
	if err := errors.Join(x.Sync(), x.Abandon()); err != nil {
		t.Fatal(err)
	}
	for _, n := range []int{49, 45, 30, 7, 0} {
		x, last := s.recovered(small, false, int64(n)*100)
		if want := int64(n-1) * 100; last != want && n > 0 || n == 0 && last != -1 {
			t.Fatalf("cut at %d: the index ends at %d, want %d", n, last, want)
		}
		add(t, x, n, n+1)
		checkAll(t, x, n+1)
		if err := errors.Join(x.Sync(), x.Abandon()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTimeBounds(t *testing.T) {
	s := newStore(t)
	x, _ := s.recovered(small, true, 0)
	add(t, x, 0, 60)
	var found []int64
	q := index.Query{Hash: hash("k0"), Begin: 20_000, End: 30_000}
	if err := x.Query(context.Background(), q, func(at int64) bool { found = append(found, at); return true }); err != nil {
		t.Fatal(err)
	}
	if want := []int64{3000, 2500, 2000}; !slices.Equal(found, want) {
		t.Errorf("found %v, want %v", found, want)
	}
}

// Whatever a file holds, opening and asking end, and a file whose header makes no
// sense is set aside.
func TestDamageSample(t *testing.T) {
	fixture.Slow(t)
	damageBytes(t, 7)
}

// damageBytes damages every stride-th byte of an index file, one at a time.
func damageBytes(t *testing.T, stride int) {
	s := newStore(t)
	x, _ := s.recovered(small, true, 0)
	add(t, x, 0, 19)
	if err := x.Close(); err != nil {
		t.Fatal(err)
	}
	names, _ := filepath.Glob(filepath.Join(s.dir, "*"))
	whole, err := os.ReadFile(names[0])
	if err != nil {
		t.Fatal(err)
	}
	for at := 0; at < len(whole); at += stride {
		for _, flip := range []byte{0x01, 0x80, 0xFF} {
			b := slices.Clone(whole)
			b[at] ^= flip
			if err := errors.Join(os.RemoveAll(s.dir), os.Mkdir(s.dir, 0o755), os.WriteFile(names[0], b, 0o644)); err != nil {
				t.Fatal(err)
			}
			for _, clean := range []bool{true, false} {
				x, _ := s.recovered(small, clean, 1<<60)
				for i := range 19 {
					query(t, x, fmt.Sprintf("u%d", i), 100)
				}
				if err := x.Abandon(); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	if len(s.aside) == 0 {
		t.Error("no damaged header was noticed")
	}
}

func TestLoopEnds(t *testing.T) {
	s := newStore(t)
	x, _ := s.recovered(small, true, 0)
	add(t, x, 0, 19)
	if err := x.Close(); err != nil {
		t.Fatal(err)
	}
	names, _ := filepath.Glob(filepath.Join(s.dir, "*"))
	f, err := os.OpenFile(names[0], os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	for n := range small.Entries { // every entry leads to itself
		at := int64(40 + small.Slots*4 + n*20 + 16)
		if _, err := f.WriteAt(binary.BigEndian.AppendUint32(nil, uint32(n)), at); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	x, _ = s.recovered(small, true, 1<<60)
	if got := query(t, x, "k0", 1000); len(got) > 1 {
		t.Errorf("a loop led to %v", got)
	}
}

func BenchmarkAdd(b *testing.B) {
	for _, g := range []index.Geometry{{Slots: 1 << 16, Entries: 1 << 18}, index.RocketMQ} {
		b.Run(fmt.Sprint(g.Slots), func(b *testing.B) {
			s := newStore(b)
			x, _ := s.recovered(g, true, 0)
			hashes := make([]int32, 2)
			b.ReportAllocs()
			i := int64(0)
			for b.Loop() {
				i++
				hashes[0], hashes[1] = int32(i*2654435761&0x7FFFFFFF), int32(i*40503*2654435761&0x7FFFFFFF)
				if err := x.Add(i*300, i, hashes); err != nil {
					b.Fatal(err)
				}
			}
			if err := x.Abandon(); err != nil {
				b.Fatal(err)
			}
		})
	}
}

func BenchmarkQuery(b *testing.B) {
	s := newStore(b)
	x, _ := s.recovered(index.RocketMQ, true, 0)
	add(b, x, 0, 100_000)
	b.ReportAllocs()
	for b.Loop() {
		if got := query(b, x, "u5000", 1); len(got) != 1 {
			b.Fatal(got)
		}
	}
	if err := x.Abandon(); err != nil {
		b.Fatal(err)
	}
}

func TestEntriesOfDeletedRecordsGoBeforeTheirFileIsFull(t *testing.T) {
	x, _ := newStore(t).recovered(index.Geometry{Slots: 50, Entries: 1000}, true, 0)
	defer x.Close()
	for i := 0; i < 300; i += 10 {
		add(t, x, i, i+10)
		x.RemoveBefore(int64(100 * i))
		if n := x.Entries(); n < 20 || n > 40 {
			t.Fatalf("%d entries for 10 records with two keys each", n)
		}
	}
}
