package bench

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}

func newTarget() Target {
	return Target{Addr: "127.0.0.1:10911", Topic: "load", Conns: 1, Timeout: 10 * time.Second, Network: memnet.New()}
}

func sendOptions(target Target, count int64) SendOptions {
	return SendOptions{Target: target, Count: count, Size: 100, InFlight: 1, Batch: 1, Queues: 4}
}

func respond(c net.Conn, opaque int32, code protocol.ResponseCode, header protocol.Header, body string) {
	response := protocol.NewResponse(code, "remark", header, []byte(body))
	response.Opaque = opaque
	_, _ = c.Write(response.AppendTo(nil))
}

// A handler receives the nth send or pull, counted from 1.
type handler func(c net.Conn, n int, request *protocol.Command)

// fakeBroker serves one connection at a time. It describes a topic of two queues as RocketMQ 4 does.
func fakeBroker(t *testing.T, handle handler) Target {
	target := newTarget()
	l, err := target.Network.Listen(target.Addr)
	must(t, err)
	t.Cleanup(func() { must(t, l.Close()) })
	go func() {
		n := 0
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			frames := newFrameReader(c)
			for request, err := frames.read(); err == nil; request, err = frames.read() {
				switch request.RequestCode() {
				case protocol.GetTopicConfig:
					respond(c, request.Opaque, protocol.RequestCodeNotSupported, nil, "")
				case protocol.GetAllTopicConfig:
					respond(c, request.Opaque, protocol.Success, nil, `{"topicConfigTable":{"load":{"readQueueNums":2,"writeQueueNums":2}}}`)
				default:
					n++
					handle(c, n, request)
				}
			}
		}
	}()
	return target
}

func TestPullReadsWhatSendStored(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		target := newTarget()
		n := nodetest.Start(t, target.Network, t.TempDir(), "sidecar.routes=[{topics: [other], upstream: core}]")
		for _, listener := range []nodetest.ListenerName{nodetest.Broker, nodetest.SidecarRocketMQ} {
			target.Addr, target.Conns = n.Addr(listener), 3
			_, err := Pull(t.Context(), PullOptions{target, 0, 32})
			expectError(t, err, "TOPIC_NOT_EXIST")
			// The counts divide by neither connections nor batch, and later runs must not shrink the topic.
			for _, o := range []SendOptions{
				{Count: 500, Batch: 1, Queues: 4}, {Count: 499, Batch: 32, Queues: 1}, {Count: 1, Batch: 8, Queues: 1},
			} {
				o.Target, o.Size, o.InFlight = target, 100, 64
				if r, err := Send(t.Context(), o); err != nil || r.Messages != o.Count || r.Queues != 4 {
					t.Fatalf("send %d to %s: %v, %v", o.Count, listener, r, err)
				}
			}
			if r, err := Pull(t.Context(), PullOptions{target, 0, 32}); err != nil || r.Messages != 1000 || r.Bytes != 100_000 {
				t.Errorf("pull all from %s: %v, %v", listener, r, err)
			}
			if r, err := Pull(t.Context(), PullOptions{target, 100, 10}); err != nil || r.Messages < 100 || r.Messages > 130 {
				t.Errorf("pull 100 from %s: %v, %v", listener, r, err)
			}
			_, err = Pull(t.Context(), PullOptions{target, 1001, 32})
			expectError(t, err, "only 1000 messages")
		}
		target.Addr = n.Addr(nodetest.Namesrv)
		_, err := Send(t.Context(), sendOptions(target, 1))
		expectError(t, err, "not a broker")
	})
}

func TestRejectedSendsCountTowardNeitherRateNorLatency(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		target := fakeBroker(t, func(c net.Conn, n int, request *protocol.Command) {
			code := []protocol.ResponseCode{protocol.Success, protocol.SystemBusy, protocol.FlushDiskTimeout}[n%3]
			if code == protocol.Success {
				time.Sleep(250 * time.Millisecond)
			}
			respond(c, request.Opaque, code, nil, "")
		})
		o := sendOptions(target, 60)
		o.Batch = 5
		r, err := Send(t.Context(), o)
		expectError(t, err, "40 of 60 messages were rejected: SYSTEM_BUSY: remark")
		if r.MessagesPerSecond != 20 || r.BytesPerSecond != 2000 || r.P50 != 250*time.Millisecond {
			t.Error(r)
		}
	})
}

