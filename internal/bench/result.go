package bench

import (
	"fmt"
	"time"
)

// A Result describes a run. Rates and latencies cover successful requests only.
type Result struct {
	Messages          int64   `json:"messages"` // acknowledged or received
	Rejected          int64   `json:"rejected"` // messages whose response was anything but SUCCESS
	Bytes             int64   `json:"bytes"`    // of the bodies of Messages
	Queues            int32   `json:"queues"`
	Seconds           float64 `json:"seconds"`
	MessagesPerSecond float64 `json:"messages_per_second"`
	BytesPerSecond    float64 `json:"bytes_per_second"`

	// Latencies of requests. Percentiles are rounded up by less than 1 %.
	P50  time.Duration `json:"p50_ns"`
	P99  time.Duration `json:"p99_ns"`
	P999 time.Duration `json:"p999_ns"`
	Max  time.Duration `json:"max_ns"`
}

// String returns the result as one line.
func (r Result) String() string {
	round := func(d time.Duration) time.Duration { return d.Round(time.Microsecond) }
	return fmt.Sprintf("%d messages in %.3f s, %d rejected, %d queues: %.0f msg/s, %.1f MB/s; p50 %v, p99 %v, p99.9 %v, max %v",
		r.Messages, r.Seconds, r.Rejected, r.Queues, r.MessagesPerSecond, r.BytesPerSecond/1e6,
		round(r.P50), round(r.P99), round(r.P999), round(r.Max))
}

// connStats are the counters of one connection. Only the goroutine that reads responses updates them.
type connStats struct {
	messages, rejected, bytes int64
	firstRejection            error
	latency                   histogram
}

func summarize(stats []connStats, queues int32, elapsed time.Duration) Result {
	r := Result{Queues: queues, Seconds: elapsed.Seconds()}
	var latency histogram
	for i := range stats {
		s := &stats[i]
		r.Messages += s.messages
		r.Rejected += s.rejected
		r.Bytes += s.bytes
		latency.merge(&s.latency)
	}
	if elapsed > 0 {
		r.MessagesPerSecond, r.BytesPerSecond = float64(r.Messages)/r.Seconds, float64(r.Bytes)/r.Seconds
	}
	r.P50, r.P99, r.P999, r.Max = latency.quantile(0.5), latency.quantile(0.99), latency.quantile(0.999), latency.max
	return r
}
