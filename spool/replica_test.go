package spool

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openRole opens a spool that is not running and closes it at the end of the test.
func openRole(t testing.TB, o Options, role Role) *Spool {
	t.Helper()
	o.Role = role
	s := mustOpen(t, o)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// appendKeyed appends messages [from, to) as putKeyed does, but waits for nothing. It returns their log offsets.
func appendKeyed(t testing.TB, s *Spool, from, to int) (offsets []int64) {
	t.Helper()
	for i := from; i < to; i++ {
		m := msg(strconv.Itoa(i))
		m.SetProperty(message.PropertyUniqueKey, fmt.Sprintf("U%d", i))
		m.SetProperty(message.PropertyKeys, "all")
		var b Batch
		_, err := b.Add(s.Queue("keyed", 0), m)
		must(t, errors.Join(err, s.Append(&b)))
		offsets = append(offsets, b.Result(0).PhysicalOffset)
	}
	return offsets
}

func numbers(from, to int) (texts []string) {
	for i := from; i < to; i++ {
		texts = append(texts, strconv.Itoa(i))
	}
	return texts
}

// ship copies the rest of a leader's log to a follower, in pieces of at most maxBytes.
func ship(t testing.TB, leader, follower *Spool, maxBytes int) {
	t.Helper()
	for follower.log.End() < leader.log.End() {
		shipOnce(t, leader, follower, maxBytes)
	}
}

func shipOnce(t testing.TB, leader, follower *Spool, maxBytes int) {
	t.Helper()
	from := follower.log.End()
	data, next, err := leader.ReadRaw(nil, from, maxBytes)
	must(t, err)
	end, err := follower.AppendRaw(from, data)
	if must(t, err); end != next {
		t.Fatalf("the follower ends at %d after data up to %d", end, next)
	}
}

// commitAll flushes and commits a replicated spool's whole log, and dispatches it.
func commitAll(t testing.TB, s *Spool) {
	t.Helper()
	end, err := s.FlushLocal(t.Context())
	must(t, errors.Join(err, s.Commit(end)))
	drain(t, s)
}

// wantVisible checks that every way of reading a running spool finds exactly the first n messages of appendKeyed.
func wantVisible(t *testing.T, s *Spool, offsets []int64, n int) {
	t.Helper()
	must(t, s.AwaitDispatch(t.Context()))
	want := numbers(0, n)
	var scanned []string
	must(t, s.EachRecord(0, func(v *message.View) bool {
		scanned = append(scanned, string(v.Body()))
		return true
	}))
	for reader, got := range map[string][]string{"Read": bodies(t, s, s.Queue("keyed", 0)), "EachRecord": scanned, "Find": found(t, s, "all", AnyKey)} {
		if !slices.Equal(got, want) {
			t.Errorf("%s sees %d messages, want %d", reader, len(got), n)
		}
	}
	for i, offset := range offsets {
		var records Records
		if err := s.ReadAt(offset, &records); (err == nil) != (i < n) {
			t.Errorf("ReadAt of message %d with %d committed: %v", i, n, err)
		}
		records.Release()
	}
}

func eachKindOfStore(t *testing.T, test func(t *testing.T, o Options)) {
	for _, mode := range []FlushMode{FlushSync, FlushAsync} {
		for _, packed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v/packed=%v", mode, packed), func(t *testing.T) {
				fixture.Bubble(t, func(t *testing.T) {
					o := testOptions(t, t.TempDir())
					o.Flush, o.PackQueues, o.SegmentBytes = mode, packed, 16<<10
					test(t, o)
				})
			})
		}
	}
}

func TestCommittedOffsetBoundsEveryReader(t *testing.T) {
	fixture.Slow(t)
	eachKindOfStore(t, func(t *testing.T, o Options) {
		s := openRole(t, o, Leader)
		start(t, s)
		offsets := appendKeyed(t, s, 0, 300)
		waits := make(chan error, 3)
		go func() { waits <- s.WaitDurable(t.Context(), offsets[200]) }()
		go func() { waits <- s.FlushTo(t.Context(), offsets[200]) }()
		go func() { waits <- s.Queue("keyed", 0).Wait(t.Context(), 199) }()
		for _, n := range []int{0, 1, 199} {
			must(t, s.Commit(offsets[n]))
			time.Sleep(time.Minute)
			if wantVisible(t, s, offsets, n); len(waits) > 0 || s.Durable() != offsets[n] || s.Committed() != offsets[n] {
				t.Fatalf("with %d committed: %d waits ended, durable %d, committed %d", n, len(waits), s.Durable(), s.Committed())
			}
		}
		must(t, errors.Join(s.Commit(offsets[200]), s.Commit(offsets[5]), <-waits, <-waits, <-waits))
		wantVisible(t, s, offsets, 200)
	})
}

