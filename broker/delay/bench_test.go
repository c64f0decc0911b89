package delay

import (
	"os"
	"runtime"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/index"
)

// BenchmarkMillion has a million messages wait for the next hours and days, and then be due
// together. It tells the heap that they take meanwhile, how fast they are taken in, and how
// fast they are delivered, and how long the rebuild after a promotion lasts.
func BenchmarkMillion(b *testing.B) {
	const messages = 1_000_000
	for b.Loop() {
		c := newClock()
		dir, large := b.TempDir(), func(_ *Options, so *spool.Options) {
			so.SegmentBytes, so.Flush, so.Index = 64<<20, spool.FlushAsync, index.Geometry{}
		}
		s := start(b, dir, c.wall, large)
		empty := inUse()
		began := time.Now()
		body, now := make([]byte, 200), c.ms.Load()
		batch := make([]message.Message, 1000)
		for i := range messages / len(batch) {
			for j := range batch {
				due := now + 1000 + int64(i*len(batch)+j)*7919%(72*3600_000)
				batch[j] = message.Message{Topic: "t", BornHost: host, StoreHost: host, Body: body,
					Properties: []byte("TIMER_DELIVER_MS\x01" + strconv.FormatInt(due, 10) + "\x02UNIQ_KEY\x010123456789ABCDEF0123456789ABCDEF\x02")}
			}
			s.send(batch...)
		}
		for s.Figures().Waiting < messages {
			time.Sleep(time.Millisecond)
		}
		b.ReportMetric(messages/time.Since(began).Seconds(), "taken/s")
		b.ReportMetric(float64(inUse()-empty)/1e6, "MB-waiting")

		s.stop()
		if err := os.RemoveAll(s.timer.dir); err != nil {
			b.Fatal(err)
		}
		began = time.Now()
		s = start(b, dir, c.wall, large)
		for s.Figures().Waiting < messages {
			time.Sleep(time.Millisecond)
		}
		b.ReportMetric(time.Since(began).Seconds(), "s-rebuild")

		began, used := time.Now(), processorTime(b)
		c.ms.Add(73 * 3600_000)
		if err := s.spool.Queue("t", 0).Wait(b.Context(), messages-1); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(messages/time.Since(began).Seconds(), "delivered/s")
		b.ReportMetric((processorTime(b)-used).Seconds()*1e6/messages, "µs-processor/delivered")
		s.stop()
	}
}

// processorTime is what the process has used: on a busy machine that tells more than the clock.
func processorTime(b *testing.B) time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// inUse is the heap that is in use, in bytes.
func inUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapInuse)
}
