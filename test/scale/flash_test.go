//go:build system && scale

package scale

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

// A drip is a slow, steady rate of messages into a sidecar that forwards them.
type drip struct {
	topics int64
	time   time.Duration
}

// A wear is what a sidecar has cost so far.
type wear struct {
	process           int64 // bytes that the kernel was made to write
	disk, flushes     int64 // bytes that reached a disk of its own, and flushes of its cache
	written, appended int64 // by the sidecar's own metrics
}

func (w wear) since(o wear) wear {
	return wear{w.process - o.process, w.disk - o.disk, w.flushes - o.flushes, w.written - o.written, w.appended - o.appended}
}

func (d drip) run(t *testing.T) {
	dir, own := ownDisk(t)
	e := d.begin(t, dir)
	before := d.wear(t, e, dir)
	count := d.send(t, e, d.time)
	e.Drained()
	w := d.wear(t, e, dir).since(before)
	e.Child.Stop()

	accepted, hours := float64(count*dripSize), d.time.Hours()
	disk := "not measured: no disk of its own"
	if own {
		disk = fmt.Sprintf("%.0f MB an hour, %.0f flushes a message", float64(w.disk)/hours/1e6, float64(w.flushes)/float64(count))
	}
	what := fmt.Sprintf("sidecar, 10 messages of %d bytes a second in %d topics", dripSize, d.topics)
	note(t, what+": written by the process", "", "%.0f × what was accepted, %.0f MB an hour", float64(w.process)/accepted, float64(w.process)/hours/1e6)
	note(t, what+": written to the disk", "", "%s", disk)
	note(t, what+": by its metrics", "", "%.1f × what was appended, which is %.1f × what was accepted",
		float64(w.written)/float64(w.appended), float64(w.appended)/accepted)
}

// begin starts a sidecar and its upstream, and has them do what is done once: topics,
// files made ready.
func (d drip) begin(t *testing.T, dir string) *harness.Edge {
	t.Helper()
	s := harness.NewServer(t, t.TempDir(), "flush: async")
	s.Start()
	e := harness.NewEdge(t, filepath.Join(dir, "data"), s.Namesrv, "", "")
	e.Start()
	d.send(t, e, time.Duration(d.topics*topicQueues)*dripPace)
	e.Drained()
	return e
}

// send sends at the slow rate and returns how many messages it were.
func (d drip) send(t *testing.T, e *harness.Edge, during time.Duration) int64 {
	t.Helper()
	each := make([]request, d.topics)
	for i := range each {
		each[i] = sends(fmt.Sprintf("drip-%02d", i), topicQueues, dripSize)
	}
	took, err := flow{addr: e.RocketMQ, connections: 1, burst: 1, pace: dripPace, count: int64(during / dripPace),
		request: func(dst []byte, n int64) []byte { return each[n%d.topics](dst, n/d.topics) }}.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return took.count
}

func (d drip) wear(t *testing.T, e *harness.Edge, dir string) wear {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	text, err := e.Get(ctx, "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	w := wear{
		process: figure(t, e.Child.PID(), "io", "write_bytes"),
		written: metric(t, string(text), "sluice_spool_written_bytes_total"), appended: metric(t, string(text), "sluice_spool_appended_bytes_total"),
	}
	w.disk, w.flushes = diskWrites(t, dir)
	return w
}

func metric(t *testing.T, text, name string) int64 {
	t.Helper()
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			v, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
			if err != nil {
				t.Fatal(err)
			}
			return int64(v)
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}

// byFile tells which files cost what.
func (d drip) byFile(t *testing.T) {
	dir, c := mountCounted(t)
	e := d.begin(t, dir)
	c.reset()
	count := d.send(t, e, d.time)
	e.Drained()
	note(t, fmt.Sprintf("a message in %d topics costs", d.topics), fmt.Sprintf("≤ %g pages, plus 2 MiB once", maxPagesPerMessage), "%s", c.perMessage(count))
	// A new store preallocates consume queue chunks, which would dominate a short run.
	const preallocatedPages = 2 << 20 / pageSize
	if pages := float64(c.total().pages-preallocatedPages) / float64(count); pages > maxPagesPerMessage {
		t.Errorf("%.2f pages were written per message", pages)
	}
	e.Child.Stop()
}