func TestCommitRejectsImpossibleOffsets(t *testing.T) {
	s := openRole(t, testOptions(t, t.TempDir()), Leader)
	offsets := appendKeyed(t, s, 0, 3)
	for _, offset := range []int64{offsets[1] + 1, offsets[2] - 8, s.log.End() + 1, math.MaxInt64} {
		if err := s.Commit(offset); !errors.Is(err, ErrNoBoundary) {
			t.Errorf("Commit(%d): %v", offset, err)
		}
	}
	if _, err := s.FlushLocal(t.Context()); err != nil || s.Committed() != 0 {
		t.Errorf("committed %d, flush: %v", s.Committed(), err)
	}
	if err := openRole(t, testOptions(t, t.TempDir()), Standalone).Commit(0); err == nil {
		t.Error("a standalone spool accepted Commit")
	}
}

// Uncommitted records survive a restart, keep their queue offsets and stay hidden.
func TestUncommittedRecordsStayHiddenAfterARestart(t *testing.T) {
	fixture.Slow(t)
	for _, end := range []string{"shutdown", "crash", "lost queues"} {
		t.Run(end, func(t *testing.T) {
			eachKindOfStore(t, func(t *testing.T, o Options) {
				s := openRole(t, o, Leader)
				offsets := appendKeyed(t, s, 0, 300)
				must(t, errors.Join(s.Commit(offsets[120]), s.checkpoints.CatchUp(), s.Commit(offsets[150]), s.queues.DispatchAll()))
				c, err := s.Cursor("reader", s.Queue("keyed", 0), 150)
				must(t, errors.Join(err, s.queues.Cursors().Save()))
				visible := 120
				if shutDown(t, s, end == "shutdown"); end == "shutdown" {
					visible = 150
				} else if end == "lost queues" {
					must(t, errors.Join(os.RemoveAll(filepath.Join(o.Dir, consumequeue.FilesDir)), os.RemoveAll(filepath.Join(o.Dir, consumequeue.PackedDir))))
					must(t, os.Mkdir(filepath.Join(o.Dir, consumequeue.FilesDir), 0o755))
				}
				s = openRole(t, o, Leader)
				start(t, s)
				wantVisible(t, s, offsets, visible)
				if got := s.Cursors(); len(got) != 1 || got[0].Offset != c.Offset() {
					t.Errorf("cursors after the restart: %+v", got)
				}
				offsets = append(offsets, appendKeyed(t, s, 300, 310)...)
				commitAll(t, s)
				if wantVisible(t, s, offsets, 310); len(s.Losses()) > 0 || s.log.CRCFrom() != 0 {
					t.Errorf("losses %v; record CRCs are required from %d", s.Losses(), s.log.CRCFrom())
				}
			})
		})
	}
}

func TestShutdownEndsWaitsForReplicas(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := openRole(t, testOptions(t, t.TempDir()), Leader)
		stop := start(t, s)
		waits := make(chan error, 2)
		go func() { waits <- s.WaitAppended(context.Background(), 0) }()
		if synctest.Wait(); len(waits) > 0 {
			t.Fatal("WaitAppended returned on an empty log")
		}
		appendKeyed(t, s, 0, 1)
		must(t, <-waits)
		go func() { waits <- s.WaitAppended(context.Background(), s.log.End()) }()
		go func() { waits <- s.WaitDurable(context.Background(), s.log.End()) }()
		synctest.Wait()
		stop()
		for range 2 {
			if err := <-waits; !errors.Is(err, ErrClosed) {
				t.Errorf("a wait ended with %v", err)
			}
		}
	})
}

