package spool

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// appendTo appends n messages of about 1 KiB to a queue, and commits and dispatches them.
func appendTo(t testing.TB, s *Spool, topic string, id int32, n int) {
	t.Helper()
	q := s.Queue(topic, id)
	for range n {
		var b Batch
		_, err := b.Add(q, msg(fmt.Sprintf("%s/%d/%d %01000d", topic, id, q.Tail().Next, s.End())))
		must(t, errors.Join(err, s.Append(&b)))
	}
	if s.o.Role == Standalone {
		runOnce(t, s)
	} else {
		commitAll(t, s)
	}
}

// expireAll ends the active segment of a spool in a synctest bubble, and deletes all earlier ones.
func expireAll(t *testing.T, s *Spool) {
	t.Helper()
	must(t, s.log.EndSegmentIf(func(*segment.Segment) bool { return true }))
	appendTo(t, s, "none", 0, 0)
	s.retention.NoteEnd()
	time.Sleep(2 * s.o.MaxAge)
	for range s.log.Segments().Segments() {
		runBackground(t, s)
	}
	if s.log.Base() != s.End() {
		t.Fatalf("the log has [%d, %d) after everything expired", s.log.Base(), s.End())
	}
}

// queueState returns the bounds and messages of all queues that have had any.
func queueState(t testing.TB, s *Spool) (state []string) {
	t.Helper()
	for q := range s.Queues() {
		var heads []string
		for _, body := range bodies(t, s, q) {
			heads = append(heads, strings.Replace(body, strings.Repeat("0", 990), "", 1))
		}
		state = append(state, fmt.Sprintf("%s/%d [%d, %d) %q", q.Topic(), q.ID(), q.Min(), q.Max(), heads))
	}
	slices.Sort(state)
	return state
}

func wantState(t testing.TB, s *Spool, want []string) {
	t.Helper()
	if got := queueState(t, s); !slices.Equal(got, want) || len(s.Losses()) > 0 {
		t.Fatalf("queues:\n%s\nwant:\n%s\nlosses: %v", strings.Join(got, "\n"), strings.Join(want, "\n"), s.Losses())
	}
}

// catchUp sends a follower all that its leader has.
func catchUp(t testing.TB, leader, follower *Spool) {
	t.Helper()
	must(t, errors.Join(follower.ApplyTombstones(leader.Tombstones()), follower.RetainAs(leader.Retained())))
	ship(t, leader, follower, 1<<20)
	commitAll(t, follower)
}

// leaderWithHistory returns a leader with retained records, an expired queue, a deleted topic and a log.
func leaderWithHistory(t *testing.T, o Options) *Spool {
	t.Helper()
	o.KeepUnread, o.QueueFileEntries, o.Dir = true, 8, t.TempDir()
	s := openRole(t, o, Leader)
	_, err := s.Cursor("reader", s.Queue("held", 0), 3)
	must(t, err)
	for range 3 {
		appendTo(t, s, "held", 0, 3)
		must(t, s.DeleteTopic("expired"))
		appendTo(t, s, "expired", 0, 16)
	}
	expireAll(t, s)
	appendTo(t, s, "held", 0, 2)
	appendTo(t, s, "new", 0, 20)
	if q := s.Queue("held", 0); q.Min() != 3 || len(s.log.Retained().Files()) == 0 {
		t.Fatalf("the retained queue starts at %d, in files %v", q.Min(), s.log.Retained().Files())
	}
	return s
}

func seedOf(t testing.TB, leader *Spool) []byte {
	t.Helper()
	var seed bytes.Buffer
	_, err := leader.WriteSeed(t.Context(), &seed)
	must(t, err)
	return seed.Bytes()
}

// wantSeedable seeds a store, which must then follow the leader also after a restart.
func wantSeedable(t *testing.T, o Options, leader *Spool, seed []byte) {
	t.Helper()
	s, err := OpenSeeded(o, bytes.NewReader(seed))
	must(t, err)
	must(t, s.Close())
	s = openRole(t, o, Follower)
	catchUp(t, leader, s)
	if got, want := queueState(t, s), queueState(t, leader); !slices.Equal(got, want) {
		t.Fatalf("queues %q, want %q", got, want)
	}
	must(t, s.stop())
}

