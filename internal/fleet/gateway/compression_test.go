package gateway

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/net/wsstream"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

func always() bool { return true }

func reading(i int) *protocol.Command {
	req := send(fmt.Appendf(nil, `{"device": "pump-%02d", "ts": %d, "temp": 60.2, "bar": 5.14, "rpm": 1452, "state": "running"}`, i%40, 1790000000+i))
	req.Coding = protocol.Binary
	return req
}

// forwarded returns reading(i) as a sidecar sends it to a Sluice broker.
func forwarded(i int) *protocol.Command {
	topic := fmt.Sprintf("line-%02d", i%20)
	m := message.Message{QueueOffset: int64(i / 20), BornTimestamp: 1790000000000 + 100*int64(i), Body: reading(i).Body}
	m.Properties = message.AppendProperty(nil, message.PropertyUniqueKey, fmt.Sprintf("7F000001441D57C47376%08X%04X", 100*i, i))
	body := cargo.AppendEntry(nil, &m, cargo.Fingerprint(&m))
	req := protocol.NewRequest(protocol.LandMessages, &protocol.LandMessagesRequest{
		OpenLandingRequest: protocol.OpenLandingRequest{Topic: topic, Edge: "plant-7", Source: "SVNRB7AAW3TECS4E/core/" + topic + "/0/0"},
		Ticket:             185274753483700 + int64(i%20), After: m.QueueOffset, Size: int32(len(body)),
	}, body)
	req.Coding, req.Opaque = protocol.Binary, int32(i)
	return req
}

// blocksOf compresses a stream in writes of a given size, and checks that it survives.
func blocksOf(t *testing.T, stream []byte, size int) []byte {
	t.Helper()
	var blocks bytes.Buffer
	c := compressor{to: &blocks, enabled: always, deflater: wsstream.Deflater{Keep: wsstream.Window}}
	for p := range slices.Chunk(stream, size) {
		_, err := c.Write(p)
		must(t, err)
	}
	if got, err := io.ReadAll(newInflater(bytes.NewReader(blocks.Bytes()), always)); err != nil || !bytes.Equal(got, stream) {
		t.Fatalf("the stream has changed in writes of %d bytes: %v", size, err)
	}
	return blocks.Bytes()
}

func FuzzCompressor(f *testing.F) {
	f.Add(bytes.Repeat(reading(0).AppendTo(nil), 100), uint16(10_000))
	f.Add(bytes.Repeat(forwarded(0).AppendTo(nil), 100), uint16(10_000))
	f.Add([]byte("\x00\x00\x00\x00\xff\xff\xff\xffrest"), uint16(5))
	f.Fuzz(func(t *testing.T, stream []byte, size uint16) { blocksOf(t, stream, int(size)+1) })
}

func TestARightGuessAtACredentialIsNoShorterThanAWrongOne(t *testing.T) {
	fixture.Slow(t)
	const guess, other = "k7Qw2Zp9Xv4Lm8Rt3Yb6", "H5nJ1cF0sD-gA+eU_oWi"
	field := func(name string) func(string) *protocol.Command {
		return func(secret string) *protocol.Command {
			req := reading(0)
			req.AddField(name, secret)
			return req
		}
	}
	for name, request := range map[string]func(string) *protocol.Command{
		"access key": field(signature.AccessKey), "token": field(signature.SecurityToken),
		"signature": field(signature.Signature), "second signature": field("SluiceSignature"),
		"password": func(secret string) *protocol.Command {
			return protocol.NewRequest(protocol.AuthCreateUser, nil, []byte(secret))
		},
		"control": field("topic"),
	} {
		leaks := false
		for _, coding := range []protocol.Coding{protocol.JSON, protocol.Binary} {
			stream := func(secret string) []byte {
				req, payload := request(secret), send([]byte(guess+" is the guess")).AppendTo(nil)
				req.Coding = coding
				return slices.Concat(payload, req.AppendTo(nil), payload)
			}
			right, wrong := stream(guess), stream(other)
			for size := 1; size <= len(right); size++ {
				leaks = leaks || len(blocksOf(t, right, size)) != len(blocksOf(t, wrong, size))
			}
		}
		if leaks != (name == "control") {
			t.Errorf("%s: shares the context: %t", name, leaks)
		}
	}
}

func TestACredentialStaysOutOfDeltaBlocks(t *testing.T) {
	for _, name := range []string{signature.AccessKey, signature.SecurityToken, signature.Signature, "SluiceSignature", "control"} {
		var stream []byte
		for i := range 20 {
			req := forwarded(i)
			req.AddField(name, "k7Qw2Zp9Xv4Lm8Rt3Yb6")
			stream = req.AppendTo(stream)
		}
		blocks := blocksOf(t, stream, len(stream))
		if plain := bytes.Count(blocks, []byte("k7Qw2Zp9Xv4Lm8Rt3Yb6")); (plain == 20) == (name == "control") {
			t.Errorf("%s is plain in %d of 20 requests", name, plain)
		}
	}
}

// With three IP packets, two TLS records and two WebSocket frames, a reading then takes at most 240 bytes.
func TestAReadingAndItsAcknowledgementTake32Bytes(t *testing.T) {
	const count = 400
	var requests, responses []byte
	for i := range count {
		resp := protocol.NewResponse(protocol.Success, "", &protocol.LandMessagesResponse{Landed: 1}, nil)
		requests, responses = forwarded(i).AppendTo(requests), remoting.AppendResponse(responses, forwarded(i), resp)
	}
	up, down := len(blocksOf(t, requests, len(requests))), len(blocksOf(t, responses, len(responses)))
	if up > 29*count || down > 3*count {
		t.Errorf("a request takes %d bytes, and a response %d", up/count, down/count)
	}
}

