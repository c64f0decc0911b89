package resources

import (
	"math"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/sched/membudget"
)

func workloadOf(roles ...string) Workload {
	has := func(role string) bool { return slices.Contains(roles, role) }
	return Workload{Name: strings.Join(roles, " with "), NameServer: has("namesrv"), Controller: has("controller"), Broker: has("broker"), Sidecar: has("sidecar")}
}

func TestMemoryLimit(t *testing.T) {
	before := debug.SetMemoryLimit(-1)
	limit := func(maxMessage int64, inEnvironment bool) int64 {
		w := Workload{SidecarMaxMessage: maxMessage}
		_, restore, err := LimitMemory(w, func(string) (string, bool) { return map[bool]string{true: "1GiB"}[inEnvironment], inEnvironment }, noCgroupLimit, math.MaxInt64, new(atomic.Bool))
		if err != nil {
			t.Fatal(err)
		}
		defer restore()
		return debug.SetMemoryLimit(-1)
	}
	if got := limit(4<<20, true); got != before {
		t.Errorf("GOMEMLIMIT was overridden with %d", got)
	}
	if got := limit(4<<20, false); got < baseMemoryLimit || got == before {
		t.Errorf("limit %d with the default message size", got)
	}
	if got := limit(12<<20, false); got < 192<<20 || got == before {
		t.Errorf("limit %d with messages of 12 MiB", got)
	}
	if got := debug.SetMemoryLimit(-1); got != before {
		t.Errorf("limit %d after restore, want %d", got, before)
	}
}

func TestMemoryLimitFollowsTheHeap(t *testing.T) {
	if got := memoryLimit(baseMemoryLimit, 20<<20); got != baseMemoryLimit {
		t.Errorf("%d with 20 MiB in use", got)
	}
	if got := memoryLimit(baseMemoryLimit, 300<<20); got < 360<<20 || got > 450<<20 {
		t.Errorf("%d with 300 MiB in use", got)
	}
	called := make(chan struct{}, 16)
	stop := afterEachGC(func() {
		select {
		case called <- struct{}{}:
		default:
		}
	})
	defer stop()
	for range 2 { // the hook must rearm itself
		runtime.GC()
		<-called
	}
	if liveMemory() == 0 {
		t.Error("nothing is in use")
	}
}

func TestSidecarKeepsItsMemoryLimitLonger(t *testing.T) {
	for live, want := range map[int64]int64{20: 84, 78: 84, 96: 126, 320: 442} { // MiB
		if got := sidecarMemoryLimit(baseMemoryLimit, live<<20); got != want<<20 {
			t.Errorf("%d MiB with %d MiB in use, want %d", got>>20, live, want)
		}
	}
}

func TestControllerOf3000ReplicasStaysBelow64MiB(t *testing.T) {
	for live, want := range map[int64]int64{6: 32, 45: 60} { // MiB; 45 is their live memory
		if got := controllerMemoryLimit(controllerMemoryFloor, live<<20); got != want<<20 {
			t.Errorf("%d MiB with %d MiB in use, want %d", got>>20, live, want)
		}
	}
}

func TestOnlyLastingGrowthRaisesTheLimit(t *testing.T) {
	limit := ignoringPeaks(func(_, live int64) int64 { return live })
	for i := range 20 {
		if got := limit(0, 10+int64(i%2)*90); got > 10 {
			t.Fatalf("a peak raised the limit to %d", got)
		}
	}
	for range 7 {
		limit(0, 100)
	}
	if got := limit(0, 100); got != 100 {
		t.Errorf("limit %d after lasting growth", got)
	}
}

