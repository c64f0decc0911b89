package spool

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment"
)

// A watchedDisk counts the instants at which the store asks for its free space.
type watchedDisk struct {
	segment.FS
	full         atomic.Bool
	last, checks atomic.Int64
}

func (d *watchedDisk) Space(string) (free, total int64, err error) {
	if now := time.Now().UnixNano(); d.last.Swap(now) != now {
		d.checks.Add(1)
	}
	if d.full.Load() {
		return 0, 1 << 40, nil
	}
	return 1 << 39, 1 << 40, nil
}

func TestAnIdleStoreChecksItsDiskSeldomButBeforeAnAppend(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		disk, o := &watchedDisk{FS: testfs.New()}, testOptions(t, t.TempDir())
		o.FS = disk
		s := mustOpen(t, o)
		defer start(t, s)()
		q := s.Queue("T", 0)
		put(t, s, q, "first")
		time.Sleep(2*wake.IdleInterval + time.Second/2)
		disk.checks.Store(0)
		time.Sleep(20 * wake.IdleInterval)
		if n := disk.checks.Load(); n != 20 {
			t.Errorf("the disk was checked %d times, want 20", n)
		}

		disk.full.Store(true)
		var b Batch
		if _, err := b.Add(q, msg("second")); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := s.Append(&b); !errors.Is(err, ErrFull) || time.Since(began) > 0 {
			t.Errorf("an append to a disk that filled meanwhile returned %v after %v", err, time.Since(began))
		}
		time.Sleep(4 * wake.IdleInterval)
		disk.full.Store(false)
		time.Sleep(time.Second)
		put(t, s, q, "third")
	})
}

func TestSlowCursorCausesNoFurtherPass(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		disk, o := &watchedDisk{FS: testfs.New()}, testOptions(t, t.TempDir())
		o.FS = disk
		s := mustOpen(t, o)
		defer start(t, s)()
		q := s.Queue("T", 0)
		appendTo(t, s, "T", 0, 10)
		c, err := s.Cursor("reader", q, 0)
		must(t, err)
		time.Sleep(2*time.Second + time.Second/3)
		disk.checks.Store(0)
		for offset := range int64(10) {
			c.Advance(offset + 1)
			time.Sleep(2 * time.Second)
			if c.Durable() != offset+1 {
				t.Fatalf("the cursor is saved at %d, want %d", c.Durable(), offset+1)
			}
		}
		if n := disk.checks.Load(); n != 20 {
			t.Errorf("the disk was checked %d times in 20 s, want 20", n)
		}
	})
}
