package delay

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// flood stores other messages until the log has moved on by so many bytes. Producers that
// are refused try again.
func flood(t *testing.T, s *store, bytes int64) (refused int) {
	t.Helper()
	q := s.spool.Queue("other", 0)
	var b spool.Batch
	for end := s.spool.Stats().MaxOffset + bytes; s.spool.Stats().MaxOffset < end; {
		b.Reset()
		m := mail(string(make([]byte, 2000)))
		if _, err := b.Add(q, &m); err != nil {
			t.Fatal(err)
		}
		err := s.spool.Append(&b)
		if errors.Is(err, spool.ErrFull) {
			refused++
			time.Sleep(100 * time.Millisecond)
			continue
		}
		if err == nil {
			err = s.spool.WaitDurable(t.Context(), b.End())
		}
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return refused
}

// TestRetentionKeepsWhatWaits: a message waits for years in a log that keeps 256 KiB, as
// does a recall, and each comes once. Producers are not refused for it.
func TestRetentionKeepsWhatWaits(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := newClock()
		limited := func(_ *Options, so *spool.Options) { so.SegmentBytes, so.MaxBytes = 64<<10, 256<<10 }
		dir := t.TempDir()
		disk, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		s := start(t, dir, c.wall, limited, func(o *Options, so *spool.Options) { o.FS, so.FS = disk, disk })
		const year = 365 * 24 * time.Hour
		var want []string
		for i := range 40 {
			want = append(want, fmt.Sprint(i))
			s.send(at(c.ms.Load()+year.Milliseconds()+int64(10*i), want[i]))
		}
		s.send(mail("level", message.PropertyDelay, "18"), at(c.ms.Load()+year.Milliseconds(), "taken back"))
		h := message.RecallHandle{Topic: "t", Time: outOf(c.ms.Load()+year.Milliseconds(), false) + 1, UniqueKey: "key-taken back"}
		if o, err := s.Recall(t.Context(), h, time.Now(), host); err != nil || o != Recalled {
			t.Fatalf("recall: %v, %v", o, err)
		}
		refused, rng := 0, rand.New(rand.NewPCG(3, 4))
		for i := range 6 {
			refused += flood(t, s, 300<<10)
			if begin := s.spool.Stats().MinOffset; begin == 0 {
				t.Fatal("nothing was deleted")
			}
			cut := filepath.Join(t.TempDir(), "cut")
			if err := disk.Crash(rng, cut); err != nil {
				t.Fatal(err)
			}
			later := newClock()
			again := start(t, cut, later.wall, limited)
			if i%2 == 1 {
				flood(t, again, 300<<10)
			}
			wantAfterYear(t, again, later, want)
			again.stop()
			_ = os.RemoveAll(cut)
		}
		if refused > 0 {
			t.Errorf("%d sends were refused", refused)
		}
		wantAfterYear(t, s, c, want)
	})
}

func wantAfterYear(t *testing.T, s *store, c *clock, want []string) {
	t.Helper()
	began := c.ms.Load()
	wantBodies(t, s.came())
	c.add(2*time.Hour + time.Second)
	wantBodies(t, s.came(), "level")
	c.set(began + (365*24*time.Hour - time.Second).Milliseconds())
	wantBodies(t, s.came(), "level")
	c.add(10 * time.Second)
	wantBodies(t, s.came(), append([]string{"level"}, want...)...)
}

// TestFullDiskIsEmptied: a disk that is nearly full gets its room back though messages wait in
// the oldest file, and those that are due meanwhile come.
func TestFullDiskIsEmptied(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir, c := t.TempDir(), newClock()
		disk, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		s := start(t, dir, c.wall, func(o *Options, so *spool.Options) { o.FS, so.FS, so.SegmentBytes = disk, disk, 64<<10 })
		s.send(at(c.ms.Load()+3600_000, "later"), at(c.ms.Load()+5000, "soon"), mail("level", message.PropertyDelay, "18"))
		flood(t, s, 256<<10)
		disk.SetFree(8e9) // of 1 TB, of which 1 % is the reserve
		time.Sleep(3 * time.Second)
		if err := s.spool.Writable(); !errors.Is(err, spool.ErrFull) {
			t.Fatalf("the disk is nearly full: %v", err)
		}
		c.add(5 * time.Second)
		wantBodies(t, s.came(), "soon")
		time.Sleep(10 * time.Second)
		if st := s.spool.Stats(); st.Segments != 1 {
			t.Errorf("%d files are left: %v", st.Segments, st.Refusing)
		}
		c.add(3 * time.Hour)
		wantBodies(t, s.came(), "soon", "later", "level")
	})
}

// TestStoreFullOfWhatWaits: a log that has nothing but messages that wait refuses others, and
// does not write all of them anew again and again. They come, and then there is room.
func TestStoreFullOfWhatWaits(t *testing.T) {
	fixture.Slow(t)
	for _, kind := range []string{"timer", "level"} {
		fixture.Bubble(t, func(t *testing.T) {
			c := newClock()
			s := start(t, t.TempDir(), c.wall, func(_ *Options, so *spool.Options) { so.SegmentBytes, so.MaxBytes = 2<<20, 8<<20 })
			sent := 0
			fill := func() error {
				for {
					var b spool.Batch
					for i := range 100 {
						m := at(c.ms.Load()+3600_000*int64(1+i%2*8760), fmt.Sprint(sent+i))
						if kind == "level" {
							m = mail(fmt.Sprint(sent+i), message.PropertyDelay, "17")
						}
						if err := s.SetAside(&m); err != nil {
							return err
						}
						if _, err := b.Add(s.spool.Queue(m.Topic, m.QueueID), &m); err != nil {
							return err
						}
					}
					if err := errors.Join(b.Join(), s.spool.Append(&b)); err != nil {
						return err
					}
					sent += 100
					time.Sleep(10 * time.Millisecond)
				}
			}
			for range 10 {
				if err := fill(); !errors.Is(err, spool.ErrFull) {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
			}
			before := s.spool.Stats().MaxOffset
			for range 600 {
				time.Sleep(time.Second)
				_ = fill()
			}
			if wrote := s.spool.Stats().MaxOffset - before; wrote > 24<<20 {
				t.Errorf("%s: %d bytes were written in ten minutes, %d messages wait", kind, wrote, sent)
			}
			c.add(2 * time.Hour)
			time.Sleep(time.Minute)
			if kind == "timer" { // half of them
				if got := s.spool.Queue("t", 0).Max(); got != int64(sent/2) {
					t.Errorf("%d of %d messages came", got, sent/2)
				}
				c.add(366 * 24 * time.Hour)
				time.Sleep(time.Minute)
			}
			if got := s.spool.Queue("t", 0).Max(); got != int64(sent) {
				t.Errorf("%s: %d of %d messages came", kind, got, sent)
			}
			if err := s.spool.Writable(); err != nil {
				t.Error(err)
			}
		})
	}
}
