//go:build system

package scale

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/test/harness"
)

const topicQueues = 4

// A backlog says how a broker is killed that has one.
type backlog struct {
	segment string
	kills   int   // in each flush mode
	load    int64 // messages before each
	memory  int64 // most anonymous memory
}

// A start needs little memory and reads almost none of the backlog. TestScaleBacklog limits its duration.
func TestStartCostsTheSameWithABacklog(t *testing.T) {
	b := backlog{segment: "16MiB", kills: 1, load: 50_000, memory: 256 << 20}
	dir := filledStore(t, b.segment, 128<<20)
	b.run(t, dir)

	t.Run("bytes read", func(t *testing.T) {
		const oldLog = 96 << 20 // written before the first clean shutdown
		settings := "flush: async, store: {segment: " + b.segment + "}"
		s := harness.NewServer(t, dir, settings)
		s.Start()
		b.killUnderLoad(t, s)
		disk, mounted := mountLossy(t, dir)
		var old, all atomic.Int64
		disk.BeforeRead(func(op faultfs.Op) {
			if offset, ok := logOffset(op); ok {
				all.Add(int64(op.Len))
				if offset < oldLog {
					old.Add(int64(op.Len))
				}
			}
		})
		firstSend(t, harness.NewServer(t, mounted, settings))
		t.Logf("the start read %d bytes of the log, %d of them from the backlog", all.Load(), old.Load())
		if all.Load() == 0 || old.Load() > oldLog/100 {
			t.Error("want some of the log read, but at most 1 % of the backlog")
		}
	})
}

const bodySize = 1024

// run returns the time to the first accepted send in the slowest kind of restart.
func (b backlog) run(t *testing.T, dir string) (slowest time.Duration) {
	for _, flush := range []string{"async", "sync"} {
		slowest = max(slowest, b.restarts(t, dir, flush))
	}
	return slowest
}

// restarts kills a broker under load, again and again, and then stops it properly.
func (b backlog) restarts(t *testing.T, dir, flush string) (slowest time.Duration) {
	s := harness.NewServer(t, dir, "flush: "+flush+", store: {segment: "+b.segment+"}")
	s.Start()
	var killed, cold []time.Duration
	var before, after int64
	for range b.kills {
		before = max(before, b.killUnderLoad(t, s))
		killed = append(killed, firstSend(t, s))
		after = max(after, anonymous(t, s.Child.PID()))
		b.killUnderLoad(t, s)
		evict(t, dir)
		cold = append(cold, firstSend(t, s))
	}
	stopping := time.Now()
	s.Child.Stop()
	stopped := time.Since(stopping)
	again := firstSend(t, s)
	s.Child.Stop()
	note(t, "first accepted send after kill -9 under load, flush: "+flush, "", "%s", spread(killed))
	note(t, "the same, nothing of the store in the page cache", "", "%s", spread(cold))
	note(t, "the same after a clean stop, which took "+short(stopped), "", "%s", short(again))
	note(t, "anonymous memory before the kill, after the start", "≤ "+mega(b.memory), "%s, %s", mega(before), mega(after))
	if max(before, after) > b.memory {
		t.Errorf("flush %s: %d bytes of anonymous memory under load, %d after a start", flush, before, after)
	}
	return max(median(killed), median(cold), again)
}

// killUnderLoad returns the anonymous memory that the broker had.
func (b backlog) killUnderLoad(t *testing.T, s *harness.Server) (memory int64) {
	t.Helper()
	kill := sync.OnceFunc(func() {
		memory = anonymous(t, s.Child.PID())
		s.Child.Kill()
	})
	frame := sends("backlog", topicQueues, bodySize)
	_, err := flow{addr: s.Broker, connections: 4, burst: 256, request: func(dst []byte, n int64) []byte {
		if n > b.load {
			kill()
		}
		return frame(dst, n)
	}}.run(t.Context())
	if memory == 0 {
		t.Fatal(err)
	}
	return memory
}

// firstSend launches a server and returns how long it takes until it has accepted
// a message.
func firstSend(t *testing.T, s *harness.Server) time.Duration {
	t.Helper()
	s.Child = harness.Launch(t, "broker", s.Config)
	return s.Child.Ready(func(ctx context.Context) error {
		_, err := flow{addr: s.Broker, request: sends("backlog", topicQueues, bodySize), connections: 1, burst: 1, count: 1}.run(ctx)
		return err
	})
}
