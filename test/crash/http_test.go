//go:build system

package crash

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/history"
)

// An ackCutter relays connections, and can break one when a response arrives, so that the sender does not learn
// what is stored.
type ackCutter struct {
	address string
	armed   atomic.Pointer[chan struct{}]
}

func startAckCutter(t *testing.T, server string) *ackCutter {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &ackCutter{address: listener.Addr().String()}
	var running sync.WaitGroup
	running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			running.Go(func() { c.relay(t.Context(), client, server) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	return c
}

func (c *ackCutter) relay(ctx context.Context, client net.Conn, address string) {
	defer func() { _ = client.Close() }()
	server, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	go func() {
		_, _ = io.Copy(server, client)
		_ = server.Close()
	}()
	for response := make([]byte, 4096); ; {
		n, err := server.Read(response)
		if err != nil {
			return
		}
		if done := c.armed.Swap(nil); done != nil {
			close(*done)
			return
		}
		_, _ = client.Write(response[:n]) // the other direction notices a closed client
	}
}

// cutNext returns a channel that is closed when a response has been cut off.
func (c *ackCutter) cutNext() <-chan struct{} {
	done := make(chan struct{})
	c.armed.Store(&done)
	return done
}

func TestHTTPInputReceivesOnceAcrossKillsAndCuts(t *testing.T) {
	t.Parallel()
	const settings = "max_message: 256KiB, store: {segment: 1MiB, max_bytes: 16GiB}"
	forwardTo := func(address string) string {
		return fmt.Sprintf(`kind: http, url: "http://%s/v1/topics/{topic}/messages", backoff: {min: 20ms, max: 200ms}`, address)
	}
	hub := harness.NewEdgeTo(t, t.TempDir(), settings, forwardTo(harness.FreeAddr(t)))
	link := startAckCutter(t, hub.HTTP)
	edge, l := harness.NewEdgeTo(t, t.TempDir(), settings, forwardTo(link.address)), newLedger(t)
	hub.Start()
	edge.Start()
	for _, victims := range [][]*harness.Edge{{edge}, {hub}, {hub, edge}} {
		load := history.StartLoad(l, edge.RocketMQ, edge.HTTP, nil)
		for range 2 {
			load.Await(l.More(1 + l.Rand.IntN(100)))
			load.Await(link.cutNext())
		}
		for _, victim := range victims {
			victim.Child.Kill()
		}
		load.End()
		for _, victim := range victims {
			victim.Start()
		}
	}
	local := history.ReadAll(t, "edge", edge.RocketMQ, l.Ends())
	l.Check(t, "edge", local)
	edge.Drained()
	history.CheckForwarded(t, "hub", local.Places(), true, history.ReadAll(t, "hub", hub.RocketMQ, nil))
	edge.Child.Stop()
	hub.Child.Stop()
}