func TestRetentionKeepsWhatUncommittedRecordsNeed(t *testing.T) {
	s := openRole(t, limitedOptions(t), Leader)
	offsets := appendKeyed(t, s, 0, 300)
	if err := s.retention.RetireOldest(); !errors.Is(err, ErrFull) {
		t.Fatalf("deleting uncommitted records: %v", err)
	}
	var b Batch
	b.ReplaceOlder()
	_, err := b.Add(s.Queue("copies", 0), msg("copy"))
	must(t, errors.Join(err, s.Append(&b), s.Commit(offsets[299])))
	if err := s.retention.RetireOldest(); !errors.Is(err, ErrFull) {
		t.Fatalf("deleting records whose copy is uncommitted: %v", err)
	}
	must(t, errors.Join(s.Commit(b.End()), s.retention.RetireOldest()))
}

func TestOnlyAFollowerAcceptsRawDataAndNothingElse(t *testing.T) {
	leader, follower := openRole(t, testOptions(t, t.TempDir()), Leader), openRole(t, testOptions(t, t.TempDir()), Follower)
	if _, err := tryPut(t, follower, follower.Queue("keyed", 0), "x"); !errors.Is(err, ErrFollower) {
		t.Errorf("Append to a follower: %v", err)
	}
	appendKeyed(t, leader, 0, 2)
	data, _, err := leader.ReadRaw(nil, 0, 1<<20)
	must(t, err)
	other := openRole(t, testOptions(t, t.TempDir()), Leader)
	if end, err := other.AppendRaw(0, data); err == nil || end != 0 {
		t.Errorf("AppendRaw to a leader: end %d, %v", end, err)
	}
}

// A follower that is reopened as a standalone spool continues its leader's queues, index and store times.
func TestPromotedFollowerContinues(t *testing.T) {
	eachKindOfStore(t, func(t *testing.T, o Options) {
		leader := openRole(t, o, Standalone)
		offsets := appendKeyed(t, leader, 0, 300)
		must(t, putLight(t, leader, "light", "%LMQ%a"))
		o.Dir = t.TempDir()
		follower := openRole(t, o, Follower)
		ship(t, leader, follower, 5000)
		shutDown(t, follower, false)
		newest := leader.StoreTime(leader.Queue("keyed", 0), 299)
		o.Now = func() time.Time { return time.UnixMilli(newest - 500) }
		s := openRole(t, o, Standalone)
		start(t, s)
		must(t, putLight(t, s, "later", "%LMQ%a"))
		appendKeyed(t, s, 300, 301)
		must(t, s.Flush(t.Context()))
		q := s.Queue("keyed", 0)
		if got := found(t, s, "all", AnyKey); !slices.Equal(got, numbers(0, 301)) || !slices.Equal(bodies(t, s, q), got) {
			t.Errorf("%d messages found by key, %d in the queue", len(got), q.Max())
		}
		if got := bodies(t, s, s.Queue("%LMQ%a", 0)); !slices.Equal(got, []string{"light", "later"}) || s.StoreTime(q, 300) < s.StoreTime(q, 299) {
			t.Errorf("light queue %q; store times %d, then %d", got, s.StoreTime(q, 299), s.StoreTime(q, 300))
		}
		if entries, _ := s.Entries(q, 299, 1); entries[0].LogOffset != offsets[299] {
			t.Errorf("message 299 is at %d, on the leader at %d", entries[0].LogOffset, offsets[299])
		}
	})
}

// A flipped bit anywhere in the leader's log costs the follower at most the record that it hit.
func TestFollowerGetsPastDamage(t *testing.T) {
	fixture.Slow(t)
	o := testOptions(t, t.TempDir())
	o.SegmentBytes = 16 << 10
	leader := openRole(t, o, Standalone)
	const n = 120
	appendKeyed(t, leader, 0, n)
	file := globSorted(t, o.Dir, "commitlog", "*")[0]
	data, err := os.ReadFile(file)
	must(t, err)
	for at := len(data) - 500; at < len(data); at += 7 { // the last records, and the blank one
		overwrite(t, file, at, []byte{data[at] ^ 1<<(at%8)})
		o.Dir = t.TempDir()
		follower := openRole(t, o, Follower)
		ship(t, leader, follower, 1000)
		commitAll(t, follower)
		got := bodies(t, follower, follower.Queue("keyed", 0))
		missing := slices.DeleteFunc(numbers(0, n), func(body string) bool { return slices.Contains(got, body) })
		if len(missing) > 1 || len(got)+len(missing) != n || len(follower.Losses()) != len(missing) {
			t.Errorf("byte %d: %d messages read, %q missing, losses %v", at, len(got), missing, follower.Losses())
		}
		must(t, follower.Close())
		overwrite(t, file, at, data[at:at+1])
	}
}
