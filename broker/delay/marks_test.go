package delay

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

var (
	progressFiles = []string{"config/timercheck", "config/delayOffset.json*"}
	cursorFiles   = []string{"config/landing.json*"}
)

func glob(t *testing.T, dir string, patterns []string) (paths []string) {
	t.Helper()
	for _, pattern := range patterns {
		found, err := filepath.Glob(filepath.Join(dir, pattern))
		fixture.Must(t, err)
		paths = append(paths, found...)
	}
	return paths
}

func remove(t *testing.T, dir string, patterns ...string) {
	t.Helper()
	for _, path := range glob(t, dir, patterns) {
		fixture.Must(t, os.RemoveAll(path))
	}
}

// backUp reads files of a store's directory config, and returns a function that puts them into a store.
func backUp(t *testing.T, dir string, patterns ...string) (restore func(dir string)) {
	t.Helper()
	files := map[string][]byte{}
	for _, path := range glob(t, dir, patterns) {
		data, err := os.ReadFile(path)
		fixture.Must(t, err)
		files[filepath.Base(path)] = data
	}
	return func(dir string) {
		remove(t, dir, patterns...)
		for name, data := range files {
			fixture.Must(t, os.WriteFile(filepath.Join(dir, "config", name), data, 0o600))
		}
	}
}

func (s *store) wantOnce(want ...string) {
	s.t.Helper()
	if got := slices.Sorted(slices.Values(bodies(s.came()))); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		s.t.Fatalf("came %q, want %q", got, want)
	}
}

func (s *store) mustRecall(due int64, body string, want Outcome) {
	s.t.Helper()
	h := message.RecallHandle{Topic: "t", Time: outOf(due, false) + 1, UniqueKey: "key-" + body}
	if got, err := s.Recall(s.t.Context(), h, time.Now(), host); err != nil || got != want {
		s.t.Fatalf("recall of %s: %v, %v; want %v", body, got, err, want)
	}
}

func smallSegments(_ *Options, so *spool.Options) { so.SegmentBytes = 64 << 10 }

// TestEachMessageComesOnce sets the clock in both directions, and restarts with other levels and with lost or old files.
func TestEachMessageComesOnce(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				dir, c, rng := t.TempDir(), newClock(), rand.New(rand.NewPCG(seed, 1))
				levels := func(o *Options, so *spool.Options) {
					o.Levels = message.DelayLevels{time.Second, 9 * time.Second, 4 * time.Second}[rng.IntN(3):]
					so.DelayLevels = o.Levels
				}
				harmed := [][]string{progressFiles, progressFiles, cursorFiles}[seed%3] // either kind has all progress
				var want []string
				var backups []func(string)
				for run := range 5 {
					backups = append(backups, backUp(t, dir, harmed...)) // the first has no files
					backups[rng.IntN(len(backups))](dir)
					if rng.IntN(2) == 0 {
						remove(t, dir, "timer")
					}
					s := start(t, dir, c.wall, smallSegments, levels)
					for step := range 4 {
						want = append(want, sendSome(s, c, rng, fmt.Sprint(run, "/", step, "/"))...)
						c.add(time.Duration(rng.IntN(20)-9) * time.Second)
					}
					s.stop()
				}
				s := start(t, dir, c.wall, smallSegments)
				c.add(time.Hour)
				s.wantOnce(want...)
				if waiting := s.Figures().Waiting; waiting != 0 {
					t.Errorf("%d messages still count as waiting", waiting)
				}
			})
		})
	}
}

// sendSome sends messages, many with equal due times, and returns those that it has not recalled.
func sendSome(s *store, c *clock, rng *rand.Rand, prefix string) (owed []string) {
	for i := range 8 {
		body, due := fmt.Sprint(prefix, i), c.ms.Load()+1000*(1+rng.Int64N(8))
		switch rng.IntN(4) {
		case 0:
			s.send(at(due, body))
			s.mustRecall(due, body, Recalled)
			continue
		case 1:
			s.send(mail(body, message.PropertyDelay, fmt.Sprint(1+rng.IntN(3))))
		default:
			s.send(at(due, body))
		}
		owed = append(owed, body)
	}
	return owed
}

func TestRecallAfterACrashKnowsOfTheRelease(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir, c := t.TempDir(), newClock()
		s, due := start(t, dir, c.wall), c.ms.Load()+1000
		s.send(at(due, "released"))
		c.set(due)
		s.stop()
		remove(t, dir, progressFiles...)
		c.set(due - 1000)
		start(t, dir, c.wall).mustRecall(due, "released", Delivered)
	})
}

