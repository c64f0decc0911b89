package delay

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func sidecar(o *Options, _ *spool.Options) { o.Sidecar = true }

// appendAsIs stores messages without setting them aside, as a sidecar of the first release did.
func (s *store) appendAsIs(messages ...message.Message) {
	s.t.Helper()
	var b spool.Batch
	for _, m := range messages {
		if _, err := b.Add(s.spool.Queue(m.Topic, m.QueueID), &m); err != nil {
			s.t.Fatal(err)
		}
	}
	if err := s.spool.Append(&b); err != nil {
		s.t.Fatal(err)
	}
	if err := s.spool.Flush(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
}

func (s *store) hides(m *message.Message) bool {
	s.t.Helper()
	record, err := message.AppendRecord(nil, m, false)
	if err != nil {
		s.t.Fatal(err)
	}
	v, err := message.ViewOf(record)
	if err != nil {
		s.t.Fatal(err)
	}
	return s.Hidden(v)
}

// visible returns the messages of topic t that local consumers get.
func (s *store) visible() []message.Message {
	return slices.DeleteFunc(s.came(), func(m message.Message) bool { return s.hides(&m) })
}

// storeOfFirstRelease fills dir with delayed messages in their topic, and lets 20 s pass.
func storeOfFirstRelease(t *testing.T, dir string, c *clock, changes ...change) {
	s := start(t, dir, append(changes, c.wall)...)
	s.appendAsIs(
		mail("plain"), in(10*time.Second, "overdue"), mail("malformed", message.PropertyDelay, "soon"),
		mail("level", message.PropertyDelay, "4"), mail("seconds", message.PropertyTimerDelaySeconds, "40"),
		in(50*time.Second, "millis"), at(c.ms.Load()+60_000, "time"),
	)
	s.stop()
	c.add(20 * time.Second)
}

func TestOldRecordsCountFromTheirStoreTime(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		dir, c := t.TempDir(), newClock()
		storeOfFirstRelease(t, dir, c)
		want := []string{"plain", "overdue", "malformed"}
		for _, next := range []string{"level", "seconds", "millis", "time"} {
			s := start(t, dir, c.wall, sidecar)
			c.add(10*time.Second - time.Millisecond)
			wantBodies(t, s.visible(), want...)
			c.add(2 * time.Millisecond)
			want = append(want, next)
			wantBodies(t, s.visible(), want...)
			s.stop()
			c.add(-time.Millisecond)
		}
	})
}

func TestPowerCutDuringTheMigration(t *testing.T) {
	fixture.Slow(t)
	defer func(step int64) { migrationStep = step }(migrationStep)
	migrationStep = 400
	fixture.Bubble(t, func(t *testing.T) {
		dir, images, c := t.TempDir(), t.TempDir(), newClock()
		small := func(_ *Options, so *spool.Options) { so.SegmentBytes = 64 << 10 }
		disk, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		faulty := func(o *Options, so *spool.Options) { o.FS, so.FS = disk, disk }
		storeOfFirstRelease(t, dir, c, small, faulty)
		var mu sync.Mutex
		var cuts []string
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			mu.Lock()
			defer mu.Unlock()
			if op.Kind != faultfs.Read && (strings.Contains(op.Name, "delayMigration") || len(cuts) > 0 && strings.Contains(op.Name, "commitlog")) {
				cuts = append(cuts, filepath.Join(images, fmt.Sprint(op.N)))
				if err := disk.Crash(rand.New(rand.NewPCG(3, uint64(len(cuts)))), cuts[len(cuts)-1]); err != nil {
					t.Error(err)
				}
			}
			return nil
		})
		s := start(t, dir, c.wall, small, faulty, sidecar)
		c.add(0)
		disk.SetHook(nil)
		s.stop()
		if len(cuts) < 10 {
			t.Fatalf("only %d cuts", len(cuts))
		}
		upgraded := c.ms.Load()
		for _, cut := range cuts {
			c.ms.Store(upgraded)
			s := start(t, cut, c.wall, small, sidecar)
			c.add(time.Second)
			wantBodies(t, s.visible(), "plain", "overdue", "malformed")
			c.add(time.Minute)
			wantBodies(t, s.visible(), "plain", "overdue", "malformed", "level", "seconds", "millis", "time")
			s.stop()
		}
	})
}

