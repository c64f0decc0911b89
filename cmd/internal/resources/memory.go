package resources

import (
	"fmt"
	"runtime/debug"
	"slices"
	"sync/atomic"
)

// baseMemoryLimit keeps all anonymous memory below 96 MB under load. Stored messages are read from
// mapped files, which do not count.
const baseMemoryLimit = 84 << 20

// controllerMemoryFloor replaces baseMemoryLimit in a process that is only a controller, and handles no messages.
const controllerMemoryFloor = 32 << 20

// memoryFloor returns the lowest memory limit that a process gets. Except for a lone controller, the limit has
// space for 16 messages of the maximum size.
func memoryFloor(w Workload) int64 {
	if w.onlyController() {
		return controllerMemoryFloor
	}
	return max(baseMemoryLimit, 16*w.maxMessage())
}

// Sizes for a process in a cgroup, in bytes.
const (
	// cgroupMargin is the minimum that stays free for the program's pages, the page cache and sockets.
	cgroupMargin = 16 << 20
	// roleMemory is the memory that a broker or a sidecar needs apart from its messages.
	roleMemory = 32 << 20
	// keyIndexMemory is the hash table of a broker's key index.
	keyIndexMemory = 20 << 20
)

// tableMemory returns the bytes that the roles use regardless of their load.
func tableMemory(w Workload) int64 {
	if w.Broker {
		return keyIndexMemory
	}
	return 0
}

// minMemory returns the lowest Go memory limit under which the roles work. A broker or a sidecar needs
// four copies of a message: received, staged, read and sent.
func minMemory(w Workload) int64 {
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
	ceiling := ceilingOf(cgroup.Bytes)
	least := minMemory(w)
	if ceiling >= least {
		return ceiling, nil
	}
	needed := least + max(cgroupMargin, least/7)
	return 0, fmt.Errorf("the cgroup's memory limit of %d MiB (%s) is too small: %s needs %d MiB; "+
		"raise the limit, lower max_message, or set GOMEMLIMIT to run anyway",
		cgroup.Bytes>>20, cgroup.File, w.Name, (needed+1<<20-1)>>20)
}

func hasGOMEMLIMIT(lookupEnv func(string) (string, bool)) bool {
	value, _ := lookupEnv("GOMEMLIMIT")
	return value != ""
}

// CheckMemory returns the error that LimitMemory would return, and changes nothing.
func CheckMemory(w Workload, lookupEnv func(string) (string, bool), cgroup CgroupLimit) error {
	if hasGOMEMLIMIT(lookupEnv) {
		return nil
	}
	_, err := memoryCeiling(w, cgroup)
	return err
}

// startGrowth is the factor by which the heap may grow between two collections of a start. Most of what
// a start allocates stays live, so collecting at every doubling would cost time and free little.
const startGrowth = 5

// BeginStart lets the heap grow by startGrowth between collections until the first call of end, unless GOGC is set.
// starting is true for that time; pass it to LimitMemory.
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
// and the budget follows it. The limit on connections also stays within the host's memory, in bytes.
func LimitMemory(w Workload, lookupEnv func(string) (string, bool), cgroup CgroupLimit, host int64, starting *atomic.Bool) (budget Budgets, restore func(), err error) {
	if hasGOMEMLIMIT(lookupEnv) {
		limit := debug.SetMemoryLimit(-1)
		grown := max(budgetSize(limit)-budgetSize(memoryFloor(w)), 0) // tunnels cannot have that part too
		return newBudgets(w, limit).limitConns(w, min(limit, ceilingOf(min(cgroup.Bytes, host)))-grown), func() {}, nil
	}
	ceiling, err := memoryCeiling(w, cgroup)
	if err != nil {
		return Budgets{}, nil, err
	}
	floor, free := min(memoryFloor(w), ceiling), ceiling-tableMemory(w)
	budget = newBudgets(w, min(floor, free)).limitConns(w, min(ceiling, ceilingOf(host)))
	budget.Core.LimitRequests(free / 8 * 5) // the rest is for the request's frame, its response and the process
	budget.Sidecar.LimitRequests(free / 8 * 5)
	previous := debug.SetMemoryLimit(floor)
	limit := memoryLimit
	switch {
	case w.onlyController():
		limit = controllerMemoryLimit
	case w.Gateway:
		limit = gatewayMemoryLimit(ceilingOf(host))
	case w.Sidecar && !w.Broker && !w.NameServer && !w.ManyDownlinkQueues:
		limit = ignoringPeaks(sidecarMemoryLimit)
	}
	stop := afterEachGC(func() {
		live := budget.withoutRequests(liveMemory())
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

// gatewayMemoryLimit replaces memoryLimit for a process with a gateway. Fragmentation takes a fifth of the memory of
// tunnels, and their handshakes make much garbage, so it gives more headroom while the host has space for it.
func gatewayMemoryLimit(hostCeiling int64) func(floor, live int64) int64 {
	return func(floor, live int64) int64 {
		handshakes := min(2*max(live-floor/3*2, 0), floor) // nothing while the floor applies
		return max(memoryLimit(floor, live), min(live+live/2+handshakes, hostCeiling))
	}
}

// controllerMemoryLimit replaces memoryLimit for a controller. Its live bytes are mostly connections and their stacks,
// which make little garbage. Fragmentation takes a fifth of them, so with less headroom the collector would
// run continuously.
func controllerMemoryLimit(floor, live int64) int64 { return max(floor, live+live/3) }

// sidecarMemoryLimit replaces memoryLimit on an edge host, where memory is scarcer than processor time. It
// leaves only a sixteenth as headroom while live bytes are below the floor, and then approaches memoryLimit.
func sidecarMemoryLimit(floor, live int64) int64 {
	return min(memoryLimit(floor, live), max(floor, live+live/16+2*max(live-floor, 0)))
}

// ignoringPeaks returns limit applied to the minimum live bytes of the last few calls. Memory that is
// live only briefly, such as a status report, then does not raise the limit.
func ignoringPeaks(limit func(floor, live int64) int64) func(floor, live int64) int64 {
	var recent [8]int64
	return func(floor, live int64) int64 {
		copy(recent[1:], recent[:])
		recent[0] = live
		return limit(floor, slices.Min(recent[:]))
	}
}
