package syslog

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/sockets/socketstest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var anyPort = []string{"127.0.0.1:0"}

func open(t *testing.T, o Options) (*Door, *ingesttest.Engine) {
	e := &ingesttest.Engine{}
	o.Topic, o.Ingest = "logs", e.Door(t, ingest.DoorSettings{})
	d, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	return d, e
}

func run(t *testing.T, d *Door) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { d.Run(ctx) })
	t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

func send(t *testing.T, to net.Addr, lines ...string) {
	conn, err := net.Dial(to.Network(), to.String())
	if err != nil {
		t.Fatal(err)
	}
	writeLines(t, conn, lines)
}

// sendOn is send for a stream on an in-memory network.
func sendOn(t *testing.T, network *memnet.Network, to net.Addr, lines ...string) {
	conn, err := network.Dial(t.Context(), to.String())
	if err != nil {
		t.Fatal(err)
	}
	writeLines(t, conn, lines)
}

func writeLines(t *testing.T, conn net.Conn, lines []string) {
	t.Cleanup(func() { _ = conn.Close() })
	for _, line := range lines {
		if _, err := fmt.Fprintln(conn, line); err != nil {
			t.Fatal(err)
		}
	}
}

func numbered(n int) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprintf("line-%05d", i))
	}
	return lines
}

// hold lets nothing be stored until release is called.
func hold(t *testing.T, e *ingesttest.Engine) (release func()) {
	held, release := context.WithCancel(t.Context())
	e.Before(func(context.Context, []message.Message) error { <-held.Done(); return nil })
	return release
}

func TestEveryKindOfSocket(t *testing.T) {
	fixture.Slow(t)
	dir := socketstest.Dir(t)
	d, e := open(t, Options{Datagrams: append(anyPort, "unix:"+dir+"/d"), Streams: append(anyPort, "unix:"+dir+"/s"), MaxMessage: 100})
	run(t, d)
	props := map[string]string{
		"TAGS": "err", message.PropertyShardingKey: "127.0.0.1", "SYSLOG_FACILITY": "local4", "SYSLOG_TIME": "2026-03-01T10:00:00Z",
		"SYSLOG_HOST": "plc7", "SYSLOG_APP": "pump", "SYSLOG_PROCID": "88", "SYSLOG_MSGID": "STOP", "SYSLOG_DATA": `[a b="c"]`,
	}
	var want []string
	for i, addr := range d.Addrs() {
		send(t, addr, strings.Repeat("x", 300), "", `<163>1 2026-03-01T10:00:00Z plc7 pump 88 STOP [a b="c"] `+addr.Network())
		want = append(want, strings.Repeat("x", 100), addr.Network())
		stored := e.Expect(t, want...)[2*i:]
		if got := message.ParseProperties(stored[1].Properties); !maps.Equal(got, props) {
			t.Errorf("%s: properties %v", addr.Network(), got)
		}
		if _, marked := message.Property(stored[0].Properties, "SYSLOG_CUT"); !marked || d.Figures().Dropped["cut"] != int64(i+1) {
			t.Errorf("%s: the long line is not marked and counted", addr.Network())
		}
	}
}

func TestDatagramsBeyondTheBufferAreDroppedAndCounted(t *testing.T) {
	fixture.Slow(t)
	for _, o := range []Options{{Datagrams: anyPort, BufferMessages: 10}, {Datagrams: anyPort, BufferBytes: 100}} {
		d, e := open(t, o)
		release := hold(t, e)
		run(t, d)
		send(t, d.Addrs()[0], numbered(20)...)
		ingesttest.Await(t, "15 drops", func() bool { return d.Figures().Dropped["buffer-full"] == 15 })
		release()
		ingesttest.Await(t, "the other 5", func() bool { return len(e.Stored()) == 5 })
		ingesttest.ExpectLimits(t, d.o.Ingest, "buffer_bytes")
	}
}

func TestDatagramsThatTheKernelDropsAreCounted(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells")
	}
	d, e := open(t, Options{Datagrams: anyPort})
	_ = d.datagrams[0].(*net.UDPConn).SetReadBuffer(1)
	send(t, d.Addrs()[0], numbered(100)...)
	run(t, d)
	ingesttest.Await(t, "all to be accounted", func() bool { return len(e.Stored())+int(d.Figures().Dropped["kernel"]) == 100 })
}

func TestStreamWaitsForAFullSpoolAndGoesOnByItself(t *testing.T) {
	fixture.Bubble(t, testStreamWaitsForAFullSpoolAndGoesOnByItself)
}

func testStreamWaitsForAFullSpoolAndGoesOnByItself(t *testing.T) {
	network := memnet.New()
	d, e := open(t, Options{Sockets: sockets.SetOn(network), Streams: anyPort, BufferMessages: 10, MaxConnections: 1})
	e.Fail(protocol.Errorf(protocol.ServiceNotAvailable, "full"))
	run(t, d)
	sendOn(t, network, d.Addrs()[0], numbered(100)...)
	ingesttest.Await(t, "a full buffer", func() bool { f := d.Figures(); return f.Problem != "" && f.WaitingBytes == 50 })
	e.Fail(nil)
	e.Expect(t, numbered(100)...)
	sendOn(t, network, d.Addrs()[0])
	ingesttest.Await(t, "a second connection to be turned away", func() bool { return d.Figures().TurnedAway == 1 })
}

func TestOneRefusedLineCostsNoOther(t *testing.T) { fixture.Bubble(t, testOneRefusedLineCostsNoOther) }

func testOneRefusedLineCostsNoOther(t *testing.T) {
	network := memnet.New()
	d, e := open(t, Options{Sockets: sockets.SetOn(network), Streams: anyPort})
	e.Before(func(_ context.Context, batch []message.Message) error {
		if slices.Contains(ingesttest.Bodies(batch), "bad") {
			return protocol.Errorf(protocol.MessageIllegal, "no")
		}
		return nil
	})
	sendOn(t, network, d.Addrs()[0], "a", "b", "bad", "c")
	run(t, d)
	if e.Expect(t, "a", "b", "c"); d.Figures().Dropped["refused"] != 1 {
		t.Errorf("figures %+v", d.Figures())
	}
}

func TestStopStoresTheBuffer(t *testing.T) { fixture.Bubble(t, testStopStoresTheBuffer) }

func testStopStoresTheBuffer(t *testing.T) {
	network := memnet.New()
	d, e := open(t, Options{Sockets: sockets.SetOn(network), Streams: anyPort})
	release, stop := hold(t, e), run(t, d)
	sendOn(t, network, d.Addrs()[0], numbered(2000)...)
	ingesttest.Await(t, "the lines", func() bool { return d.Figures().WaitingBytes == 20000 })
	go stop()
	ingesttest.Await(t, "the connection's end", func() bool { return d.Figures().Sources == 0 })
	release()
	stop()
	e.Expect(t, numbered(2000)...)
}

func TestFloodLeavesRoomForOtherSenders(t *testing.T) {
	var b buffer
	b.init(amount{100, 1000})
	for range 1000 {
		b.add(netip.MustParseAddr("10.0.0.1"), line{text: []byte("flood")}, false)
	}
	if added, _ := b.add(netip.MustParseAddr("10.0.0.2"), line{text: []byte("alarm")}, false); !added {
		t.Error("no room")
	}
}