func TestRetentionWaitsForTheMigration(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir, c := t.TempDir(), newClock()
		storeOfFirstRelease(t, dir, c)
		s := open(t, dir, c.wall, sidecar)
		if s.migration.hold(1<<20) == nil {
			t.Error("the log file may be deleted before its delayed messages are copied")
		}
		s.run()
		c.add(0)
		if err := s.migration.hold(1 << 20); err != nil || s.LocalCopies() != 4 {
			t.Errorf("after the migration: %v, %d copies", err, s.LocalCopies())
		}
	})
}

func TestPendingIsExactAfterAPowerCut(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir, image, c := t.TempDir(), filepath.Join(t.TempDir(), "cut"), newClock()
		disk, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		s := start(t, dir, c.wall, sidecar, func(o *Options, so *spool.Options) { o.FS, so.FS = disk, disk })
		s.send(in(time.Second, "first"), at(c.ms.Load()+3600_000, "second"))
		time.Sleep(syncInterval + saveInterval) // the counts are saved
		c.add(2 * time.Second)                  // the delivery is saved, and the counts are not
		if err := disk.Crash(rand.New(rand.NewPCG(1, 1)), image); err != nil {
			t.Fatal(err)
		}
		s = start(t, image, c.wall, sidecar)
		c.add(0)
		if got, want := s.Pending(func(string) bool { return true }), (Pending{1, 6 + recordOverhead}); got != want {
			t.Errorf("pending %+v, want %+v", got, want)
		}
		c.add(time.Hour)
		wantBodies(t, s.came(), "first", "second")
	})
}

func TestRelativeDelayOutlastsAClockThatIsSetForward(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var step atomic.Int64
		now := func() time.Time { return time.Now().Add(time.Duration(step.Load())) }
		s := start(t, t.TempDir(), sidecar, func(o *Options, so *spool.Options) { o.Now, so.Now = now, now })
		s.send(in(time.Minute, "relative"), at(now().UnixMilli()+60_000, "absolute"))
		for range 2 {
			time.Sleep(10 * time.Second)
			step.Add(int64(26 * 365 * 24 * time.Hour))
		}
		time.Sleep(40*time.Second - time.Millisecond)
		wantBodies(t, s.came(), "absolute")
		got := s.await(2)
		if _, marked := got[1].Property(duetime.PropertyNotBefore); marked || string(got[1].Body) != "relative" {
			t.Errorf("came %q with %q", got[1].Body, got[1].Properties)
		}
	})
}

func TestUnsetClockAcceptsAnAbsoluteTime(t *testing.T) {
	s := &Scheduler{o: Options{Now: func() time.Time { return time.Unix(60, 0) }, MaxDelay: 10 * 365 * 24 * time.Hour}}
	for year, accepted := range map[int]bool{1971: true, 2025: true, 2027: true, 2037: false} {
		m := at(time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli(), "later")
		if _, err := s.Accept(&m, true); (err == nil) != accepted {
			t.Errorf("a time in %d: %v, want accepted %t", year, err, accepted)
		}
	}
}

// FuzzAccept checks that a record is hidden exactly when it has a local copy, whatever a producer sends.
func FuzzAccept(f *testing.F) {
	for _, props := range []string{
		"DELAY=3", "DELAY=x", "TIMER_DELAY_SEC=5 TIMER_OUT_MS=1", "DELAY=-1 TIMER_DELAY_MS=99999999999999999",
		"TIMER_DELIVER_MS=1 TIMER_ENQUEUE_MS=1", "DELAY=2 TIMER_DELIVER_MS=x TIMER_OUT_MS=7", "SLUICE_NOT_BEFORE=p:9000 DELAY=1",
	} {
		f.Add([]byte(strings.NewReplacer("=", "\x01", " ", "\x02").Replace(props)), true)
	}
	c := newClock()
	scheduler := &Scheduler{o: Options{Now: c.now, MaxDelay: 24 * time.Hour}}
	f.Fuzz(func(t *testing.T, props []byte, forward bool) {
		m := mail("body")
		m.Properties = props
		local, err := scheduler.Accept(&m, forward)
		if err != nil || len(m.Properties) > message.MaxPropertiesLen {
			return
		}
		if hidden := (&store{t: t, Scheduler: scheduler}).hides(&m); hidden != (local != nil) {
			t.Fatalf("%q: hidden %t, local copy %t", m.Properties, hidden, local != nil)
		}
		if local != nil {
			text, _ := m.Property(message.PropertyTimerDeliverMillis)
			due, _ := strconv.ParseInt(text, 10, 64)
			if w := readWait(local.Properties, 0, 0); due <= c.ms.Load() || w.Due < due {
				t.Fatalf("%q: due at %d upstream and at %d locally", props, due, w.Due)
			}
		}
	})
}
