package spool

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A lost, short, long, foreign or misplaced log file: the store starts, the rest is
// read, what is lost is known as a range with its cause, also after a restart.
func TestLogFileDamage(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range []struct {
		name   string
		damage func(t *testing.T, files []string)
		lost   int // segments
		cause  string
		aside  string // in the quarantine
	}{
		{name: "missing", lost: 1, cause: "missing", damage: func(t *testing.T, f []string) { os.Remove(f[2]) }},
		{name: "empty", lost: 1, cause: "too short", damage: func(t *testing.T, f []string) { os.Truncate(f[2], 0) }},
		{name: "foreign content", lost: 1, cause: "damaged", aside: "000131072-", damage: func(t *testing.T, f []string) {
			os.WriteFile(f[2], []byte(strings.Repeat("foreign ", 8192)), 0o644)
		}},
		{name: "too long", aside: "rest", damage: func(t *testing.T, f []string) {
			overwrite(t, f[2], 64<<10, []byte("more than there can be"))
		}},
		{name: "out of place", aside: "100-", damage: func(t *testing.T, f []string) {
			os.WriteFile(filepath.Join(filepath.Dir(f[0]), segment.FileName(100)), []byte("foreign"), 0o644)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, checkpoint := range []bool{true, false} {
				o := testOptions(t, t.TempDir())
				began, seconds := time.Now(), new(atomic.Int64)
				o.Now = func() time.Time { return began.Add(time.Duration(seconds.Add(1)) * time.Second) }
				want := fillStore(t, o, 400, true)
				files := globSorted(t, o.Dir, "commitlog", "*")
				if len(files) < 5 {
					t.Fatalf("%d files", len(files))
				}
				tt.damage(t, files)
				if !checkpoint {
					if err := os.Remove(filepath.Join(o.Dir, "checkpoint")); err != nil {
						t.Fatal(err)
					}
				}
				for opening := range 2 {
					s := mustOpen(t, o)
					checkLosses(t, s, tt.lost, tt.cause)
					got := 0
					for name := range want {
						got += len(readAllOf(t, s, name))
					}
					if total := 400 + opening; tt.lost == 0 && got != total || got < total-tt.lost*100 {
						t.Errorf("checkpoint %v, opening %d: %d messages of %d are left", checkpoint, opening, got, total)
					}
					put(t, s, s.Queue("TopicTest", 0), "after")
					s.Close()
				}
				if tt.aside != "" {
					if found, _ := filepath.Glob(filepath.Join(o.Dir, "quarantine", "*"+tt.aside+"*")); len(found) == 0 {
						t.Errorf("nothing like %q in the quarantine", tt.aside)
					}
				}
			}
		})
	}
}

func checkLosses(t *testing.T, s *Spool, want int, cause string) {
	t.Helper()
	n := 0
	for _, l := range s.Losses() {
		if l.Topic == "" {
			n++
			if !strings.Contains(l.Cause, cause) || l.From >= l.To || l.At == 0 {
				t.Errorf("loss %+v, want the cause %q", l, cause)
			}
		}
	}
	if n != want {
		t.Errorf("losses %+v, want %d of the log", s.Losses(), want)
	}
}

// readAllOf reads the queue of a name like "TopicTest/1".
func readAllOf(t *testing.T, s *Spool, name string) (bodies []string) {
	t.Helper()
	topic, number, _ := strings.Cut(name, "/")
	var id int32
	fmt.Sscan(number, &id)
	q := s.Queue(topic, id)
	var r Records
	for at := q.Min(); at < q.Max(); {
		res := s.Read(q, at, Limit{Messages: 1000}, nil, &r)
		for range r.Len() {
			bodies = append(bodies, "")
		}
		r.Release()
		if res.Next <= at {
			t.Fatalf("stuck at %d", at)
		}
		at = res.Next
	}
	return bodies
}