func TestSeedingSurvivesFaultsSample(t *testing.T) {
	fixture.Slow(t)
	seedingFaults(t, 23)
}

// eachFault runs open on copies of a store. It calls check with what a power cut before every stride-th
// change leaves, and with what a failure of that change leaves. done says that open had succeeded.
func eachFault(t *testing.T, o Options, stride int, open func(Options) (*Spool, error), check func(o Options, done bool)) {
	t.Helper()
	store := truncation{o: o}
	faulty, disk := store.onFaultyDisk(t)
	var cuts []Options
	var calls []int
	changes := 0
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind != faultfs.Read && op.Kind != faultfs.Map {
			if changes++; changes%stride == 0 {
				cuts, calls = append(cuts, cutPower(t, disk, faulty, uint64(op.N))), append(calls, op.N)
			}
		}
		return nil
	})
	s, err := open(faulty)
	must(t, err)
	disk.SetHook(nil)
	check(cutPower(t, disk, faulty, 0), true)
	must(t, s.Close())
	for i, cut := range cuts {
		check(cut, false)
		faulty, disk := store.onFaultyDisk(t)
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.N == calls[i] {
				return &faultfs.Fault{Err: []error{syscall.EIO, syscall.ENOSPC}[i%2]}
			}
			return nil
		})
		s, err := open(faulty)
		if disk.SetHook(nil); err == nil {
			must(t, s.Close())
		}
		faulty.FS = o.FS
		check(faulty, err == nil)
	}
}

func eachLayout(t *testing.T, test func(t *testing.T, o Options)) {
	for _, packed := range []bool{false, true} {
		t.Run(fmt.Sprint("packed=", packed), func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				o := testOptions(t, t.TempDir())
				o.PackQueues, o.SegmentBytes, o.QueueFileEntries = packed, 16<<10, 8
				test(t, o)
			})
		})
	}
}

func seedingFaults(t *testing.T, stride int) {
	eachLayout(t, func(t *testing.T, o Options) {
		leader, old := leaderWithHistory(t, o), leaderWithHistory(t, o)
		must(t, errors.Join(old.DeleteTopic("new"), old.Close(), os.RemoveAll(filepath.Join(old.o.Dir, "ballast"))))
		seed := seedOf(t, leader)
		o.Dir = old.o.Dir
		eachFault(t, o, stride, func(o Options) (*Spool, error) { return OpenSeeded(o, bytes.NewReader(seed)) }, func(o Options, done bool) {
			s := openRole(t, o, Follower)
			if done {
				catchUp(t, leader, s)
				wantState(t, s, queueState(t, leader))
			}
			must(t, s.Close())
			wantSeedable(t, o, leader, seed)
		})
	})
}