// The two logs have records at the same offsets, so only the store times tell them apart.
func TestMarksOfAnotherLogSuppressNothing(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := newClock()
		due := c.ms.Load() + 5000
		fill := func() *store {
			s := start(t, t.TempDir(), c.wall)
			s.send(at(due, "timer"), mail("level", message.PropertyDelay, "2"))
			return s
		}
		s := fill()
		s.stop()
		c.add(time.Millisecond)
		other := fill()
		c.add(time.Minute)
		other.wantOnce("timer", "level")
		s = start(t, s.dir, c.wall, func(o *Options, _ *spool.Options) { o.Marks = foreignCursors{o.Marks, other} })
		c.add(0)
		s.wantOnce("timer", "level")
	})
}

type foreignCursors struct {
	markStore
	from *store
}

func (f foreignCursors) Position(id landing.ID) (sequence, fingerprint int64, ok bool) {
	return f.from.Position(id)
}

// A replica of an earlier release stores no marks while it is the master.
func TestRunsWithAndWithoutMarksAlternate(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir, c, rng := t.TempDir(), newClock(), rand.New(rand.NewPCG(1, 2))
		var want []string
		for run := range 6 {
			s := start(t, dir, c.wall, func(o *Options, _ *spool.Options) {
				if run%2 == 0 {
					o.Marks = nil
				}
			})
			want = append(want, sendSome(s, c, rng, fmt.Sprint(run, "/"))...)
			c.add(4 * time.Second)
			s.stop()
		}
		s := start(t, dir, c.wall)
		c.add(time.Hour)
		s.wantOnce(want...)
	})
}

func TestCopiesForRetentionAreReleasedAndCountedOnce(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir, c := t.TempDir(), newClock()
		s := start(t, dir, c.wall)
		s.send(in(time.Hour, "timer"), mail("level", message.PropertyDelay, "18"))
		c.add(0)
		restore, end := backUp(t, dir, progressFiles...), s.spool.End()
		fixture.Eventually(t, func() error { return s.hold(end) }) // the originals stay in the log
		for _, waiting := range []int64{2, 0} {
			s.stop()
			restore(dir)
			s = start(t, dir, c.wall)
			c.add(0)
			if got := s.Figures().Waiting; got != waiting {
				t.Errorf("%d messages count as waiting, want %d", got, waiting)
			}
			c.add(3 * time.Hour)
			s.wantOnce("timer", "level")
		}
	})
}

func TestReleaseNeedsNoSpaceForTheCursors(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir, c := t.TempDir(), newClock()
		disk, err := faultfs.New(dir)
		fixture.Must(t, err)
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Write && strings.Contains(op.Name, "landing") {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		s := start(t, dir, c.wall, func(o *Options, so *spool.Options) { o.FS, so.FS = disk, disk })
		s.send(in(time.Second, "timer"), mail("level", message.PropertyDelay, "1"))
		c.add(time.Minute)
		s.wantOnce("timer", "level")
	})
}

func TestMessageWithoutRoomForItsMarksIsReleased(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := newClock()
		s, m := start(t, t.TempDir(), c.wall, smallSegments), in(time.Second, "large")
		fixture.Must(t, s.SetAside(&m))
		m.Body = make([]byte, 64<<10-message.RecordSize(&m, true)-roomForTimes-20)
		s.send(m)
		c.add(time.Minute)
		if got := len(s.came()); got != 1 {
			t.Errorf("%d messages came, want 1", got)
		}
	})
}

func TestRecallHoldsWhenARestartSplitsItsMillisecond(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir, c := t.TempDir(), newClock()
		due := c.ms.Load() + 1000
		run := func(failing string) *store {
			s := open(t, dir, c.wall)
			s.refuseWith(func(batch []message.Message) error {
				switch {
				case c.ms.Load() < due || !slices.Contains(bodies(batch), failing):
					return nil
				case len(batch) > 1:
					return spool.ErrTooLarge // which splits the batch
				}
				return spool.ErrDisk
			})
			s.run()
			c.add(0)
			return s
		}
		s := run("second")
		s.send(at(due, "first"), at(due, "second"), at(due, "recalled"))
		s.mustRecall(due, "recalled", Recalled)
		c.set(due)
		s.wantOnce("first")
		s.stop()
		remove(t, dir, progressFiles...)
		run("second").stop() // rebuilds the timer log
		run("").wantOnce("first", "second")
	})
}
