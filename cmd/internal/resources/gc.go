package resources

import (
	"runtime"
	"runtime/metrics"
	"sync"
)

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

// A gcHook calls a function after each garbage collection.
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
