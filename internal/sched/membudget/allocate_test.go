package membudget

import (
	"math"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"weak"
)

func TestLargeAllocationCollectsFirstOnlyWithoutHeadroom(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	runtime.GC()
	inUse := math.MaxInt64 - headroom()
	debug.SetMemoryLimit(inUse + 128*mib)
	garbage := weak.Make(new([32 * mib]byte))
	for _, tt := range []struct {
		size      int
		collected bool
	}{{1000, false}, {64 * mib, false}, {112 * mib, true}} {
		called := false
		Allocate(tt.size, func() {
			if called = true; (garbage.Value() == nil) != tt.collected {
				t.Errorf("before %d bytes are allocated, the garbage is collected: %v, want %v", tt.size, !tt.collected, tt.collected)
			}
		})
		if !called {
			t.Errorf("%d bytes were not allocated", tt.size)
		}
	}
}

func TestLargeAllocationCollectsGarbageThatOutlivesOneCollection(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	runtime.GC()
	debug.SetMemoryLimit(math.MaxInt64 - headroom() + 128*mib)
	var pool sync.Pool
	buffer := new([32 * mib]byte)
	garbage := weak.Make(buffer)
	pool.Put(buffer)
	Allocate(112*mib, func() {
		if garbage.Value() != nil {
			t.Error("the garbage is still there")
		}
	})
	runtime.KeepAlive(&pool)
}
