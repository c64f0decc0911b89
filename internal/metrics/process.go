package metrics

import (
	"os"
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"

	"github.com/prometheus/procfs"

	"github.com/sluicemq/sluice/internal/version"
)

// collectProcess writes the metrics of the binary, and those that Prometheus's client library has by default.
func collectProcess(s Series) {
	build := version.Get()
	s.Prefixed(namespace).With("version", build.Version).With("revision", build.Revision).With("goversion", runtime.Version()).
		Count("build_info", 1, "Always 1. The labels identify the binary.")
	collectRuntime(s.Prefixed("go_"))
	collectGC(s.Prefixed("go_"))
	collectProcFS(s.Prefixed("process_"))
}

const (
	classes      = "/memory/classes/"
	heapObjects  = classes + "heap/objects:bytes"
	heapUnused   = classes + "heap/unused:bytes"
	heapReleased = classes + "heap/released:bytes"
	heapFree     = classes + "heap/free:bytes"
	stacks       = classes + "heap/stacks:bytes"
	spans        = classes + "metadata/mspan/inuse:bytes"
	caches       = classes + "metadata/mcache/inuse:bytes"
	tinyAllocs   = "/gc/heap/tiny/allocs:objects"
)

// runtimeSums are the metrics that are sums of the runtime's. Unlike runtime.ReadMemStats, reading them does not stop the world.
var runtimeSums = []struct {
	name, help string
	terms      []string
}{
	{"gc_gogc_percent", "Heap growth that starts a garbage collection (GOGC).", []string{"/gc/gogc:percent"}},
	{"gc_gomemlimit_bytes", "Memory limit of the runtime (GOMEMLIMIT).", []string{"/gc/gomemlimit:bytes"}},
	{"sched_gomaxprocs_threads", "Threads that can run Go code at once (GOMAXPROCS).", []string{"/sched/gomaxprocs:threads"}},
	{"memstats_alloc_bytes", "Bytes of heap objects.", []string{heapObjects}},
	{"memstats_alloc_bytes_total", "Bytes allocated on the heap.", []string{"/gc/heap/allocs:bytes"}},
	{"memstats_buck_hash_sys_bytes", "Bytes of the profiler's hash table.", []string{classes + "profiling/buckets:bytes"}},
	{"memstats_frees_total", "Heap objects freed.", []string{"/gc/heap/frees:objects", tinyAllocs}},
	{"memstats_gc_sys_bytes", "Bytes of the garbage collector's metadata.", []string{classes + "metadata/other:bytes"}},
	{"memstats_heap_alloc_bytes", "Bytes of heap objects.", []string{heapObjects}},
	{"memstats_heap_idle_bytes", "Bytes of idle heap spans.", []string{heapReleased, heapFree}},
	{"memstats_heap_inuse_bytes", "Bytes of heap spans in use.", []string{heapObjects, heapUnused}},
	{"memstats_heap_objects", "Heap objects.", []string{"/gc/heap/objects:objects"}},
	{"memstats_heap_released_bytes", "Heap bytes returned to the system.", []string{heapReleased}},
	{"memstats_heap_sys_bytes", "Heap bytes obtained from the system.", []string{heapObjects, heapUnused, heapReleased, heapFree}},
	{"memstats_mallocs_total", "Heap objects allocated.", []string{"/gc/heap/allocs:objects", tinyAllocs}},
	{"memstats_mcache_inuse_bytes", "Bytes of mcache structures in use.", []string{caches}},
	{"memstats_mcache_sys_bytes", "Bytes obtained for mcache structures.", []string{caches, classes + "metadata/mcache/free:bytes"}},
	{"memstats_mspan_inuse_bytes", "Bytes of mspan structures in use.", []string{spans}},
	{"memstats_mspan_sys_bytes", "Bytes obtained for mspan structures.", []string{spans, classes + "metadata/mspan/free:bytes"}},
	{"memstats_next_gc_bytes", "Heap size at which the next garbage collection ends.", []string{"/gc/heap/goal:bytes"}},
	{"memstats_other_sys_bytes", "Bytes of the runtime's other allocations.", []string{classes + "other:bytes"}},
	{"memstats_stack_inuse_bytes", "Bytes of goroutine stacks.", []string{stacks}},
	{"memstats_stack_sys_bytes", "Bytes of goroutine and thread stacks.", []string{stacks, classes + "os-stacks:bytes"}},
	{"memstats_sys_bytes", "Bytes obtained from the system.", []string{classes + "total:bytes"}},
}

