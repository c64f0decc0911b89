//go:build system && scale

package scale

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

// Readers say how consumers read old messages from the disk, while producers send.
type readers struct {
	segment string
	rounds  int
	phase   time.Duration
	rise    float64 // most that the 99th percentile of sends may rise by
}

// A reader asks for 32 messages at a time, at this pace: several of them at once leave
// the processors time for others.
const readPace = 4 * time.Millisecond

// A pattern is how each of four connections sends.
type pattern struct {
	name  string
	burst int
	pace  time.Duration
}

var (
	steady    = pattern{"one request in flight, every 2 ms", 1, 2 * time.Millisecond}
	pipelined = pattern{"64 requests in flight, every 10 ms", 64, 10 * time.Millisecond}
)

// A phase is one kind of time in each round.
type phase struct {
	readers  bool
	sends    []time.Duration // their 99th percentile, each time
	flushes  []time.Duration // the same of writes of a page to another file on the disk
	read     int64           // messages
	fromDisk int64           // bytes
}

// run compares sends alone, beside readers of what is on disk only, and of the same
// messages again, which are then in memory. A round begins with a new process, as
// what one has mapped cannot leave the page cache.
func (r readers) run(t *testing.T, dir, flush string, p pattern) {
	s := harness.NewServer(t, dir, "flush: "+flush+", store: {segment: "+r.segment+"}")
	alone, cold, warm := &phase{}, &phase{readers: true}, &phase{readers: true}
	for round := range r.rounds {
		evict(t, dir)
		s.Start()
		for _, ph := range [][]*phase{{alone, cold, warm}, {cold, warm, alone}}[round%2] {
			r.measure(t, s, p, ph)
		}
		s.Child.Stop()
	}
	rise, ofDisk := ratio(cold.sends, alone.sends), ratio(cold.flushes, alone.flushes)
	note(t, fmt.Sprintf("p99 of sends beside %d cold readers; %s, flush: %s", topicQueues, p.name, flush), fmt.Sprintf("≤ %g ×", r.rise),
		"%.1f ×: %s, alone %s, beside warm readers %s; a bare flush takes %.1f × as long; %.0f MB/s from the disk",
		rise, spread(cold.sends), spread(alone.sends), spread(warm.sends), ofDisk, float64(cold.fromDisk)/1e6/r.phase.Seconds()/float64(r.rounds))
	limit := r.rise
	if flush == "sync" { // no send is faster than the disk
		limit *= max(1, ofDisk)
	}
	if rise > limit {
		t.Errorf("flush %s, %s: sends take %.1f times as long beside cold readers", flush, p.name, rise)
	}
	if cold.read == 0 {
		t.Error("nothing was read")
	}
}

func ratio(a, b []time.Duration) float64 { return float64(median(a)) / float64(median(b)) }

// measure sends for a phase.
func (r readers) measure(t *testing.T, s *harness.Server, p pattern, ph *phase) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), r.phase+harness.Patience)
	defer cancel()
	var count atomic.Int64
	var flushes latencies
	before := figure(t, s.Child.PID(), "io", "read_bytes")
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { // on a busy disk a phase lasts until something was read
		defer cancel()
		tick := time.NewTicker(r.phase)
		defer tick.Stop()
		for {
			<-tick.C
			if !ph.readers || count.Load() > 0 || ctx.Err() != nil {
				return nil
			}
		}
	})
	g.Go(func() error { return bareFlushes(ctx, t.TempDir(), &flushes) })
	for queue := range int32(topicQueues) {
		if ph.readers {
			g.Go(func() error { return readCold(ctx, s.Broker, queue, &count) })
		}
	}
	took, err := flow{addr: s.Broker, request: sends("warm", topicQueues, bodySize), connections: 4, burst: p.burst, pace: p.pace}.run(ctx)
	if err = errors.Join(err, g.Wait()); err != nil {
		t.Fatal(err)
	}
	ph.read += count.Load()
	ph.fromDisk += figure(t, s.Child.PID(), "io", "read_bytes") - before
	ph.sends, ph.flushes = append(ph.sends, took.within(.99)), append(ph.flushes, flushes.within(.99))
}

// bareFlushes writes pages to a file, one by one, each flushed: what the disk alone
// takes for it.
func bareFlushes(ctx context.Context, dir string, took *latencies) error {
	f, err := os.Create(filepath.Join(dir, "pages"))
	if err != nil {
		return err
	}
	defer f.Close()
	const pages = 1024
	if _, err := f.Write(make([]byte, pages*pageSize)); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for n := int64(0); ctx.Err() == nil; n++ {
		began := time.Now()
		if _, err := f.WriteAt(make([]byte, pageSize), n%pages*pageSize); err != nil {
			return err
		}
		if err := unix.Fdatasync(int(f.Fd())); err != nil {
			return err
		}
		took.add(time.Since(began))
		<-tick.C
	}
	return nil
}

// readCold reads a queue from its beginning until the context ends.
func readCold(ctx context.Context, addr string, queue int32, count *atomic.Int64) error {
	header := &protocol.PullMessageRequest{
		ConsumerGroup: []byte("scale"), Topic: []byte(coldTopic), QueueID: queue, MaxMsgNums: 32,
		SysFlag: protocol.PullSubscription, Subscription: []byte("*"), ExpressionType: []byte("TAG"),
	}
	var frame []byte
	return onConnection(ctx, addr, func(c *connection) error {
		tick := time.NewTicker(readPace)
		defer tick.Stop()
		for ctx.Err() == nil {
			<-tick.C
			frame = protocol.NewRequest(protocol.PullMessage, header, nil).AppendTo(frame[:0])
			if _, err := c.Write(frame); err != nil {
				return err
			}
			answer, err := c.answer()
			var h protocol.PullMessageResponse
			if err == nil {
				err = errors.Join(answer.Err(), answer.DecodeHeader(&h))
			}
			if err != nil {
				return fmt.Errorf("read queue %d at %d: %w", queue, header.QueueOffset, err)
			}
			count.Add(h.NextBeginOffset - header.QueueOffset)
			header.QueueOffset = h.NextBeginOffset
		}
		return nil
	})
}