// A file that the device cannot read is no reason not to start.
func TestUnreadableStateFiles(t *testing.T) {
	for _, name := range []string{"checkpoint", "cursors.json", "cursors.at", "deleted.json", "deleted.log", "losses.json"} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t, t.TempDir())
			want := fillStore(t, o, 20, true)
			path := filepath.Join(o.Dir, name)
			if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
				if err := os.WriteFile(path, []byte("{}"), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			ffs, err := faultfs.New(o.Dir)
			if err != nil {
				t.Fatal(err)
			}
			ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
				if op.Kind == faultfs.Read && op.Name == path {
					return &faultfs.Fault{Err: &os.PathError{Op: "read", Path: path, Err: syscall.EIO}}
				}
				return nil
			})
			broken := o
			broken.FS = ffs
			s := mustOpen(t, broken)
			for name, bodies := range want {
				if got := readAllOf(t, s, name); len(got) != len(bodies) {
					t.Errorf("%s has %d messages, want %d", name, len(got), len(bodies))
				}
			}
			s.Close()
		})
	}
}

// Queues that the device cannot read are made anew, and positions that it cannot read are
// older ones.
func TestUnreadableQueues(t *testing.T) {
	for path, packed := range map[string]bool{
		"queues/units": true, "queues/catalog": true, "cursors.at": true,
		"consumequeue/TopicTest/0/" + segment.FileName(0): false,
	} {
		t.Run(path, func(t *testing.T) {
			o := testOptions(t, t.TempDir())
			o.PackQueues, o.SegmentBytes = packed, 16<<10
			s := mustOpen(t, o)
			q := s.Queue("TopicTest", 0)
			c, err := s.Cursor("reader", q, 0)
			if err != nil {
				t.Fatal(err)
			}
			for i := range 40 {
				put(t, s, q, fmt.Sprint(i, strings.Repeat("x", 1000)))
			}
			if err := errors.Join(s.queues.DispatchAll(), s.checkpoints.save(), s.queues.Cursors().Save()); err != nil {
				t.Fatal(err)
			}
			c.Advance(30)
			if err := errors.Join(s.queues.Cursors().Save(), s.log.Segments().RetireFirst(), s.Close()); err != nil {
				t.Fatal(err)
			}
			ffs, err := faultfs.New(o.Dir)
			if err != nil {
				t.Fatal(err)
			}
			bad, err := os.Stat(filepath.Join(o.Dir, path))
			if err != nil {
				t.Fatal(err)
			}
			ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
				if fi, err := os.Stat(op.Name); op.Kind == faultfs.Read && err == nil && os.SameFile(fi, bad) {
					return &faultfs.Fault{Err: syscall.EIO}
				}
				return nil
			})
			o.FS = ffs
			s = mustOpen(t, o)
			defer s.Close()
			q = s.Queue("TopicTest", 0)
			if got := bodies(t, s, q); q.Max() != 40 || q.Min() == 0 || int64(len(got)) != 40-q.Min() {
				t.Errorf("%d messages in [%d, %d)", len(got), q.Min(), q.Max())
			}
		})
	}
}

// A bad sector among a queue's units keeps nobody from their messages.
func TestReadPastUnreadableUnits(t *testing.T) {
	fixture.Slow(t)
	for file, packed := range map[string]bool{"units": true, segment.FileName(0): false} {
		t.Run(file, func(t *testing.T) {
			o := testOptions(t, t.TempDir())
			o.PackQueues, o.QueueFileEntries = packed, 1000
			ffs, err := faultfs.New(o.Dir)
			if err != nil {
				t.Fatal(err)
			}
			o.FS = ffs
			s := mustOpen(t, o)
			defer s.Close()
			q, other := s.Queue("TopicTest", 0), s.Queue("other", 0)
			for i := range 600 {
				put(t, s, q, fmt.Sprint(i))
				put(t, s, other, fmt.Sprint(i))
			}
			if err := s.queues.DispatchAll(); err != nil {
				t.Fatal(err)
			}
			const from, to = 4096, 8192
			ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
				overlaps := op.Off < to && op.Off+int64(op.Len) > from
				if filepath.Base(op.Name) == file && overlaps && (op.Kind == faultfs.Read || op.Kind == faultfs.Write) {
					return &faultfs.Fault{Err: syscall.EIO}
				}
				return nil
			})
			for i, body := range bodies(t, s, q) {
				if body != fmt.Sprint(i) {
					t.Fatalf("offset %d holds %q", i, body)
				}
			}
			if got := len(bodies(t, s, q)); got != 600 {
				t.Errorf("%d messages", got)
			}
		})
	}
}