func TestRequestThatEndsDuringACollectionGetsNoHeadroom(t *testing.T) {
	const tables, request = 10 << 20, 56 << 20
	for _, roles := range [][]string{{"broker"}, {"broker", "sidecar"}} {
		b := newBudgets(workloadOf(roles...), baseMemoryLimit)
		for _, budget := range []*membudget.Budget{b.Core, b.Sidecar} {
			lease := budget.Lease(membudget.Staging)
			if err := lease.Acquire(t.Context(), request); err != nil {
				t.Fatal(err)
			}
			during := b.withoutRequests(tables + request)
			lease.Release()
			ended, after := b.withoutRequests(tables+request), b.withoutRequests(tables)
			if during != tables || ended != tables || after != tables {
				t.Errorf("%v: %d lasting bytes during the request, %d as it ends and %d after it, want %d", roles, during, ended, after, tables)
			}
		}
	}
}

func TestStacksAreInUse(t *testing.T) {
	const stacks, size = 100, 128 << 10
	// Keep the live heap, which only a collection updates, out of the difference.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	runtime.GC()
	before := liveMemory()
	ready, end := make(chan struct{}), make(chan struct{})
	var all sync.WaitGroup
	for range stacks {
		all.Go(func() {
			var frame [size]byte
			ready <- struct{}{}
			<-end
			runtime.KeepAlive(&frame)
		})
		<-ready
	}
	if got := liveMemory() - before; got < stacks*size/2 {
		t.Errorf("%d bytes more with stacks of %d", got, stacks*size)
	}
	close(end)
	all.Wait()
}

func TestOnlyALoneControllerHasTheLowFloor(t *testing.T) {
	if floor := memoryFloor(Workload{Controller: true, BrokerMaxMessage: 4 << 20}); floor != controllerMemoryFloor {
		t.Errorf("alone: %d", floor)
	}
	if floor := memoryFloor(Workload{Controller: true, Sidecar: true}); floor != baseMemoryLimit {
		t.Errorf("beside a sidecar: %d", floor)
	}
}

func TestBudgetFollowsTheLimitAndTheRoles(t *testing.T) {
	size := func(b *membudget.Budget) (sum int64) {
		for _, u := range b.Usage() {
			if u.Share != membudget.Decoding.String() {
				sum += u.Limit
			}
		}
		return sum
	}
	for _, tt := range []struct {
		roles       []string
		limit, want int64
		shared      bool
	}{
		{[]string{"sidecar"}, baseMemoryLimit, 48 << 20, true},
		{[]string{"namesrv", "broker"}, 840 << 20, 480 << 20, true},
		{[]string{"broker"}, 1 << 20, 24 << 20, true},
		{[]string{"broker", "sidecar"}, baseMemoryLimit, 24 << 20, false},
	} {
		b := newBudgets(workloadOf(tt.roles...), tt.limit)
		if size(b.Core) != tt.want || size(b.Sidecar) != tt.want || (b.Core == b.Sidecar) != tt.shared {
			t.Errorf("%v under %d: budgets of %d and %d bytes, shared: %v", tt.roles, tt.limit, size(b.Core), size(b.Sidecar), b.Core == b.Sidecar)
		}
	}
}

func TestSlowLinkCompletesLargestMessageInEveryBudget(t *testing.T) {
	const frame = 4<<20 + 1000
	for _, roles := range [][]string{{"broker"}, {"broker", "sidecar"}} {
		for _, limit := range []int64{1 << 20, baseMemoryLimit} {
			synctest.Test(t, func(t *testing.T) {
				w := workloadOf(roles...)
				w.BrokerMaxMessage = 4 << 20
				budget := newBudgets(w, limit).Core
				slow, other := budget.Lease(membudget.Input), budget.Lease(membudget.Input)
				slow.TryGrow(membudget.BufferSize(frame))
				if !other.TryGrow(membudget.BufferSize(frame)) {
					t.Errorf("%v under %d: a second message waits for the slow one", roles, limit)
				}
				go func() { _ = other.Acquire(t.Context(), 16<<20) }()
				watchdog := slow.Watch(func(err error) { t.Errorf("%v under %d: %v", roles, limit, err) })
				defer watchdog.Stop()
				for range frame / 32_000 {
					watchdog.Progress(32_000)
					time.Sleep(time.Second)
				}
			})
		}
	}
}
