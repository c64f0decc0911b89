package mqttstate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	statefiles "github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestSessionsAreRestored(t *testing.T) {
	dir := t.TempDir()
	st, _ := open(t, Options{Dir: dir})
	st.SetFeed("commands", "7")
	a, b := st.Create("a", "alice", time.Hour), st.Create("b", "bob", time.Hour)
	must(t, st.saver.Save()) // the rest is appended
	a.SetPeer("10.0.0.1")
	a.Subscribe(Subscription{"x/#", 1, 0})
	a.Subscribe(Subscription{"x/#", 0x2e, 9})
	a.Subscribe(Subscription{"y", 1, 0})
	a.Unsubscribe("y")
	a.SetWill(&Will{Message: &Message{Name: "w", Topic: "wills", Payload: []byte("gone")}, Delay: time.Second, QoS: 1, Retain: true})
	m := &Message{Name: "x/1", Topic: "t", Payload: []byte("shared"), Properties: []byte("props")}
	a.Done(a.Enqueue(Delivery{Message: m, QoS: 1}))
	a.Sent(a.Enqueue(Delivery{Message: m, QoS: 1, Retain: true, SubscriptionIDs: []uint32{9, 300}}), 65535)
	released := b.Enqueue(Delivery{Message: m, QoS: 2})
	b.Enqueue(Delivery{Message: m, QoS: 2})
	b.Sent(released, 4)
	b.Released(released)
	b.BeginReceive(5, 77)
	b.Received(5, Location{"t", 2, 1 << 40})
	b.Received(6, Location{})
	b.EndReceive(6)
	b.Disconnect(time.Minute)
	must(t, st.saver.Save())

	const want = `a alice 10.0.0.1 1h0m0s [{x/# 46 9}] map[]
will w wills gone  1s 1 true
6 x/1 t shared props [9 300] 65535 1 true false
b bob  1m0s [] map[5:{2 77  {t 2 1099511627776} 0}]
8 - [] 4 2 false true
9 x/1 t shared props [] 0 2 false false
`
	for _, form := range []string{"journal", "snapshot"} {
		next, restored := open(t, Options{Dir: dir})
		if got := describe(restored.Sessions); got != want || restored.Feeds["commands"] != "7" || next.Mark() != st.Mark() {
			t.Fatalf("%s: got feeds %v, mark %q (was %q) and\n%swant\n%s", form, restored.Feeds, next.Mark(), st.Mark(), got, want)
		}
		if restored.Sessions[0].Deliveries[0].Message != restored.Sessions[1].Deliveries[1].Message {
			t.Errorf("%s: the sessions do not share their message", form)
		}
		s := restored.Sessions[1].Session
		id := s.Enqueue(Delivery{Message: &Message{}, QoS: 1})
		if s.Done(id); id <= 9 {
			t.Errorf("%s: a new delivery has the id %d", form, id)
		}
		next.SetFeed("commands", "7")
		must(t, next.saver.Save())
	}
	if n := bytes.Count(readFile(t, dir), m.Payload); n != 1 {
		t.Errorf("the payload is stored %d times", n)
	}
	if info, err := os.Stat(filepath.Join(dir, fileName)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("want a private file, got %v, %v", info, err)
	}
}

func TestNoFileWithoutSessions(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		st, fsys, dir := openFaulty(t)
		stop := run(t, st)
		expectNoWrites := func() {
			t.Helper()
			before := fsys.Ops()
			st.SetFeed("commands", "1")
			(*Session)(nil).Subscribe(Subscription{Filter: "#"})
			must(t, st.Sync(t.Context()))
			time.Sleep(3 * clockInterval)
			if files, _ := os.ReadDir(dir); fsys.Ops() != before || len(files) > 0 {
				t.Fatalf("%d operations, files %v", fsys.Ops()-before, files)
			}
		}
		expectNoWrites()
		s := st.Create("a", "", time.Hour)
		must(t, st.Sync(t.Context()))
		s.Delete()
		s.Enqueue(Delivery{Message: &Message{}, QoS: 1})
		must(t, st.Sync(t.Context()))
		expectNoWrites()
		stop()
		if st.Create("late", "", time.Hour); !errors.Is(st.Sync(t.Context()), statefiles.ErrStopped) {
			t.Error("Sync after the stop did not fail")
		}
	})
}

func TestChangesAreWrittenWithoutSync(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		st, fsys, dir := openFaulty(t)
		stop := run(t, st)
		w := newWorkload(st, 1)
		w.change(10)
		synctest.Sleep(commitDelay)
		if got := saved(t, cutPower(t, fsys, 0)); got != current(st) {
			t.Errorf("after the delay: %s", got)
		}
		w.change(10)
		if stop(); saved(t, dir) != current(st) {
			t.Error("the stop lost changes")
		}
	})
}

