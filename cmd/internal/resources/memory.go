package resources

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/net/prelogin"
	"github.com/sluicemq/sluice/internal/sched/membudget"
)

// baseMemoryLimit keeps all anonymous memory below 96 MB under load. Stored messages are read from
// mapped files, which do not count.
const baseMemoryLimit = 84 << 20

// controllerMemoryFloor takes its place in a process that is only a controller, and handles no messages.
const controllerMemoryFloor = 32 << 20

// memoryFloor returns the least memory limit of a process. Unless that is only a controller, it has
// space for 16 messages of the maximum size.
func memoryFloor(w Workload) int64 {
	if w.onlyController() {
		return controllerMemoryFloor
	}
	return max(baseMemoryLimit, 16*w.maxMessage())
}

// Sizes for a process in a cgroup, in bytes.
const (
	// cgroupMargin is the least that stays free for the program's pages, the page cache and sockets.
	cgroupMargin = 16 << 20
	// roleMemory is what a broker or a sidecar needs beside its messages.
	roleMemory = 32 << 20
	// keyIndexMemory is the hash table of a broker's key index.
	keyIndexMemory = 20 << 20
)

// tableMemory returns the bytes that the roles take whatever their load.
func tableMemory(w Workload) int64 {
	if w.Broker {
		return keyIndexMemory
	}
	return 0
}

// leastMemory returns the lowest Go memory limit under which the roles work. A broker or a sidecar needs
// four copies of a message: received, staged, read and sent.
func leastMemory(w Workload) int64 {
	least := tableMemory(w)
	if w.Sidecar {
		least += roleMemory + 4*w.SidecarMaxMessage
	}
	if w.Broker {
		least += roleMemory + 4*w.BrokerMaxMessage
	}
	return max(least, roleMemory/2)
}

// memoryCeiling returns the highest Go memory limit that fits a cgroup, or an error if that is too low.
func memoryCeiling(w Workload, cgroup CgroupLimit) (int64, error) {
	ceiling := cgroup.Bytes - max(cgroupMargin, cgroup.Bytes/8)
	least := leastMemory(w)
	if ceiling >= least {
		return ceiling, nil
	}
	needed := least + max(cgroupMargin, least/7)
	return 0, fmt.Errorf("the cgroup's memory limit of %d MiB (%s) is too small: %s needs %d MiB; "+
		"raise the limit, lower max_message, or set GOMEMLIMIT to run anyway",
		cgroup.Bytes>>20, cgroup.File, w.Name, (needed+1<<20-1)>>20)
}

// budgetSize returns the part of a memory limit that requests in flight may take. The rest is for
// tables, forwarding, goroutine stacks and garbage.
func budgetSize(limit int64) int64 {
	const least, most = membudget.Default / 2, 16 << 30
	return min(max(limit/7*4, least), most)
}

// Budgets holds the memory budget of each role.
type Budgets struct {
	Core, Sidecar *membudget.Budget // Core: name server, broker and controller
	GRPC          *membudget.Budget // of calls that wait for a role
	size          int64             // bytes of Core and Sidecar together
}

// DefaultBudgets returns the budgets of a node that does not manage the memory limit of its process.
func DefaultBudgets(w Workload) Budgets { return newBudgets(w, memoryFloor(w)) }

// newBudgets gives all roles one budget, unless a sidecar runs beside a broker. Then each gets half:
// sends that wait for the sidecar to forward must not hold the memory that the broker needs to
// receive the forwarded messages.
func newBudgets(w Workload, limit int64) Budgets {
	size, message := budgetSize(limit), int(w.maxMessage())
	grpc := membudget.New(size / 2).FitMessages(message)
	if w.Sidecar && w.Broker {
		core, sidecar := membudget.Halves(size)
		return Budgets{core.FitMessages(message), sidecar.FitMessages(message), grpc, size}
	}
	one := membudget.New(size).FitMessages(message)
	return Budgets{one, one, grpc, size}
}

// LimitLogins makes all roles share one table of the connections that have not logged in.
func (b Budgets) LimitLogins(required func() bool) {
	table := prelogin.New(b.size, required)
	for _, budget := range []*membudget.Budget{b.Core, b.Sidecar, b.GRPC} {
		budget.LimitLogins(table)
	}
}

// lasting returns the part of a collection's live bytes that is not requests in flight. Those are
// bounded and pass, so they get no headroom. Call it once for each collection: a request that ended
// after the collector had marked it still counts as live, so it subtracts the peak since the last call.
func (b Budgets) lasting(live int64) int64 {
	live -= b.Core.TakePeak() + b.GRPC.TakePeak()
	if b.Sidecar != b.Core {
		live -= b.Sidecar.TakePeak()
	}
	return max(live, 0)
}

func hasOwnMemoryLimit(lookupEnv func(string) (string, bool)) bool {
	value, _ := lookupEnv("GOMEMLIMIT")
	return value != ""
}