func TestInvalidSeedIsRejected(t *testing.T) {
	fixture.Slow(t)
	eachLayout(t, func(t *testing.T, o Options) {
		leader := leaderWithHistory(t, o)
		seed := seedOf(t, leader)
		s := openRole(t, o, Standalone)
		appendTo(t, s, "own", 0, 2)
		own := queueState(t, s)
		must(t, s.Close())
		flipped := func(at int) []byte {
			b := slices.Clone(seed)
			b[at] ^= 1
			return b
		}
		for i, bad := range [][]byte{nil, flipped(9), flipped(len(seed) / 2), flipped(len(seed) - 6), seed[:len(seed)/2], seed[:len(seed)-1], append(slices.Clone(seed), 0)} {
			if _, err := OpenSeeded(o, bytes.NewReader(bad)); err == nil || !strings.Contains(err.Error(), "cannot read the seed") {
				t.Fatalf("seed %d: %v", i, err)
			}
			if s := openRole(t, o, Standalone); i < 2 { // the header is invalid
				wantState(t, s, own)
				must(t, s.Close())
			} else {
				must(t, s.Close())
			}
		}
		wantSeedable(t, o, leader, seed)
		if findings, _ := inspect(t, o.Dir); len(findings) > 0 {
			t.Errorf("the offline check finds %q", findings)
		}
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func TestSeedFollowsRetention(t *testing.T) {
	fixture.Slow(t)
	eachLayout(t, func(t *testing.T, o Options) {
		leader := leaderWithHistory(t, o)
		q := leader.Queue("held", 0)
		for range 10 { // more than the seed's buffer
			appendTo(t, leader, "held", 0, 9)
			appendTo(t, leader, "expired", 0, 20)
		}
		expireAll(t, leader)
		var seed bytes.Buffer
		var out io.Writer = writerFunc(func(b []byte) (int, error) {
			if seed.Len() == 0 {
				q.Cursors()[0].Advance(40)
				must(t, errors.Join(leader.queues.Cursors().Save(), leader.DeleteTopic("new")))
				appendTo(t, leader, "held", 0, 2)
				appendTo(t, leader, "new", 0, 30)
				expireAll(t, leader)
			}
			return seed.Write(b)
		})
		before := leader.log.Base()
		if start, err := leader.WriteSeed(t.Context(), out); err != nil || start != leader.End() || start == before {
			t.Fatalf("the seed starts at %d, want %d instead of %d: %v", start, leader.End(), before, err)
		}
		wantSeedable(t, o, leader, seed.Bytes())
		if findings, _ := inspect(t, o.Dir); len(findings) > 0 {
			t.Errorf("the offline check finds %q", findings)
		}
	})
}

func TestRewindingSurvivesFaultsSample(t *testing.T) {
	fixture.Slow(t)
	rewindingFaults(t, 23)
}

// rewindingFaults rewinds a former leader that has deleted two topics, and appended, on its own.
func rewindingFaults(t *testing.T, stride int) {
	eachLayout(t, func(t *testing.T, o Options) {
		old := openRole(t, o, Leader)
		old.dir.HasBallast.Store(true)
		for _, topic := range []string{"twice", "once", "later"} {
			appendTo(t, old, topic, 0, 10)
		}
		must(t, old.DeleteTopic("twice"))
		appendTo(t, old, "twice", 0, 3)
		other := o
		other.Dir = t.TempDir()
		leader := openRole(t, other, Follower)
		catchUp(t, old, leader)
		end := leader.End()
		must(t, errors.Join(leader.Close(), old.DeleteTopic("once")))
		appendTo(t, old, "once", 0, 20)
		must(t, errors.Join(old.DeleteTopic("twice"), old.Close()))
		leader = openRole(t, other, Leader)
		appendTo(t, leader, "once", 0, 2)
		must(t, leader.DeleteTopic("later"))
		rewind := func(o Options) (*Spool, error) { return OpenRewound(o, end, leader.Tombstones(), 0) }
		eachFault(t, o, stride, rewind, func(o Options, done bool) {
			s := openRole(t, o, Follower)
			// The caller rewinds again only if it sees a reason.
			if extra := s.ExtraTombstones(leader.Tombstones(), 0); s.End() != end || len(extra) > 0 {
				if done {
					t.Fatalf("the rewound log ends at %d, with extra tombstones %v", s.End(), extra)
				}
				must(t, s.Close())
				var err error
				s, err = rewind(o)
				must(t, err)
			}
			catchUp(t, leader, s)
			wantState(t, s, queueState(t, leader))
			must(t, s.Close())
		})
	})
}

func TestRewindingNeedsSeed(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		s := leaderWithHistory(t, o)
		shared, start, end := s.Tombstones(), s.log.Base(), s.End()
		must(t, s.DeleteTopic("held"))
		appendTo(t, s, "new", 0, 1)
		want := queueState(t, s)
		must(t, s.Close())
		if _, err := OpenRewound(s.o, end, shared, start); !errors.Is(err, ErrNeedsSeed) {
			t.Errorf("with a deletion to undo: %v", err)
		}
		if _, err := OpenRewound(s.o, 0, s.Tombstones(), 0); !errors.Is(err, ErrNeedsSeed) {
			t.Errorf("before the log's start: %v", err)
		}
		s = openRole(t, s.o, Leader)
		commitAll(t, s)
		wantState(t, s, want)
	})
}