func collectRuntime(s Series) {
	var samples []runtimemetrics.Sample
	for _, m := range runtimeSums {
		for _, term := range m.terms {
			samples = append(samples, runtimemetrics.Sample{Name: term})
		}
	}
	runtimemetrics.Read(samples)
	for _, m := range runtimeSums {
		var sum uint64
		for _, term := range samples[:len(m.terms)] {
			if term.Value.Kind() == runtimemetrics.KindUint64 { // a later Go may drop a metric
				sum += term.Value.Uint64()
			}
		}
		s.Put(m.name, float64(sum), m.help)
		samples = samples[len(m.terms):]
	}
	threads, _ := runtime.ThreadCreateProfile(nil)
	s.Put("threads", float64(threads), "Threads created.")
	s.Put("goroutines", float64(runtime.NumGoroutine()), "Goroutines that exist.")
	s.With("version", runtime.Version()).Put("info", 1, "Always 1. The label has the Go version.")
}

func collectGC(s Series) {
	const quartiles = 4
	stats := debug.GCStats{PauseQuantiles: make([]time.Duration, quartiles+1)}
	debug.ReadGCStats(&stats)
	var samples []sample
	for i, pause := range stats.PauseQuantiles {
		samples = append(samples, sample{label: label{"quantile", formatFloat(float64(i) / quartiles)}, value: pause.Seconds()})
	}
	samples = append(samples, sample{suffix: "_sum", value: stats.PauseTotal.Seconds()}, sample{suffix: "_count", value: float64(stats.NumGC)})
	s.add("gc_duration_seconds", "summary", "Stop-the-world pauses of garbage collections.", samples...)
	s.Put("memstats_last_gc_time_seconds", float64(stats.LastGC.UnixNano())/1e9, "Unix time of the last garbage collection.")
}

// collectProcFS leaves out what a sandbox hides, and everything on a system without /proc.
func collectProcFS(s Series) {
	self, err := procfs.NewProc(os.Getpid())
	if err != nil {
		return
	}
	if stat, err := self.Stat(); err == nil {
		s.Put("cpu_seconds_total", stat.CPUTime(), "User and system CPU time.")
		s.Put("virtual_memory_bytes", float64(stat.VirtualMemory()), "Virtual memory.")
		s.Put("resident_memory_bytes", float64(stat.ResidentMemory()), "Resident memory.")
		if started, err := stat.StartTime(); err == nil {
			s.Put("start_time_seconds", started, "Unix time of the process's start.")
		}
	}
	if open, err := self.FileDescriptorsLen(); err == nil {
		s.Put("open_fds", float64(open), "Open file descriptors.")
	}
	if limits, err := self.Limits(); err == nil {
		s.Put("max_fds", float64(limits.OpenFiles), "Limit of open file descriptors.")
		s.Put("virtual_memory_max_bytes", float64(limits.AddressSpace), "Limit of virtual memory.")
	}
	if network, err := self.Netstat(); err == nil {
		s.Put("network_receive_bytes_total", orZero(network.InOctets), "Bytes received in the process's network namespace.")
		s.Put("network_transmit_bytes_total", orZero(network.OutOctets), "Bytes sent in the process's network namespace.")
	}
}

func orZero(value *float64) float64 {
	if value == nil {
		return 0
	}
	return *value
}
