package pop

import (
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestAgenda(t *testing.T) {
	var a agenda[*check]
	var in []*check
	rng := rand.New(rand.NewPCG(1, 2))
	for step := range 20_000 {
		if len(in) == 0 || rng.IntN(5) < 3 && step < 10_000 {
			c := &check{due: time.Duration(rng.IntN(1000))}
			a.add(c)
			in = append(in, c)
		} else {
			i := rng.IntN(len(in))
			a.remove(in[i])
			if in[i].at != notInAgenda {
				t.Fatal("a removed entry is in it still")
			}
			a.remove(in[i]) // twice is nothing
			in = slices.Delete(in, i, i+1)
		}
		for i, c := range a.entries {
			if int(c.at) != i || i > 0 && a.entries[(i-1)/2].due > c.due {
				t.Fatalf("step %d: entry %d is out of order", step, i)
			}
		}
		if len(a.entries) != len(in) {
			t.Fatalf("step %d: %d entries, want %d", step, len(a.entries), len(in))
		}
	}
}

// popped puts a check point of n messages into a table.
func popped(t *inflight, p place, start int64, popTime int64, n int, invisible time.Duration) *check {
	l := t.enter(p)
	defer t.leave(l)
	c := &check{delivery: delivery{l, start, popTime}, due: t.now() + invisible, left: 1<<n - 1}
	if !t.add(c, start+int64(n)) {
		return nil
	}
	return c
}

// TestNothingStaysOfWhatEnds (fault F74): hundreds of thousands of deliveries leave a table as it was.
func TestNothingStaysOfWhatEnds(t *testing.T) {
	fixture.Slow(t)
	table := newInflight(1000, new(wake.Activity))
	k := keeper{inflight: table, now: time.Now}
	if err := k.open(segment.OS(), filepath.Join(t.TempDir(), "f"), slog.New(slog.DiscardHandler), nil); err != nil {
		t.Fatal(err)
	}
	p := place{"T", "g", 0}
	for i := range int64(300_000) {
		c := popped(table, p, i, i, 2, time.Minute)
		switch i % 3 {
		case 0:
			table.ack(p, i, i, i)
			table.ack(p, i, i, i+1)
		case 1:
			table.undo(c)
		case 2:
			if _, ok, err := table.change(p, i, i, i, i, 0, false); !ok || err != nil {
				t.Fatal(ok, err)
			}
			table.ack(p, i, i, i+1)
			table.done(table.due(32))
		}
		if i%1000 == 0 {
			if change, _ := k.changes(); len(change.Checks) != 0 {
				t.Fatalf("%d rows to save of what has ended", len(change.Checks))
			}
		}
	}
	if len(table.lanes)+len(table.checks)+len(table.groups)+len(table.agenda.entries) != 0 || len(table.stale) > 2000 {
		t.Errorf("left are %d lanes, %d check points, %d groups, %d in the agenda, %d to save",
			len(table.lanes), len(table.checks), len(table.groups), len(table.agenda.entries), len(table.stale))
	}
}

// TestFullDiskWhileGroupsReadOn: what is popped and acknowledged while nothing can be saved
// takes no memory, and what was saved before is removed from the file later.
func TestFullDiskWhileGroupsReadOn(t *testing.T) {
	dir := t.TempDir()
	disk, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	table, p := newInflight(1000, new(wake.Activity)), place{"T", "g", 0}
	k := keeper{inflight: table, now: time.Now}
	if err := k.open(disk, filepath.Join(dir, "f"), slog.New(slog.DiscardHandler), nil); err != nil {
		t.Fatal(err)
	}
	popped(table, p, 0, 1, 1, time.Minute)
	popped(table, p, 1, 1, 1, time.Minute)
	if err := k.save(); err != nil {
		t.Fatal(err)
	}
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Write || op.Kind == faultfs.Create {
			return &faultfs.Fault{Err: syscall.ENOSPC}
		}
		return nil
	})
	table.ack(p, 0, 1, 0)
	for i := range int64(1000) {
		popped(table, p, i+2, 1, 1, time.Minute)
		if k.save() == nil {
			t.Fatal("saved on a full disk")
		}
		table.ack(p, i+2, 1, i+2)
	}
	if n := len(table.stale); n > 3 {
		t.Errorf("%d changes wait to be saved", n)
	}
	disk.SetHook(nil)
	if err := k.save(); err != nil {
		t.Fatal(err)
	}
	again := newInflight(1000, new(wake.Activity))
	k = keeper{inflight: again, now: time.Now}
	if err := k.open(disk, filepath.Join(dir, "f"), slog.New(slog.DiscardHandler), func(place) int64 { return 1 << 20 }); err != nil {
		t.Fatal(err)
	}
	if again.count(p) != 1 || len(again.checks) != 1 {
		t.Errorf("%d messages in %d check points are left, want the one not acknowledged", again.count(p), len(again.checks))
	}
}