// CheckMemory returns the error that LimitMemory would return, and changes nothing.
func CheckMemory(w Workload, lookupEnv func(string) (string, bool), cgroup CgroupLimit) error {
	if hasOwnMemoryLimit(lookupEnv) {
		return nil
	}
	_, err := memoryCeiling(w, cgroup)
	return err
}

// startGrowth is the factor by which the heap may grow between two collections of a start. Most of what
// a start allocates stays live, so collecting at every doubling would cost time and free little.
const startGrowth = 5

// BeginStart applies startGrowth, unless GOGC is set. starting is set until the first call of end.
func BeginStart(lookupEnv func(string) (string, bool)) (starting *atomic.Bool, end func()) {
	starting = new(atomic.Bool)
	if value, _ := lookupEnv("GOGC"); value != "" {
		return starting, func() {}
	}
	starting.Store(true)
	previous := debug.SetGCPercent((startGrowth - 1) * 100)
	return starting, func() {
		if starting.Swap(false) {
			debug.SetGCPercent(previous)
		}
	}
}

// LimitMemory manages the Go runtime's soft memory limit until restore is called, and returns the
// budget that fits it. Both stay within the cgroup's limit. If GOMEMLIMIT is set, the limit stays
// and the budget follows it.
func LimitMemory(w Workload, lookupEnv func(string) (string, bool), cgroup CgroupLimit, starting *atomic.Bool) (budget Budgets, restore func(), err error) {
	if hasOwnMemoryLimit(lookupEnv) {
		return newBudgets(w, debug.SetMemoryLimit(-1)), func() {}, nil
	}
	ceiling, err := memoryCeiling(w, cgroup)
	if err != nil {
		return Budgets{}, nil, err
	}
	floor, free := min(memoryFloor(w), ceiling), ceiling-tableMemory(w)
	budget = newBudgets(w, min(floor, free))
	budget.Core.LimitRequests(free / 8 * 5) // the rest is for its frame, its response and the process
	budget.Sidecar.LimitRequests(free / 8 * 5)
	previous := debug.SetMemoryLimit(floor)
	limit := memoryLimit
	switch {
	case w.onlyController():
		limit = controllerMemoryLimit
	case w.Sidecar && !w.Broker && !w.NameServer && !w.ManyDownlinkQueues:
		limit = ignoringPeaks(sidecarMemoryLimit)
	}
	stop := afterEachGC(func() {
		live := budget.lasting(liveMemory())
		if starting.Load() && w.Broker {
			live *= startGrowth
		}
		debug.SetMemoryLimit(min(limit(floor, live), ceiling))
	})
	return budget, func() {
		stop()
		debug.SetMemoryLimit(previous)
	}, nil
}

// memoryLimit returns a limit with headroom above live bytes. Under a lower one, as with 100,000
// topics, the garbage collector would run continuously. The floor holds up to two thirds live bytes.
func memoryLimit(floor, live int64) int64 { return max(floor, live+min(live/2, live/4+floor/2)) }

// controllerMemoryLimit is memoryLimit for a controller. Its live bytes are mostly connections and their stacks,
// which make little garbage. Fragmentation takes a fifth of them, so with less headroom the collector never rests.
func controllerMemoryLimit(floor, live int64) int64 { return max(floor, live+live/3) }

// sidecarMemoryLimit is memoryLimit for an edge host, where memory is scarcer than processor time. It
// leaves only a sixteenth as headroom while live bytes are below the floor, and then approaches memoryLimit.
func sidecarMemoryLimit(floor, live int64) int64 {
	return min(memoryLimit(floor, live), max(floor, live+live/16+2*max(live-floor, 0)))
}

// ignoringPeaks returns limit applied to the least live bytes of the last few calls. Memory that is
// live only briefly, such as a status report, then does not raise the limit.
func ignoringPeaks(limit func(floor, live int64) int64) func(floor, live int64) int64 {
	var recent [8]int64
	return func(floor, live int64) int64 {
		copy(recent[1:], recent[:])
		recent[0] = live
		return limit(floor, slices.Min(recent[:]))
	}
}

// liveMemory returns the bytes that the garbage collector cannot free. That includes stacks, which
// can exceed the heap when there are many connections.
func liveMemory() (sum int64) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}, {Name: "/memory/classes/metadata/other:bytes"},
	}
	metrics.Read(samples)
	for _, s := range samples {
		if s.Value.Kind() == metrics.KindUint64 {
			sum += int64(s.Value.Uint64())
		}
	}
	return sum
}

// afterEachGC calls f after every garbage collection. No call is running or follows once stop returns.
func afterEachGC(f func()) (stop func()) {
	hook := &gcHook{f: f}
	hook.arm()
	return func() {
		hook.mu.Lock()
		defer hook.mu.Unlock()
		hook.f = nil
	}
}

type gcHook struct {
	mu sync.Mutex
	f  func() // nil once stopped
}

// arm allocates an unreachable object, whose cleanup runs after the next collection. The object is a
// pointer because the runtime batches small objects without pointers.
func (h *gcHook) arm() { runtime.AddCleanup(new(*byte), (*gcHook).fire, h) }

func (h *gcHook) fire() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.f != nil {
		h.arm()
		h.f()
	}
}
