package syslog

import (
	"context"
	"maps"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
	"github.com/sluicemq/sluice/sockets"
)

// gapCounts sums the skipped lines of the topic "logs" by cause.
type gapCounts struct {
	ingest.Gaps
	mu    sync.Mutex
	lines map[string]int64
}

func (g *gapCounts) Skipped(_ string, s ingest.Skip) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s.Topic == "logs" {
		g.lines[s.Cause] += s.Messages
	}
}

func openWithGaps(t *testing.T, o Options) (*Door, *ingesttest.Engine, *gapCounts) {
	e, gaps := &ingesttest.Engine{}, &gapCounts{lines: map[string]int64{}}
	path, err := ingest.New(ingest.Options{Engine: e, Gaps: gaps})
	if err != nil {
		t.Fatal(err)
	}
	o.Topic, o.Ingest = "logs", path.Door("syslog")
	d, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	return d, e, gaps
}

func TestLostLinesOfAStreamGetGapRecords(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		d, e, gaps := openWithGaps(t, Options{Sockets: sockets.SetOn(network), Streams: anyPort, MaxMessage: 10, MaxConnections: 3})
		stop := run(t, d)
		for _, step := range []struct {
			err   error
			lines []string
		}{
			{nil, []string{"longer than the limit"}},
			{protocol.Errorf(protocol.NoPermission, "read-only"), numbered(2)},
			{protocol.Errorf(protocol.ServiceNotAvailable, "full"), numbered(3)},
			{protocol.Errorf(protocol.ServiceNotAvailable, "full"), nil}, // one connection too many
		} {
			e.Fail(step.err)
			sendOn(t, network, d.Addrs()[0], step.lines...)
			synctest.Wait()
		}
		time.Sleep(2 * slotWait)
		ingesttest.ExpectLimits(t, d.o.Ingest, "max_connections", "max_message")
		if stop(); !maps.Equal(gaps.lines, map[string]int64{causeCut: 1, causeRejected: 2, causeStopped: 3, causeConnections: 0}) {
			t.Errorf("gaps %v", gaps.lines)
		}
	})
}

func TestEveryDatagramIsStoredOrInAGapRecord(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reports drops")
	}
	d, e, gaps := openWithGaps(t, Options{Datagrams: anyPort, BufferMessages: 2})
	_ = d.datagrams[0].(*net.UDPConn).SetReadBuffer(8 << 10)
	send(t, d.Addrs()[0], numbered(200)...)
	release, stop := hold(t, e), run(t, d)
	ingesttest.Await(t, "all drops", func() bool { return new(d.Figures()).AllDropped() == 199 })
	release()
	stop()
	if kernel, full := gaps.lines[causeKernel], gaps.lines[causeBufferFull]; kernel == 0 || full == 0 || kernel+full != 199 || len(e.Stored()) != 1 {
		t.Errorf("gaps %v, %d stored", gaps.lines, len(e.Stored()))
	}
}

func TestStalledLongLinesAreBoundedAndYield(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const stalled = 200 // more than the memory for long lines holds
		network, long := memnet.New(), strings.Repeat("x", 3*shortLine)
		d, e, gaps := openWithGaps(t, Options{Sockets: sockets.SetOn(network), Streams: anyPort})
		stop := run(t, d)
		for range stalled {
			conn, err := network.Dial(context.Background(), d.Addrs()[0].String())
			if err != nil {
				t.Fatal(err)
			}
			writeLines(t, conn, nil)
			_, _ = conn.Write([]byte(long))
		}
		if synctest.Wait(); d.lineMemory.Used() > 8<<20 {
			t.Errorf("%d bytes are leased", d.lineMemory.Used())
		}
		sendOn(t, network, d.Addrs()[0], "short", long+"end")
		if synctest.Wait(); len(e.Stored()) != 1 {
			t.Errorf("%d lines are stored at once, want the short one", len(e.Stored()))
		}
		time.Sleep(10 * time.Second)
		if !strings.Contains(strings.Join(ingesttest.Bodies(e.Stored()), "\n"), long+"end") {
			t.Error("the complete long line is not stored")
		}
		if stop(); len(e.Stored()) != stalled+2 || gaps.lines[causeCut] != stalled || d.lineMemory.Used() != 0 {
			t.Errorf("%d stored, gaps %v, %d bytes leased", len(e.Stored()), gaps.lines, d.lineMemory.Used())
		}
	})
}

func TestStopStoresOrReportsTheLinesThatTheKernelHolds(t *testing.T) {
	fixture.Slow(t)
	for name, full := range map[string]bool{"slow disk": false, "full stream": true} {
		t.Run(name, func(t *testing.T) {
			d, e, gaps := openWithGaps(t, Options{Streams: anyPort, BufferMessages: 100})
			lines, release := numbered(2000), hold(t, e)
			if full {
				d.grace = 0
				e.Fail(protocol.Errorf(protocol.ServiceNotAvailable, "full"))
			}
			stop := run(t, d)
			send(t, d.Addrs()[0], strings.Join(lines, "\n"))
			ingesttest.Await(t, "the first lines", func() bool { return d.Figures().WaitingBytes > 0 })
			defer time.AfterFunc(2*lastCall, release).Stop()
			stop()
			if stored, lost := len(e.Stored()), int(gaps.lines[causeStopped]); stored+lost != len(lines) || (lost > 0) != full {
				t.Errorf("%d lines are stored and %d reported, of %d", stored, lost, len(lines))
			}
		})
	}
}
