package broker

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/test/harness"
)

// popBench is a broker without a door, whose requests come from a benchmark.
type popBench struct {
	testing.TB
	broker  *Broker
	stream  remoting.Stream
	out     remoting.Writer
	command protocol.Command
	frames  [][]byte
}

const popQueues = 4

func newPopBench(b testing.TB, messages int) *popBench {
	b.Helper()
	dir := b.TempDir()
	sp, err := spool.Open(spool.Options{Dir: dir, Flush: spool.FlushAsync})
	if err != nil {
		b.Fatal(err)
	}
	broker, err := New(Options{Listen: "127.0.0.1:0", Dir: dir, AutoCreateTopics: true, Logger: slog.New(slog.DiscardHandler)}, sp)
	if err != nil {
		b.Fatal(errors.Join(err, sp.Close()))
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = broker.Run(ctx) })
	running.Go(func() { _ = sp.Run(ctx) })
	b.Cleanup(func() { cancel(); running.Wait() })
	if err := broker.Topics().Update(protocol.TopicConfig{TopicName: "T", ReadQueueNums: popQueues, WriteQueueNums: popQueues, Perm: 6}); err != nil {
		b.Fatal(err)
	}
	var batch spool.Batch
	for i := range messages {
		_, err := batch.Add(sp.Queue("T", int32(i%popQueues)), &message.Message{Body: make([]byte, 1024), Properties: []byte("KEYS\x01k\x02")})
		if err == nil && (i%512 == 511 || i == messages-1) {
			err = sp.Append(&batch)
			batch.Reset()
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	for id := range int32(popQueues) {
		if err := sp.Queue("T", id).Wait(ctx, int64(messages/popQueues-1)); err != nil {
			b.Fatal(err)
		}
	}
	return &popBench{TB: b, broker: broker, stream: broker.pops.Streams().New(new(remoting.Conn))}
}

// ask has one frame decoded and answered, as a connection's reader does.
func (p *popBench) ask(frame []byte) {
	if err := p.command.Decode(frame[4:]); err != nil {
		p.Fatal(err)
	}
	p.out.Buf = p.out.Buf[:0]
	p.stream.Request(&p.command, &p.out)
}

func requestFrame(dst []byte, code protocol.RequestCode, fields func(f *protocol.FrameWriter)) []byte {
	f := protocol.BeginFrame(dst, protocol.JSON, int32(code), 0, 7, "")
	fields(&f)
	return f.End(f.BeginBody())
}

// BenchmarkPop pops 32 messages of 1 KiB at once and acknowledges each. It tells the
// processor time for each message of the pop and of its acknowledgement, whatever else the
// machine does.
func BenchmarkPop(b *testing.B) {
	const messages = 64_000
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	p := newPopBench(b, messages)
	pop := requestFrame(nil, protocol.PopMessage, func(f *protocol.FrameWriter) { f.Header(popHeader("T", 32, time.Minute, 0)) })
	popped, rest := 0, messages
	var pops, acks time.Duration
	b.ReportAllocs()
	for b.Loop() {
		if rest < 64 {
			for id := range int32(popQueues) {
				_ = p.broker.offsets.Commit(offsets.Committer{}, "T", "g", id, 0)
			}
			rest = messages
		}
		began := threadTime()
		p.ask(pop)
		pops += threadTime() - began
		frames := p.ackFrames()
		began = threadTime()
		for _, frame := range frames {
			p.ask(frame)
		}
		acks += threadTime() - began
		popped += len(frames)
		rest -= len(frames)
	}
	b.ReportMetric(float64(pops.Nanoseconds())/float64(popped), "cpu-ns/popped")
	b.ReportMetric(float64(acks.Nanoseconds())/float64(popped), "cpu-ns/acked")
}

// threadTime is the processor time of this thread.
func threadTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t)
	return time.Duration(t.Nano())
}

