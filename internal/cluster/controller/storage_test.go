package controller

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustOpen(t testing.TB, dir string) storage {
	t.Helper()
	s, _, err := openState(&Options{ID: "a", Dir: dir})
	must(t, err)
	return s
}

func entries(first, n uint64) (all []*raft.Log) {
	for i := first; i < first+n; i++ {
		all = append(all, &raft.Log{Index: i, Term: 1, Type: raft.LogType(i % 2), Data: bytes.Repeat([]byte{byte(i)}, int(i%500)+1)})
	}
	return all
}

// contents returns the bounds of the log and its entries up to limit.
func contents(t *testing.T, s raft.LogStore, limit uint64) (first, last uint64, all []raft.Log) {
	t.Helper()
	first, err := s.FirstIndex()
	must(t, err)
	last, err = s.LastIndex()
	must(t, err)
	for i := range limit + 2 {
		var entry raft.Log
		if err := s.GetLog(i, &entry); err != raft.ErrLogNotFound { //nolint:errorlint // Raft compares in this way
			must(t, err)
			all = append(all, entry)
		}
	}
	return first, last, all
}

func TestLogBehavesAsRaftsOwnStore(t *testing.T) {
	fixture.Slow(t)
	dir := t.TempDir()
	s, model := mustOpen(t, dir), raft.NewInmemStore()
	defer func() { must(t, s.Close()) }()
	random := rand.New(rand.NewPCG(1, 2))
	for step := range 60 {
		first, last, want := contents(t, model, 2000)
		if gotFirst, gotLast, got := contents(t, s, 2000); gotFirst != first || gotLast != last || !reflect.DeepEqual(got, want) {
			t.Fatalf("step %d: the log has %d to %d, want %d to %d, or other entries", step, gotFirst, gotLast, first, last)
		}
		middle, batch := first+random.Uint64N(last-first+1), entries(last+1, 1+random.Uint64N(100))
		change := []func(raft.LogStore) error{
			func(l raft.LogStore) error { return l.StoreLogs(batch) },
			func(l raft.LogStore) error { return l.StoreLog(batch[0]) },
			func(l raft.LogStore) error { return l.DeleteRange(first, middle) },
			func(l raft.LogStore) error { return l.StoreLogs(batch) },
			func(l raft.LogStore) error { return l.DeleteRange(middle, last) },
			func(l raft.LogStore) error { return l.DeleteRange(first, last) },
		}[step%(5+step/50)]
		must(t, errors.Join(change(s), change(model)))
	}
}

func TestStableValuesSurviveARestart(t *testing.T) {
	dir, key := t.TempDir(), []byte("key")
	s := mustOpen(t, dir)
	if _, err := s.Get(key); err == nil || err.Error() != "not found" {
		t.Errorf("a missing value gave %v", err)
	}
	if n, err := s.GetUint64(key); n != 0 || err != nil {
		t.Errorf("a missing number gave %d, %v", n, err)
	}
	must(t, errors.Join(s.Set(key, []byte("old")), s.Set(key, []byte("new")), s.SetUint64([]byte(termKey), 1<<40), s.Close()))
	s = mustOpen(t, dir)
	value, err := s.Get(key)
	must(t, err)
	n, err := s.GetUint64([]byte(termKey))
	must(t, errors.Join(err, s.Close()))
	if string(value) != "new" || n != 1<<40 {
		t.Errorf("got %q and %d", value, n)
	}
}

func saveSnapshot(s *snapshotStore, index uint64, data string) error {
	sink, err := s.Create(1, index, 1, configuration{{ID: "a", Store: "s", Address: "h:1"}}.raft(), 1, nil)
	if err == nil {
		_, err = io.WriteString(sink, data)
	}
	if err != nil {
		return err
	}
	return sink.Close()
}