func TestATunnelUsesDeltaBlocks(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		conn := s.tunnel(gatewayURL)
		for i := range 100 {
			echoed(t, conn, forwarded(i))
		}
		if cost := s.gateway.Stats().ReceivedBytes / 100; cost > 35 {
			t.Errorf("a request takes %d bytes, want at most 35", cost)
		}
	})
}

func TestBatchesPassUnchangedAndLeaveTheHistory(t *testing.T) {
	for _, size := range []int{wsstream.Window / 2, 100 << 10} {
		batch := protocol.NewRequest(protocol.LandMessages, &protocol.LandMessagesRequest{Compression: "zstd"}, make([]byte, size))
		stream := append(reading(0).AppendTo(nil), bytes.Repeat(batch.AppendTo(nil), 4)...)
		before, after := blocksOf(t, stream, 64<<10), blocksOf(t, reading(1).AppendTo(stream), 64<<10)
		if len(before) < 4*size || len(after)-len(before) > 40 {
			t.Errorf("four batches of %d bytes take %d, and the next reading %d", size, len(before), len(after)-len(before))
		}
	}
}

// tunnel opens a tunnel to the broker.
func (s *site) tunnel(gateway string) *edgeConn {
	conn, err := s.edge(gateway).Dial(s.t.Context(), brokerAddr)
	must(s.t, err)
	s.t.Cleanup(func() { _ = conn.Close() })
	return conn.(*edgeConn)
}

func echoed(t *testing.T, conn net.Conn, req *protocol.Command) {
	t.Helper()
	if resp, err := exchange(conn, req); err != nil || !bytes.Equal(resp.Body, req.Body) {
		t.Fatalf("got %v and %v", resp, err)
	}
}

func TestASigningEdgeGainsFromCompression(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		gateway, signer := s.secure()
		conn := s.tunnel(securedURL)
		for i := range 50 {
			req := reading(i)
			signer.Sign(req)
			echoed(t, conn, req)
		}
		if cost := gateway.Stats().ReceivedBytes / 50; cost > 110 {
			t.Errorf("a request takes %d bytes, want at most 110", cost)
		}
	})
}

func TestNothingIsCompressedBeforeTheLogin(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		s.secure()
		conn := s.tunnel(securedURL)
		if resp, err := exchange(conn, reading(0)); err != nil || resp.Err() == nil || conn.compresses.Load() {
			t.Fatalf("got %v and %v, want a plain rejection", resp, err)
		}
		conn.compresses.Store(true)
		if _, err := exchange(conn, reading(0)); !errors.Is(err, io.EOF) {
			t.Errorf("got %v, want the end", err)
		}
	})
}

func TestAMeterCountsCompressedBytes(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, meter := newSite(t), link.NewMeter(time.Minute)
		urls, err := ParseURLs(gatewayURL)
		must(t, err)
		tunnel := func(below sockets.Network) sockets.Network { return NewNetwork(below, urls, s.roots) }
		conn, err := link.New(link.Options{Network: outside{s.network, s}, Tunnel: tunnel}).Connect(t.Context(), brokerAddr, nil, meter)
		must(t, err)
		defer func() { must(t, conn.Close()) }()
		var counted int64
		for i := range 100 {
			req := reading(i)
			size := len(req.AppendTo(nil))
			meter.Begin(size)
			meter.CountCompressed(size, func(n int) { counted += int64(n) })
			echoed(t, conn, req)
			meter.End(size)
		}
		// The first request is plain, and counts without its block's prefix.
		if stats := s.gateway.Stats(); counted != stats.ReceivedBytes-2 || counted > 3000 || stats.SentBytes > 3000 || !meter.Compresses() {
			t.Errorf("counted %d bytes; the gateway has %+v", counted, stats)
		}
	})
}

// A stutteringConn times out before each byte.
type stutteringConn struct {
	net.Conn
	timedOut bool
}

func (c *stutteringConn) Read(p []byte) (int, error) {
	c.timedOut = !c.timedOut
	if c.timedOut {
		return 0, os.ErrDeadlineExceeded
	}
	return c.Conn.Read(p[:1])
}

func TestATimeoutWithinAMessageLosesNothing(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		conn := newSite(t).tunnel(gatewayURL)
		socketOf(conn.stream.WS).(*pausingSocket).Conn = &stutteringConn{Conn: conn.Conn}
		_, err := conn.Write(reading(0).AppendTo(nil))
		must(t, err)
		for got := new(bytes.Buffer); !bytes.HasSuffix(got.Bytes(), reading(0).Body); {
			if _, err := got.ReadFrom(conn); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("got %q and %v", got, err)
			}
		}
	})
}

func TestAnEdgeWithSixTunnelsTakesUnder64KBMoreAtTheGateway(t *testing.T) {
	fixture.Slow(t)
	const edges, tunnels = 200, 6
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	frames := bytes.Repeat(reading(0).AppendTo(nil), 100)
	var blocks []byte
	for range 16 { // allocates the shared encoders
		blocks = blocksOf(t, frames, len(frames))
	}
	frames = bytes.Repeat(forwarded(0).AppendTo(nil), 30)
	deltas := blocksOf(t, frames, len(frames))
	all := make([]tunnel, edges*tunnels)
	before := heap()
	for i := range all {
		all[i].fromEdge, all[i].toEdge = bytes.NewReader(blocks), io.Discard
		if i%tunnels == 0 { // the one that forwards
			all[i].fromEdge = bytes.NewReader(deltas)
		}
		all[i].compress()
		_, err := io.Copy(all[i].toEdge, all[i].fromEdge)
		must(t, err)
	}
	each := (heap() - before) / edges
	runtime.KeepAlive(all)
	t.Logf("%d bytes for each edge", each)
	if each > 64_000 {
		t.Error("that exceeds 64 KB")
	}
}