// ackFrames are the acknowledgements of what the last answer gave.
func (p *popBench) ackFrames() [][]byte {
	var answer protocol.Command
	var h protocol.PopMessageResponse
	if err := errors.Join(answer.Decode(p.out.Buf[4:]), answer.DecodeHeader(&h), answer.Err()); err != nil {
		p.Fatal(err)
	}
	p.frames = p.frames[:0]
	for _, part := range partsOf(&h) {
		handle := protocol.PopHandle{Start: part.start, PopTime: h.PopTime, InvisibleTime: h.InvisibleTime, Retry: '0', BrokerName: []byte("broker-a"), QueueID: part.queue}
		for _, offset := range part.offsets {
			handle.Offset = offset
			p.frames = append(p.frames, requestFrame(nil, protocol.AckMessage, func(f *protocol.FrameWriter) {
				f.Header(&protocol.AckMessageRequest{
					ConsumerGroup: []byte("g"), Topic: []byte("T"), QueueID: part.queue, ExtraInfo: handle.AppendTo(nil), Offset: offset,
				})
			}))
		}
	}
	return p.frames
}

// part is what an answer says of one queue.
type part struct {
	queue   int32
	start   int64
	offsets []int64
}

func partsOf(h *protocol.PopMessageResponse) (parts []part) {
	starts := splitInfo(h.StartOffsetInfo)
	for i, words := range splitInfo(h.MsgOffsetInfo) {
		p := part{queue: int32(atoi(words[1])), start: int64(atoi(starts[i][2]))}
		for offset := range strings.SplitSeq(words[2], ",") {
			p.offsets = append(p.offsets, int64(atoi(offset)))
		}
		parts = append(parts, p)
	}
	return parts
}

// TestPopAllocates little: a check point for each pop, and nothing for an acknowledgement.
func TestPopAllocates(t *testing.T) {
	fixture.Slow(t)
	if harness.Race {
		t.Skip("under the race detector pools forget")
	}
	fixture.Bubble(t, testPopAllocates)
}

// AllocsPerRun counts all goroutines, so no save may run beside it. Virtual time prevents the periodic ones,
// and the offsets prevent the one with which a new group's first pop stores its start.
func testPopAllocates(t *testing.T) {
	p := newPopBench(t, 32_000)
	for id := range int32(popQueues) {
		if err := p.broker.offsets.Commit(offsets.Committer{}, "T", "g", id, 0); err != nil {
			t.Fatal(err)
		}
	}
	pop := requestFrame(nil, protocol.PopMessage, func(f *protocol.FrameWriter) { f.Header(popHeader("T", 32, time.Minute, 0)) })
	p.ask(pop)
	frames := p.ackFrames()
	if n := testing.AllocsPerRun(100, func() { p.ask(frames[0]) }); n > 0 {
		t.Errorf("%v allocations to acknowledge a message", n)
	}
	if n := testing.AllocsPerRun(100, func() { p.ask(pop) }); n > 6 {
		t.Errorf("%v allocations to pop 32 messages", n)
	}
}

// BenchmarkParkedPops has 10 000 pops wait on 100 connections. It tells the memory that
// each takes, and how long after a message is sent one has it.
func BenchmarkParkedPops(b *testing.B) {
	const parked, connections = 10_000, 100
	p := newPopBench(b, 0)
	pop := requestFrame(nil, protocol.PopMessage, func(f *protocol.FrameWriter) { f.Header(popHeader("T", 32, time.Minute, time.Minute)) })
	before := inUse()
	answers := make(chan time.Time, parked)
	for range connections {
		conn, err := net.Dial("tcp", p.broker.Addr().String())
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { conn.Close() })
		if _, err := conn.Write(bytes.Repeat(pop, parked/connections)); err != nil {
			b.Fatal(err)
		}
		go func() {
			for buf := make([]byte, 4096); ; {
				if _, err := conn.Read(buf); err != nil {
					return
				}
				answers <- time.Now()
			}
		}()
	}
	for p.broker.pops.Waiting() < parked {
		runtime.Gosched()
	}
	each := float64(inUse()-before) / parked
	var all []time.Duration
	for b.Loop() {
		if p.broker.pops.Waiting() == 0 {
			b.Fatal("nobody waits any more")
		}
		began := time.Now()
		if _, err := p.broker.Put(b.Context(), "T", netip.AddrPort{}, []message.Message{{QueueID: 0, Body: []byte("x")}}); err != nil {
			b.Fatal(err)
		}
		all = append(all, (<-answers).Sub(began))
	}
	slices.Sort(all)
	b.ReportMetric(each, "B/parked")
	b.ReportMetric(float64(all[len(all)/2].Microseconds()), "µs-p50")
	b.ReportMetric(float64(all[len(all)*99/100].Microseconds()), "µs-p99")
}

func inUse() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapInuse + m.StackInuse)
}
