package spool

import (
	"errors"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestPowerCutWhilePunchingHolesSample(t *testing.T) {
	fixture.Slow(t)
	powerCutWhilePunchingHoles(t, 5)
}

// powerCutWhilePunchingHoles cuts the power before every stride-th change of a follower that ends filled
// segments early. It must keep what it had flushed, report no loss, and be able to catch up.
func powerCutWhilePunchingHoles(t *testing.T, stride int) {
	eachLayout(t, func(t *testing.T, o Options) {
		o.SegmentBytes = 512 << 10 // a smaller one is not filled
		leader := openRole(t, inNewDir(t, o), Leader)
		for _, n := range []int{3, 30, 7, 1} {
			appendTo(t, leader, "T", 0, n)
			must(t, leader.log.EndSegmentIf(func(*segment.Segment) bool { return true }))
		}
		appendTo(t, leader, "T", 0, 2)
		want := queueState(t, leader)
		o, disk := onFaultyDisk(t, o)
		follower := openRole(t, o, Follower)
		var kinds []faultfs.Kind
		var checks []func() // a failure inside the hook would leave the follower locked
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Read || op.Kind == faultfs.Map {
				return nil
			}
			afterHole := len(kinds) > 0 && kinds[len(kinds)-1] == faultfs.PunchHole
			kinds = append(kinds, op.Kind)
			if afterHole || len(kinds)%stride == 0 {
				cut, flushed := cutPower(t, disk, o, uint64(op.N)), follower.log.Flushed()
				checks = append(checks, func() { checkFollowerAfterCut(t, leader, cut, flushed, want) })
			}
			if op.Kind == faultfs.PunchHole && op.Off > 30<<10 { // once
				return &faultfs.Fault{Err: syscall.EOPNOTSUPP}
			}
			return nil
		})
		for i := 0; follower.End() < leader.End(); i++ {
			_, err := follower.log.Segments().Last().FillStep(1 << 20)
			must(t, err)
			shipOnce(t, leader, follower, 12<<10)
			if i%3 > 0 { // the others meet a hole unflushed
				commitAll(t, follower)
			}
		}
		disk.SetHook(nil)
		for _, check := range checks {
			check()
		}
		if !slices.Contains(kinds, faultfs.PunchHole) {
			t.Error("no hole was punched")
		}
	})
}

func checkFollowerAfterCut(t *testing.T, leader *Spool, o Options, flushed int64, want []string) {
	t.Helper()
	s := openRole(t, o, Follower)
	if s.End() < flushed {
		t.Fatalf("the log ends at %d, but was flushed to %d", s.End(), flushed)
	}
	catchUp(t, leader, s)
	wantState(t, s, want)
	must(t, errors.Join(s.Close(), os.RemoveAll(o.Dir)))
}
