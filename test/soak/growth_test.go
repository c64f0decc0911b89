//go:build soak

package soak

import (
	"fmt"
	"strings"
	"time"
)

// resources are limited on each host after each round, however long the run is. A limit is two to three times what the busiest host needs.
var resources = []struct {
	name    string
	limit   int
	measure func(h *host, metrics []byte) int
}{
	{"heap MiB", 48, metric("go_memstats_heap_inuse_bytes", 1<<20)},
	{"resident MiB", 96, metric("process_resident_memory_bytes", 1<<20)},
	{"goroutines", 400, metric("go_goroutines", 1)},
	{"open files", 200, metric("process_open_fds", 1)},
	{"files", 200, func(h *host, _ []byte) int {
		files, _ := h.disk.FS.Usage()
		return files
	}},
	{"disk MiB", 20, func(h *host, _ []byte) int {
		_, used := h.disk.FS.Usage()
		return int(used >> 20)
	}},
}

func metric(name string, unit float64) func(*host, []byte) int {
	return func(h *host, metrics []byte) int {
		_, rest, _ := strings.Cut(string(metrics), "\n"+name+" ")
		var value float64
		if _, err := fmt.Sscan(rest, &value); err != nil {
			h.fatalf("%s lacks the metric %s", h.name, name)
		}
		return int(value / unit)
	}
}

func (s *soak) bounded(time.Time) error {
	for _, h := range s.hosts() {
		metrics, err := h.get("/metrics")
		if err != nil {
			return err
		}
		for _, r := range resources {
			used := r.measure(h, metrics)
			s.peaks[r.name] = max(s.peaks[r.name], used)
			if used > r.limit {
				return fmt.Errorf("%s has %d %s, and the limit is %d", h.name, used, r.name, r.limit)
			}
		}
	}
	return nil
}