func TestOnlyMessagesAgeDuringDowntime(t *testing.T) {
	const uptime, lifetime = 3 * clockInterval, time.Hour
	for downtime, wantLifetime := range map[time.Duration]time.Duration{
		time.Minute: lifetime - uptime - time.Minute, 1000 * time.Hour: lifetime - uptime - 1000*time.Hour, -1000 * time.Hour: lifetime - uptime,
	} {
		fixture.Bubble(t, func(t *testing.T) {
			st, _, dir := openFaulty(t)
			run(t, st)
			time.Sleep(time.Minute)
			s := st.Create("a", "", time.Hour)
			s.Enqueue(Delivery{Message: &Message{Expires: time.Now().Add(lifetime)}, QoS: 1})
			s.Disconnect(time.Hour)
			must(t, st.Sync(t.Context()))
			synctest.Sleep(uptime)

			data, now := readFile(t, dir), time.Now().Add(downtime)
			loaded, _, err := readState(bytes.NewReader(data), int64(len(data)), now)
			must(t, err)
			got := loaded.export()[0]
			if away, left := now.Sub(got.Left), got.Deliveries[0].Message.Expires.Sub(now); away != uptime || left != wantLifetime {
				t.Errorf("downtime %v: away for %v, message has %v left; want %v, %v", downtime, away, left, uptime, wantLifetime)
			}
		})
	}
}

// A flush that does not return stands for a slave that does not confirm.
func TestBlockedFlushBlocksOnlySync(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		st, fsys, dir := openFaulty(t)
		run(t, st)
		s := st.Create("a", "", time.Hour)
		must(t, st.Sync(t.Context()))
		var flushes atomic.Int64
		unblock := make(chan struct{})
		fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Sync {
				flushes.Add(1)
				<-unblock
			}
			return nil
		})
		s.Connect(time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := st.Sync(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Sync returned %v during the flush", err)
		}
		payload := make([]byte, 1<<20)
		for range 100 {
			s.Done(s.Enqueue(Delivery{Message: &Message{Payload: payload}, QoS: 1}))
			if st.backlog.size() > maxBacklog {
				t.Errorf("the backlog has %d bytes", st.backlog.size())
			}
		}
		var callers sync.WaitGroup
		for i := range 20 {
			s.Subscribe(Subscription{Filter: fmt.Sprint(i)})
			callers.Go(func() {
				if err := st.Sync(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		close(unblock)
		if callers.Wait(); flushes.Load() != 2 || saved(t, dir) != current(st) {
			t.Errorf("%d flushes, want 2; saved %s", flushes.Load(), saved(t, dir))
		}
	})
}

func TestCommitNeverSplitsAGroup(t *testing.T) {
	st, _, _ := openFaulty(t)
	a, b := st.Create("a", "", time.Hour), st.Create("b", "", time.Hour)
	must(t, st.saver.Save())
	committed := make(chan error)
	st.Atomically(func() {
		a.Subscribe(Subscription{Filter: "first"})
		go func() { committed <- st.saver.Save() }()
		for st.group.TryRLock() { // until the commit waits
			st.group.RUnlock()
			time.Sleep(time.Millisecond)
		}
		b.Subscribe(Subscription{Filter: "second"})
	})
	must(t, <-committed)
	if got := saved(t, filepath.Dir(st.journal.path)); got != current(st) {
		t.Errorf("saved %s", got)
	}
}

func TestFileIsCompacted(t *testing.T) {
	dir := t.TempDir()
	st, _ := open(t, Options{Dir: dir})
	s, payload := st.Create("a", "", time.Hour), make([]byte, 1<<20)
	for range 12 {
		id := s.Enqueue(Delivery{Message: &Message{Payload: payload}, QoS: 1})
		must(t, st.saver.Save())
		s.Done(id)
		if st.journal.size > minGrowth+3<<20 || len(st.state.messages) > 0 {
			t.Fatalf("the file has %d bytes, and %d messages are in memory", st.journal.size, len(st.state.messages))
		}
	}
}

func TestSessionsOfTwoUsersWithOneClientIDAreKept(t *testing.T) {
	s := newState()
	s.apply(&change{kind: kindCreate, session: 1, name: "a", text: "bob"})
	s.apply(&change{kind: kindCreate, session: 2, name: "a", text: "alice"})
	if got := s.export(); len(got) != 2 || got[0].User != "alice" || got[1].User != "bob" {
		t.Errorf("got the sessions %+v, want those of alice and bob", got)
	}
}
