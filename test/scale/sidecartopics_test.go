//go:build system && scale

package scale

import (
	"context"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

// TestScaleSidecarTopics limits the peak anonymous memory of a sidecar with many topics.
//
// No fixed limit can hold for any number of queues. In a heap profile, an idle queue has 1.5 KB of live data, spread over
// the spool, its stream, its forwarder and its delivery state. A backlog adds 0.7 KB, and reports in progress 0.4 KB.
// Up to includedQueues, that fits below the Go runtime's soft limit. Beyond it, the garbage collector's headroom
// adds up to half, which makes bytesPerQueue.
func TestScaleSidecarTopics(t *testing.T) {
	const baseLimit, includedQueues, bytesPerQueue = 96e6, 16_000, 4000
	for _, count := range []int64{includedQueues / topicQueues, setting(t, "SCALE_SIDECAR_TOPICS", 10_000)} {
		limit := baseLimit + max(count*topicQueues-includedQueues, 0)*bytesPerQueue
		t.Run(fmt.Sprint(count), func(t *testing.T) { forwardTopics(t, count, limit) })
	}
}

// forwardTopics has a sidecar forward a message from every queue of count topics while its status and metrics are
// polled. It limits the peak anonymous memory of three processes: the first one, one after kill -9 and one after
// a clean stop, each from its first response to its end.
func forwardTopics(t *testing.T, count, limit int64) {
	core := harness.NewServer(t, t.TempDir(), "flush: async")
	core.Start()
	edge := harness.NewEdge(t, t.TempDir(), core.Namesrv, "flush: async", "backoff: {min: 50ms, max: 100ms}")
	for _, life := range []struct {
		name string
		end  func(*harness.Child)
	}{
		{"new store", (*harness.Child).Kill},
		{"after kill -9", (*harness.Child).Stop},
		{"after a clean stop", (*harness.Child).Stop},
	} {
		edge.Start()
		peak := peakAnonymous(edge.Child)
		stopPolling := pollReports(t, edge)
		began := time.Now()
		if _, err := (flow{addr: edge.RocketMQ, request: oneEach, connections: 4, burst: 64, count: count * topicQueues}).run(t.Context()); err != nil {
			t.Fatal(err)
		}
		awaitDrain(t, edge)
		took := time.Since(began)
		stopPolling()
		life.end(edge.Child)
		most := <-peak
		note(t, fmt.Sprintf("sidecar forwards %d topics with %d queues, %s: peak anonymous memory, time", count, topicQueues, life.name),
			"≤ "+mega(limit), "%s, %s", mega(most), short(took))
		if most > limit {
			t.Errorf("%s: %d bytes of anonymous memory", life.name, most)
		}
	}
}

// awaitDrain waits for an empty backlog, however slow the host is, for as long as it shrinks.
func awaitDrain(t *testing.T, edge *harness.Edge) {
	t.Helper()
	least, shrunk := int64(math.MaxInt64), time.Now()
	for tick := time.Tick(time.Second); least > 0; <-tick {
		if backlog := edge.Backlog(); backlog < least {
			least, shrunk = backlog, time.Now()
		} else if time.Since(shrunk) > time.Minute {
			t.Fatalf("the backlog of %d has not shrunk for a minute", backlog)
		}
	}
}

// peakAnonymous samples a child's RssAnon every 10 ms, and sends the highest value when it has ended.
func peakAnonymous(child *harness.Child) <-chan int64 {
	peak := make(chan int64, 1)
	go func() {
		var most int64
		for tick := time.Tick(10 * time.Millisecond); ; {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", child.PID())) // fails once the child has ended
			if _, rest, ok := strings.Cut(string(status), "RssAnon:"); ok {
				kib, _ := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
				most = max(most, kib<<10)
			}
			select {
			case <-child.Ended():
				peak <- most
				return
			case <-tick:
			}
		}
	}()
	return peak
}

// pollReports requests the status and the metrics side by side, each once a second, until stop is called.
func pollReports(t *testing.T, edge *harness.Edge) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var pollers sync.WaitGroup
	for _, path := range []string{"/v1/status", "/metrics"} {
		pollers.Go(func() {
			for tick := time.Tick(time.Second); ctx.Err() == nil; <-tick {
				if _, err := edge.Get(ctx, path); err != nil && ctx.Err() == nil {
					t.Errorf("GET %s: %v", path, err)
				}
			}
		})
	}
	stop = func() { cancel(); pollers.Wait() }
	t.Cleanup(stop)
	return stop
}
