package resources

import (
	"github.com/sluicemq/sluice/internal/net/prelogin"
	"github.com/sluicemq/sluice/internal/sched/membudget"
)

// budgetSize returns the part of a memory limit that requests in flight may take. The rest is for
// tables, forwarding, goroutine stacks and garbage.
func budgetSize(limit int64) int64 {
	const minSize, maxSize = membudget.Default / 2, 16 << 30
	return min(max(limit/7*4, minSize), maxSize)
}

// Budgets holds the memory budget of each role.
type Budgets struct {
	Core, Sidecar *membudget.Budget // Core serves the name server, the broker and the controller
	GRPC          *membudget.Budget // for gRPC calls and a core's HTTP requests, which wait for a role
	size          int64             // bytes of Core and Sidecar together
}

// DefaultBudgets returns the budgets of a node that does not manage the memory limit of its process.
func DefaultBudgets(w Workload) Budgets { return newBudgets(w, memoryFloor(w)) }

// newBudgets returns the budgets for a memory limit in bytes. All roles share one, unless a sidecar runs beside a
// broker. Then each gets half: sends that wait for the sidecar to forward must not hold the memory that the broker
// needs to receive the forwarded messages.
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

// withoutRequests returns a collection's live bytes minus those of requests in flight, which are bounded and
// transient, and so get no headroom. Call it once for each collection. It subtracts the peak since the last call,
// because a request that ended after the collector had marked it still counts as live.
func (b Budgets) withoutRequests(live int64) int64 {
	live -= b.Core.TakePeak() + b.GRPC.TakePeak()
	if b.Sidecar != b.Core {
		live -= b.Sidecar.TakePeak()
	}
	return max(live, 0)
}
