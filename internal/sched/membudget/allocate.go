package membudget

import (
	"runtime"
	"runtime/metrics"
	"sync"
)

// largeAllocation is the least size, in bytes, that Allocate checks. The garbage collector keeps up
// with smaller ones.
const largeAllocation = 1 << 20

// allocating orders large allocations, so that two of them do not count on the same headroom.
var allocating sync.Mutex

// Allocate calls allocate, which takes about size bytes of the heap and must not block.
//
// The Go runtime starts a collection only after an allocation has passed its memory limit, so a
// large one exceeds the limit by its whole size while garbage is still resident. Allocate collects
// first in that case. It does so twice if need be: garbage outlives one collection if it is in a
// sync.Pool, or if a preempted goroutine, whose frame is scanned conservatively, has just used it.
func Allocate(size int, allocate func()) {
	if size >= largeAllocation {
		allocating.Lock()
		defer allocating.Unlock()
		for collections := 0; collections < 2 && headroom() < int64(size); collections++ {
			runtime.GC()
		}
	}
	allocate()
}

// headroom returns the bytes that the heap can grow before the runtime reaches its memory limit.
// Free pages count as headroom, because the runtime reuses them or returns them to the system.
func headroom() int64 {
	samples := []metrics.Sample{
		{Name: "/gc/gomemlimit:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	return value(0) - (value(1) - value(2) - value(3))
}