func TestOnlyTheNewestCompleteSnapshotIsKept(t *testing.T) {
	s := &snapshotStore{stable: raft.NewInmemStore()}
	must(t, errors.Join(saveSnapshot(s, 5, "old"), saveSnapshot(s, 7, "a\nb")))
	wantError(t, saveSnapshot(s, 6, "late"), "is newer")
	sink, err := s.Create(1, 8, 1, raft.Configuration{}, 1, nil)
	must(t, err)
	_, err = sink.Write(make([]byte, maxSnapshotSize))
	wantError(t, err, "exceeds")
	must(t, sink.Cancel())
	_, _, err = s.Open("1-5")
	wantError(t, err, "replaced")
	meta, r, err := s.Open("1-7")
	must(t, err)
	if data, _ := io.ReadAll(r); string(data) != "a\nb" || meta.Size != 3 || meta.Index != 7 || configurationOf(meta.Configuration)[0].Address != "h:1" {
		t.Errorf("got %+v with %q", meta, data)
	}
}

func TestStateServesOneController(t *testing.T) {
	dir := t.TempDir()
	s := mustOpen(t, dir)
	if _, _, err := openState(&Options{ID: "a", Dir: dir}); !errors.Is(err, segment.ErrLocked) {
		t.Errorf("a second opener got %v", err)
	}
	must(t, s.Close())
	_, _, err := openState(&Options{ID: "b", Dir: dir})
	wantError(t, err, `belongs to "a"`)

	s = mustOpen(t, dir)
	must(t, errors.Join(identity{Format: stateFormat + 1, ID: "a"}.save(s), s.Close()))
	if _, _, err = openState(&Options{ID: "a", Dir: dir}); !errors.Is(err, errFormat) {
		t.Errorf("a later format gave %v", err)
	}
}

func TestIncompleteStateIsRejected(t *testing.T) {
	for want, spoil := range map[string]func(storage) error{
		"entry 5: log not found": func(s storage) error { return s.DeleteRange(5, 5) },
		"the current term is 0":  func(s storage) error { return s.SetUint64([]byte(termKey), 0) },
		"invalid snapshot":       func(s storage) error { return s.Set([]byte(snapshotKey), []byte("x")) },
	} {
		dir := t.TempDir()
		s := mustOpen(t, dir)
		must(t, errors.Join(s.SetUint64([]byte(termKey), 1), s.StoreLogs(entries(1, 9)), spoil(s), s.Close()))
		_, _, err := openState(&Options{ID: "a", Dir: dir})
		wantError(t, err, "is damaged", want)
	}
}

// TestKeysOutOfOrderAreDamage changes each key of the log, in leaf and branch pages, to one that sorts elsewhere.
func TestKeysOutOfOrderAreDamage(t *testing.T) {
	fixture.Slow(t)
	const first, n = 0x5a5a5a5a5a00, 120 // no other bytes of the file look like these keys
	dir := t.TempDir()
	s, path := mustOpen(t, dir), filepath.Join(dir, stateFile)
	must(t, errors.Join(s.SetUint64([]byte(termKey), 1), saveSnapshot(&snapshotStore{stable: s}, first-1, "{}"),
		s.StoreLogs(entries(first, n)), s.Close()))
	must(t, mustOpen(t, dir).Close())
	whole, err := os.ReadFile(path)
	must(t, err)
	changed := 0
	for index := uint64(first + 1); index < first+n-1; index++ {
		key := encodeNumber(index)
		for at := range len(whole) {
			if !bytes.HasPrefix(whole[at:], key) {
				continue
			}
			for _, wrong := range []uint64{index - 1, index + 1} {
				must(t, os.WriteFile(path, slices.Concat(whole[:at], encodeNumber(wrong), whole[at+len(key):]), 0o600))
				_, _, err := openState(&Options{ID: "a", Dir: dir})
				wantError(t, err, "is damaged", "out of order")
			}
			changed++
		}
	}
	if changed <= n-2 {
		t.Errorf("changed %d keys, so none in a branch page", changed)
	}
}

