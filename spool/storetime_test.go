package spool

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
)

func TestStoreTimeFollowsTheClockBack(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var host hostclock.Host
		var times []int64
		o := testOptions(t, t.TempDir())
		for _, steps := range [][]time.Duration{{0, -20 * time.Second, time.Hour}, {-30 * time.Minute, 0, -5 * time.Second}} {
			o.Clock = host.Boot()
			s := mustOpen(t, o)
			q := s.Queue("t", 0)
			for _, ahead := range steps {
				host.Set(ahead)
				for range 3 {
					time.Sleep(time.Second)
					times = append(times, host.Now().UnixMilli())
					put(t, s, q, "m")
				}
			}
			drain(t, s)
			for i, ms := range times {
				first, last := slices.IndexFunc(times, func(other int64) bool { return other >= ms }), len(times)-1
				for times[last] > ms {
					last--
				}
				got := [3]int64{s.StoreTime(q, int64(i)), s.OffsetByTime(q, ms, false), s.OffsetByTime(q, ms, true)}
				if want := [3]int64{ms, int64(first), int64(last)}; got != want {
					t.Errorf("message %d: store time and searches %v, want %v", i, got, want)
				}
			}
			must(t, s.Close())
		}
	})
}

// A clock that keeps stepping back costs few files, and never the space that messages need.
func TestStoreTimesDifferWithoutNewSegments(t *testing.T) {
	for _, limit := range []int64{0, 2} {
		fixture.Bubble(t, func(t *testing.T) {
			var host hostclock.Host
			o := testOptions(t, t.TempDir())
			o.Clock, o.KeepUnread, o.MaxBytes = host.Boot(), true, limit*o.SegmentBytes
			s := mustOpen(t, o)
			q := s.Queue("t", 0)
			_, err := s.Cursor("up", q, 0)
			must(t, err)
			for range 6 {
				put(t, s, q, strings.Repeat("x", int(o.SegmentBytes/5)))
			}
			seen := map[int64]bool{}
			for i := range 30 {
				host.Set(-time.Duration(i) * time.Minute)
				put(t, s, q, "m")
				drain(t, s)
				seen[s.StoreTime(q, q.Max()-1)] = true
			}
			if _, end, _ := s.Extent(); len(seen) != 30 || end/o.SegmentBytes > 17 || s.Writable() != nil {
				t.Errorf("%d times in %d segments: %v", len(seen), end/o.SegmentBytes+1, s.Writable())
			}
			must(t, s.Close())
		})
	}
}
