package resources

import (
	"fmt"
	"io/fs"
	"math"
	"time"

	"github.com/sluicemq/sluice/internal/net/fdlimit"
	"github.com/sluicemq/sluice/internal/observe/health"
)

const (
	// tunnelMemory is the bytes of the Go memory limit that a tunnel takes, with its server's connection, its part of
	// the tables of edges, and the least headroom for the garbage collector. make bench-fleet shows 24 KB live.
	tunnelMemory = 33 << 10
	minTunnels   = 1024
	// refusalShown is longer than the pause between an edge's attempts.
	refusalShown = 2 * time.Minute
)

// connectionsRefused is reported for two minutes after the core has refused a connection, because its memory or its file descriptors allow no more.
var connectionsRefused = health.Kind{Code: "connections-refused", Severity: health.Degraded,
	Fix: "Raise the limit that the status names and restart, or add a host. Edges keep their messages."}

// ReadHostMemory returns the bytes of the host's memory, or math.MaxInt64 if they are unknown. root is the root directory.
func ReadHostMemory(root fs.FS) int64 {
	var kib int64
	_, err := fmt.Sscanf(readLines(root, "/proc/meminfo")[0], "MemTotal: %d kB", &kib)
	if err != nil {
		return math.MaxInt64
	}
	return kib << 10
}

// ceilingOf returns the highest Go memory limit that fits into so many bytes.
func ceilingOf(memory int64) int64 { return memory - max(cgroupMargin, memory/8) }

// limitConns allows the tunnels that fit into the highest Go memory limit, beside the roles. An unknown limit sets none.
func (b Budgets) limitConns(w Workload, ceiling int64) Budgets {
	if ceiling < ceilingOf(math.MaxInt64) {
		b.Core.LimitConns(int(min(max((ceiling-memoryFloor(w))/tunnelMemory, minTunnels), 1<<24)))
	}
	return b
}

// Problems reports that a server of the core has recently had no space for a connection.
func (b Budgets) Problems() []health.Problem {
	last := b.Core.LastRefusal()
	if last == nil || time.Since(last.At) >= refusalShown {
		return nil
	}
	kind := connectionsRefused
	if last.Limit == 0 {
		kind.Fix = "Raise the limit (LimitNOFILE in the systemd unit, or ulimit -Hn) and restart. An edge takes up to three. Edges keep their messages."
		return health.List{kind.Problemf("descriptors", "new connections are refused, because the process is near its limit of %d file descriptors", fdlimit.Limit())}
	}
	kind.Fix = "Give the process more memory (the host's, MemoryHigh and MemoryMax, GOMEMLIMIT) and restart, or add a host. " +
		"An edge takes up to three connections, and 1 GiB is for 8,000 edges. Edges keep their messages."
	return health.List{kind.Problemf("memory", "new connections are refused, because %d are open, which is the limit for the memory of this process", last.Limit)}
}
