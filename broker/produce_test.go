package broker

import (
	"bytes"
	"errors"
	"runtime"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/test/harness"
)

// directSender passes requests to a sendStream as a connection's reader does.
type directSender struct {
	*engine
	stream remoting.Stream
	out    remoting.Writer
}

func newDirectSender(t testing.TB) *directSender {
	e := start(t, t.TempDir(), func(_ *Options, so *spool.Options) { so.Flush, so.SegmentBytes = spool.FlushAsync, 64<<20 })
	return &directSender{engine: e, stream: (&sender{producePath: e.broker.produce}).streams().New(new(remoting.Conn))}
}

func (d *directSender) burst(requests ...*protocol.Command) {
	d.out.Buf = d.out.Buf[:0]
	for _, req := range requests {
		d.stream.(remoting.StagingStream).StagingSize(req, len(req.Body)+200)
		d.stream.Request(req, &d.out)
	}
	d.stream.Flush(&d.out)
}

// decodedSend returns a send request as it arrives from the network.
func decodedSend(t testing.TB, topic string, batch bool, body []byte) *protocol.Command {
	t.Helper()
	h := sendHeader(topic, 0, "TAGS\x01a\x02")
	h.Batch = batch
	return decodedSendWith(t, h, body)
}

func decodedSendWith(t testing.TB, h *protocol.SendMessageRequestV2, body []byte) *protocol.Command {
	t.Helper()
	f := protocol.BeginFrame(nil, protocol.JSON, int32(protocol.SendMessageV2), 0, 7, "")
	f.Header(h)
	req := new(protocol.Command)
	if err := req.Decode(f.End(append(f.BeginBody(), body...))[4:]); err != nil {
		t.Fatal(err)
	}
	return req
}

func TestSendAllocatesNothing(t *testing.T) {
	d := newDirectSender(t)
	entry := message.Message{Body: []byte("entry")}
	requests := []*protocol.Command{
		decodedSend(t, "a", false, make([]byte, 1024)), decodedSend(t, "b", false, []byte("x")),
		decodedSend(t, "a", true, batchBody(t, entry, entry, entry)),
	}
	allocations := testing.AllocsPerRun(999, func() { d.burst(requests...) })
	if allocations > 0 && !harness.Race { // the race detector makes pools drop items
		t.Errorf("%v allocations per burst", allocations)
	}
	if stored := d.broker.Totals().Stored; stored != 5000 {
		t.Errorf("stored %d messages, want 5000", stored)
	}
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestLargeBurstIsNotRetained(t *testing.T) {
	fixture.Slow(t)
	const entries = 100_000
	d := newDirectSender(t)
	req := decodedSend(t, "t", true, bytes.Repeat(batchBody(t, message.Message{Body: []byte("x")}), entries))
	before := liveHeap()
	d.burst(req)
	d.out.Buf = nil
	if err := d.spool.Queue("t", 0).Wait(t.Context(), entries-1); err != nil {
		t.Fatal(err)
	}
	if grown := liveHeap() - before; grown > 8<<20 { // the burst staged more than 30 MB
		t.Errorf("%d bytes are retained after the burst", grown)
	}
	runtime.KeepAlive(d)
	runtime.KeepAlive(req)
}

// A request that fails halfway must leave nothing in the batch that it shares with other requests.
func TestFailedRequestStagesNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.createTopic("t", 1)
		s := e.broker.produce.borrow(0)
		defer s.recycle()
		request := func(body string, finish func() error) {
			defer func() { _ = recover() }()
			_, _ = s.request("t", func() error {
				s.message = message.Message{Topic: "t", Body: []byte(body)}
				err := s.stage(&stageOptions{kind: newMessage})
				return errors.Join(err, finish())
			})
		}
		request("first", func() error { return nil })
		request("rejected", func() error { return errNotInBatch })
		request("panicked", func() error { panic("in a Screen") })
		request("last", func() error { return nil })
		s.append(t.Context())
		if _, err := s.wait(t.Context()); err != nil || len(s.sends) != 2 {
			t.Fatalf("%d sends, error %v", len(s.sends), err)
		}
		var bodies []string
		for _, m := range e.pullAll("t", 0, 0) {
			bodies = append(bodies, string(m.Body))
		}
		if want := []string{"first", "last"}; !slices.Equal(bodies, want) {
			t.Errorf("stored %q, want %q", bodies, want)
		}
	})
}

// BenchmarkSendBurst stages, appends and answers 32 sends of 128 bytes per iteration.
func BenchmarkSendBurst(b *testing.B) {
	d := newDirectSender(b)
	requests := slices.Repeat([]*protocol.Command{decodedSend(b, "t", false, make([]byte, 128))}, 32)
	b.ReportAllocs()
	for b.Loop() {
		d.burst(requests...)
	}
}