func TestSendFillsItsWindowAndMatchesResponsesInAnyOrder(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var window []int32
		keys, perQueue := map[string]bool{}, map[int32]int{}
		o := sendOptions(fakeBroker(t, func(c net.Conn, _ int, request *protocol.Command) {
			var h protocol.SendMessageRequest
			if err := h.DecodeSend(request); err != nil {
				t.Error(err)
			}
			keys[message.ParseProperties(h.Properties)["UNIQ_KEY"]] = true
			perQueue[h.QueueID]++
			if window = append(window, request.Opaque); len(window) == 8 {
				time.Sleep(time.Second)
				for _, opaque := range slices.Backward(window) {
					respond(c, opaque, protocol.Success, nil, "")
				}
				window = nil
			}
		}), 160)
		o.InFlight = 8
		r, err := Send(t.Context(), o) // takes longer than the timeout
		if err != nil || r.MessagesPerSecond != 8 || r.Max != time.Second || len(keys) != 160 || perQueue[0] != 80 || perQueue[1] != 80 {
			t.Errorf("%v, %v, %d keys, queues %v", r, err, len(keys), perQueue)
		}
	})
}

func TestSendReportsAPartialRun(t *testing.T) {
	for want, fail := range map[string]func(c net.Conn, cancel func()){
		"no response within 10s": func(net.Conn, func()) {},
		"closed the connection":  func(c net.Conn, _ func()) { _ = c.Close() },
		"not in flight":          func(c net.Conn, _ func()) { respond(c, -7, protocol.Success, nil, "") },
		"not a RocketMQ":         func(c net.Conn, _ func()) { _, _ = io.WriteString(c, "HTTP/1.1 400 Bad Request\r\n") },
		"context canceled":       func(_ net.Conn, cancel func()) { cancel() },
	} {
		t.Run(want, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				r, err := Send(ctx, sendOptions(fakeBroker(t, func(c net.Conn, n int, request *protocol.Command) {
					if n > 3 {
						fail(c, cancel)
						return
					}
					respond(c, request.Opaque, protocol.Success, nil, "")
				}), maxCount))
				expectError(t, err, want)
				if r.Messages != 3 || r.Seconds > 10 {
					t.Error(r)
				}
			})
		})
	}
}

func TestSendTimesOutWhileBlockedInAWrite(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		o := sendOptions(fakeBroker(t, func(net.Conn, int, *protocol.Command) { <-t.Context().Done() }), 1000)
		o.Size, o.InFlight = 1<<20, 64
		_, err := Send(t.Context(), o)
		expectError(t, err, "no response within 10s")
	})
}

func TestPullFailsOnUnusableResponses(t *testing.T) {
	for want, code := range map[string]protocol.ResponseCode{
		"no progress from offset 5": protocol.PullOffsetMoved, "invalid record": protocol.Success,
		"NO_PERMISSION": protocol.NoPermission, "only 0 messages": protocol.PullNotFound,
	} {
		t.Run(want, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				target := fakeBroker(t, func(c net.Conn, _ int, request *protocol.Command) {
					body := ""
					if code == protocol.Success {
						body = "not a record"
					}
					respond(c, request.Opaque, code, &protocol.PullMessageResponse{NextBeginOffset: 5, MaxOffset: 9}, body)
				})
				target.Timeout = 20 * time.Millisecond
				_, err := Pull(t.Context(), PullOptions{target, 0, 32})
				expectError(t, err, want)
			})
		})
	}
}

func TestNullAcknowledgesSendsOfAnySize(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		target := newTarget()
		l, err := target.Network.Listen(target.Addr)
		must(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- ServeNull(ctx, l) }()
		_, err = target.dial(t.Context()) // stays idle, and must not delay the stop
		must(t, err)
		for _, size := range []int64{1, 2 * bufferBytes} {
			o := sendOptions(target, 10)
			o.Size, o.InFlight = size, 4
			if r, err := Send(ctx, o); err != nil || r.Bytes != 10*size {
				t.Errorf("size %d: %v, %v", size, r, err)
			}
		}
		_, err = Pull(ctx, PullOptions{target, 0, 32})
		expectError(t, err, "stores nothing")
		cancel()
		must(t, <-done)
	})
}

func TestARoundTripAllocatesNothing(t *testing.T) {
	o := sendOptions(newTarget(), 1)
	var wire bytes.Buffer
	var response []byte
	encoder, out, frames := newSendEncoder(&o, make([]byte, o.Size), 0, 4), bufio.NewWriter(&wire), newFrameReader(&wire)
	allocs := testing.AllocsPerRun(100, func() {
		must(t, errors.Join(encoder.write(out, 7, 1), out.Flush()))
		request, err := frames.skim()
		must(t, err)
		response = appendNullResponse(response[:0], request)
		wire.Write(response)
		_, err = frames.skim()
		must(t, err)
	})
	if allocs != 0 {
		t.Errorf("%v allocations per message", allocs)
	}
}
