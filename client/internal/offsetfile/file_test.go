package offsetfile

import (
	"errors"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func queue(id int32) protocol.MessageQueue {
	return protocol.MessageQueue{Topic: "orders", BrokerName: "broker-ä", QueueID: id}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustOpen(t *testing.T, d disk, path string) *File {
	t.Helper()
	f, err := open(d, path, "g")
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	return f
}

// stored decodes the file without taking its lock.
func stored(t *testing.T, path string) offsets {
	t.Helper()
	data, err := os.ReadFile(path)
	must(t, err)
	all, err := decode(data, "g")
	must(t, err)
	return all
}

func TestOffsetsSurviveReopening(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a", "b", "offsets.json")
	f := mustOpen(t, systemDisk{}, path)
	must(t, f.Save(queue(0), at(9)))
	must(t, f.Save(queue(0), at(0)))
	last := Position{math.MaxInt64, queueepoch.Epoch{End: 4, LogOffset: 512, Stored: 1000}}
	must(t, f.Save(queue(1), last))
	must(t, f.Close())
	if err := f.Save(queue(0), at(1)); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("Save after Close: %v", err)
	}
	must(t, os.WriteFile(path+".tmp", []byte(strings.Repeat("left by a crash", 100)), 0o600))

	f = mustOpen(t, systemDisk{}, path)
	want := offsets{queue(0): at(0), queue(1): last}
	for id := range int32(3) {
		offset, ok := want[queue(id)]
		if got, found := f.Get(queue(id)); got != offset || found != ok {
			t.Errorf("queue %d: got %v, %v; want %v, %v", id, got, found, offset, ok)
		}
	}
	if got := stored(t, path); !maps.Equal(got, want) {
		t.Errorf("the file has %v", got)
	}
}

func at(offset int64) Position { return Position{Offset: offset} }

func TestASecondOpenIsRejected(t *testing.T) {
	dir := t.TempDir()
	path, link := filepath.Join(dir, "offsets.json"), filepath.Join(dir, "link")
	f := mustOpen(t, systemDisk{}, path)
	must(t, os.Symlink(path, link))
	for _, name := range []string{path, link} {
		if _, err := Open(name, "g"); !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), filepath.Base(name)) {
			t.Errorf("Open(%s): %v", name, err)
		}
	}
	must(t, f.Close())
	must(t, mustOpen(t, systemDisk{}, link).Save(queue(0), at(3)))
	if got := stored(t, path); got[queue(0)] != at(3) {
		t.Errorf("the target of the link has %v", got)
	}
}

const header = `{"version":1,"group":"g","offsets":`

var unusable = []struct{ content, cause string }{
	{``, "damaged"},
	{"\x00\x00\x00", "damaged"},
	{`null`, "damaged"},
	{header + `[`, "damaged"},
	{header + `[]}x`, "damaged"},
	{`{"version":1,"group":"g"}`, "missing"},
	{`{"offsetTable":{}}`, "not an offset file"},
	{`{"offsets":{},"version":2}`, "format version 2"},
	{`{"version":1,"group":"other","offsets":[]}`, `group "other"`},
	{header + `[{"topic":"t","broker":"b","queue":0}]}`, "missing"},
	{header + `[{"topic":"t","broker":"b","offset":0}]}`, "missing"},
	{header + `[{"topic":"t","queue":0,"offset":0}]}`, "invalid queue"},
	{header + `[{"topic":"t","broker":"b","queue":0,"offset":-1}]}`, "negative offset"},
	{header + `[{"topic":"t","broker":"b","queue":0,"offset":1},{"topic":"t","broker":"b","queue":0,"offset":2}]}`, "twice"},
}

func TestAnUnusableFileIsReportedAndKept(t *testing.T) {
	fixture.Slow(t)
	path := filepath.Join(t.TempDir(), "offsets.json")
	check := func(content, cause string) {
		must(t, os.WriteFile(path, []byte(content), 0o600))
		if _, err := Open(path, "g"); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%.80q: got %v, want %q", content, err, cause)
		}
		if after, err := os.ReadFile(path); err != nil || string(after) != content {
			t.Errorf("%.80q was changed: %v", content, err)
		}
	}
	for _, tt := range unusable {
		check(tt.content, tt.cause)
	}
	check(header+"[]}"+strings.Repeat(" ", maxFileBytes), "larger than")
}

func TestBadArgumentsAreRejected(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "offsets.json")
	for _, args := range [][2]string{{"", "g"}, {path, ""}, {path, "\xff"}, {dir, "g"}} {
		if _, err := Open(args[0], args[1]); err == nil {
			t.Errorf("Open(%q) succeeded", args)
		}
	}
	f := mustOpen(t, systemDisk{}, path)
	for q, offset := range (offsets{queue(0): at(-1), queue(-1): at(0), {}: at(0), {Topic: "\xff", BrokerName: "b"}: at(0)}) {
		if f.Save(q, offset) == nil {
			t.Errorf("Save(%+v, %v) succeeded", q, offset)
		}
	}
	if got := stored(t, path); len(got) != 0 {
		t.Errorf("the file has %v", got)
	}
}

// A gatedDisk blocks each file sync until the test sends its result.
type gatedDisk struct {
	systemDisk
	results chan error
}

func (d gatedDisk) sync(*os.File) error { return <-d.results }

func TestConcurrentSavesShareOneWriteAndItsResult(t *testing.T) {
	for _, result := range []error{nil, errors.New("disk full")} {
		synctest.Test(t, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "offsets.json")
			d := gatedDisk{results: make(chan error, 1)}
			d.results <- nil
			f := mustOpen(t, d, path)
			var calls sync.WaitGroup
			calls.Go(func() {
				if err := f.Save(queue(0), at(7)); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
			want := offsets{queue(0): at(7)}
			for id := int32(1); id < 50; id++ {
				if result == nil {
					want[queue(id)] = at(7)
				}
				calls.Go(func() {
					if err := f.Save(queue(id), at(7)); !errors.Is(err, result) {
						t.Errorf("Save: got %v, want %v", err, result)
					}
				})
			}
			synctest.Wait()
			calls.Go(func() { _ = f.Close() })
			d.results <- nil
			synctest.Wait()
			if _, err := Open(path, "g"); !errors.Is(err, ErrLocked) {
				t.Errorf("Close released the lock during a write: %v", err)
			}
			d.results <- result // a third write would deadlock
			calls.Wait()
			if got := stored(t, path); !maps.Equal(got, want) {
				t.Errorf("the file has %v, want %v", got, want)
			}
		})
	}
}

func FuzzDecode(f *testing.F) {
	for _, tt := range unusable {
		f.Add([]byte(tt.content))
	}
	f.Add([]byte(header + `[{"topic":"t\ud800","broker":"b","queue":1,"offset":2}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		all, err := decode(data, "g")
		if err != nil {
			return
		}
		encoded, err := encode("g", all)
		must(t, err)
		if again, err := decode(encoded, "g"); err != nil || !maps.Equal(all, again) {
			t.Fatalf("%v became %v, %v", all, again, err)
		}
	})
}
