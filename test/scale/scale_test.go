//go:build system && scale

package scale

import (
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

// setting reads a number from the environment.
func setting(t *testing.T, name string, normal int64) int64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return normal
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

func wantStartWithin(t *testing.T, limit, took time.Duration) {
	t.Helper()
	note(t, "first accepted send after the slowest kind of start", "≤ "+short(limit), "%s", short(took))
	if took > limit {
		t.Errorf("the first send was accepted after %v, want at most %v", took, limit)
	}
}

// TestScaleBacklog fills one store for all that a backlog must not slow down.
func TestScaleBacklog(t *testing.T) {
	dir, size := t.TempDir(), setting(t, "SCALE_GB", 50)*1e9
	const segment = "1GiB"
	s := harness.NewServer(t, dir, "flush: async, store: {segment: "+segment+"}")
	s.Start()
	began := time.Now()
	took := fill(t, s, size)
	note(t, fmt.Sprintf("%d GB of messages of 1 KiB sent, flush: async", size/1e9), "",
		"%.0f k msg/s; p99 %s, p99.9 %s, slowest %s; %s of anonymous memory", float64(took.count)/time.Since(began).Seconds()/1e3,
		short(took.within(.99)), short(took.within(.999)), short(took.longest), mega(anonymous(t, s.Child.PID())))
	s.Child.Stop()
	wantStartWithin(t, time.Second, backlog{segment: segment, kills: 3, load: 300_000, memory: 96 << 20}.run(t, dir))
	for _, flush := range []string{"async", "sync"} {
		for _, p := range []pattern{steady, pipelined} {
			readers{segment: segment, rounds: 5, phase: 4 * time.Second, rise: 2}.run(t, dir, flush, p)
		}
	}
}

// TestScaleSlowDisk has readers wait for a disk that takes its time, where producers
// need not.
func TestScaleSlowDisk(t *testing.T) {
	disk, at := mountLossy(t, filledStore(t, "16MiB", 128<<20))
	disk.SetReadTime(50 * time.Millisecond)
	readers{segment: "16MiB", rounds: 3, phase: time.Second, rise: 4}.run(t, at, "async", steady)
}

func TestScaleTopics(t *testing.T) {
	wantStartWithin(t, 2*time.Second, topics{
		count: setting(t, "SCALE_TOPICS", 100_000), resident: 1e9, anonymous: 512 << 20, files: 1024, mappings: 1024,
	}.run(t))
}

// TestScaleQueueFiles has nearly as many queues as still have files of their own.
func TestScaleQueueFiles(t *testing.T) {
	wantStartWithin(t, 2*time.Second, topics{count: 2400, resident: 128 << 20, anonymous: 96 << 20, files: 1024, mappings: 1024}.run(t))
}

func TestScaleFlash(t *testing.T) {
	during := time.Duration(setting(t, "SCALE_FLASH_SECONDS", 60)) * time.Second
	for _, topics := range []int64{1, 50} {
		d := drip{topics: topics, time: during}
		d.run(t)
		d.byFile(t)
	}
}