func TestDamageOfAnOpenFileIsAnError(t *testing.T) {
	metaPages := int64(2 * os.Getpagesize())
	for name, damage := range map[string]func(*os.File) error{
		"unreadable pages": func(f *os.File) error { return f.Truncate(metaPages) },
		"pages of zeros":   func(f *os.File) error { return errors.Join(f.Truncate(metaPages), f.Truncate(1<<20)) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := mustOpen(t, dir)
			must(t, s.StoreLogs(entries(1, 100)))
			file, err := os.OpenFile(filepath.Join(dir, stateFile), os.O_WRONLY, 0)
			must(t, err)
			must(t, errors.Join(damage(file), file.Close()))
			wantError(t, s.GetLog(50, new(raft.Log)), "invalid page")
			wantError(t, s.StoreLogs(entries(101, 1)), "invalid page")
			must(t, s.Close())
		})
	}
}

// FuzzDamagedFile truncates the state file at an offset, or overwrites it there.
func FuzzDamagedFile(f *testing.F) {
	const n = 200
	dir := f.TempDir()
	s := mustOpen(f, dir)
	// The last write changes nothing, because bbolt takes a damaged meta page for a torn write and undoes it.
	must(f, errors.Join(s.StoreLogs(entries(1, n)), saveSnapshot(&snapshotStore{stable: s}, 9, "{}"),
		s.SetUint64([]byte(termKey), 1), s.SetUint64([]byte(termKey), 1), s.Close()))
	whole, err := os.ReadFile(filepath.Join(dir, stateFile))
	must(f, err)
	for offset := uint32(0); int(offset) < len(bytes.TrimRight(whole, "\x00")); offset += 4096 {
		f.Add(offset, []byte{})
		f.Add(offset, make([]byte, 4096))
		f.Add(offset+8, bytes.Repeat([]byte{0xff}, 64))
		f.Add(offset+2000, []byte("x"))
	}
	f.Fuzz(func(t *testing.T, offset uint32, patch []byte) {
		damaged, at := bytes.Clone(whole), int(offset%uint32(len(whole)))
		if copy(damaged[at:], patch); len(patch) == 0 {
			damaged = damaged[:at]
		}
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, stateFile), damaged, 0o600))
		s, _, err := openState(&Options{ID: "a", Dir: dir})
		if err != nil {
			wantError(t, err, "is damaged", "remove "+dir, "sluice controller replace")
			return
		}
		defer func() { must(t, s.Close()) }()
		for _, want := range entries(10, n-9) {
			var got raft.Log
			if err := s.GetLog(want.Index, &got); err != nil || !reflect.DeepEqual(&got, want) {
				t.Fatalf("the file was accepted, but entry %d is wrong: %v", want.Index, err)
			}
		}
	})
}

func FuzzStoredValues(f *testing.F) {
	f.Add(encodeEntry(entries(1, 1)[0]))
	f.Add([]byte(`{"group":"g","version":1,"members":[{"id":1}]}` + "\n{}\n"))
	f.Fuzz(func(t *testing.T, value []byte) {
		if entry, err := decodeEntry(1, value); err == nil && !bytes.Equal(encodeEntry(&entry), value) {
			t.Errorf("%+v encodes differently", entry)
		}
		stable := raft.NewInmemStore()
		must(t, stable.Set([]byte(snapshotKey), value))
		_, _ = (&snapshotStore{stable: stable}).List()

		m := machine{new(election.Table), func(string) {}}
		m.Apply(&raft.Log{Data: value})
		before := fmt.Sprint(m.table.All())
		if m.Restore(io.NopCloser(bytes.NewReader(value))) != nil && fmt.Sprint(m.table.All()) != before {
			t.Error("a failed restore changed the table")
		}
	})
}

func TestAMissingKeyOfRaftsMemoryStoreIsNotFound(t *testing.T) {
	if _, err := raft.NewInmemStore().Get([]byte("missing")); !isNotFound(err) {
		t.Errorf("got %v, want %v", err, errNotFound)
	}
}