// TestOneGroupCannotTakeAllRoom: each may have half of the check points.
func TestOneGroupCannotTakeAllRoom(t *testing.T) {
	table := newInflight(10, new(wake.Activity))
	for i := range int64(5) {
		if err := table.room("a"); err != nil {
			t.Fatalf("after %d: %v", i, err)
		}
		popped(table, place{"T", "a", 0}, i*32, 1, 32, time.Minute)
	}
	err := protocol.AsError(table.room("a"))
	if err.Code != protocol.FlowControl {
		t.Errorf("group a: %v", err)
	}
	if _, _, err := table.change(place{"T", "a", 0}, 0, 1, 5, 2, time.Minute, false); err == nil {
		t.Error("a message got a check point of its own beyond the limit")
	}
	for i := range int64(5) {
		if err := table.room("b"); err != nil {
			t.Fatalf("group b after %d: %v", i, err)
		}
		popped(table, place{"T", "b", 0}, i, 1, 1, time.Minute)
	}
	if err := table.room("c"); err == nil {
		t.Error("there is room beyond the limit")
	}
	if again, ok, err := table.change(place{"T", "b", 0}, 0, 1, 0, 1, time.Minute, false); !ok || err != nil || again == 1 {
		t.Errorf("the only message of a check point: %d %v %v", again, ok, err)
	}
}

// TestTimeOfChecks: what falls due does not depend on the wall clock, and neither does a
// restart with another clock keep a message away for longer than it was asked to.
func TestTimeOfChecks(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "f")
		step := time.Duration(0)
		wall := func() time.Time { return time.Now().Add(step) }
		open := func() (*inflight, *keeper) {
			table := newInflight(10, new(wake.Activity))
			k := &keeper{inflight: table, now: wall}
			if err := k.open(segment.OS(), path, slog.New(slog.DiscardHandler), func(place) int64 { return 100 }); err != nil {
				t.Fatal(err)
			}
			return table, k
		}
		for _, step = range []time.Duration{0, time.Hour, -time.Hour} {
			table, k := open()
			popped(table, place{"T", "g", 0}, 0, wall().UnixMilli(), 3, time.Minute)
			step += 25 * 365 * 24 * time.Hour
			time.Sleep(59 * time.Second)
			if due := table.due(32); len(due) != 0 {
				t.Errorf("due before its time")
			}
			step = -step
			time.Sleep(time.Second)
			due := table.due(32)
			if len(due) != 1 {
				t.Fatalf("%d due in time", len(due))
			}
			table.postpone(due[0], 30*time.Second)
			step = 0
			if err := k.save(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second)
			step = -48 * time.Hour // while it was down
			table, _ = open()
			if pause, ok := table.pause(); !ok || pause > 30*time.Second {
				t.Errorf("after a restart it takes %v more, %v", pause, ok)
			}
			step = 0
			table, k = open()
			if pause, ok := table.pause(); !ok || pause > 20*time.Second || pause < 19*time.Second {
				t.Errorf("after a restart it takes %v more, %v", pause, ok)
			}
			time.Sleep(time.Minute)
			table.done(table.due(32))
			if err := k.save(); err != nil {
				t.Fatal(err)
			}
		}
	})
}
