//go:build release

package release

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// A proxy forwards RocketMQ frames to a broker. It fails at the first request that contains a
// marker: the broker receives that request, and nothing else passes until repair. So the broker
// stores messages that the sender still counts as unacknowledged. A marker cannot be found in a
// compressed request; dropResponses has the same effect without one.
type proxy struct {
	address          string
	marker           []byte
	failed, repaired atomic.Bool
	dropResponses    atomic.Bool
}

func startProxy(t *testing.T, broker, marker string) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	p := &proxy{address: listener.Addr().String(), marker: []byte(marker)}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", broker)
			if err != nil { // the broker is restarting
				_ = in.Close()
				continue
			}
			ctx, disconnect := context.WithCancel(t.Context())
			context.AfterFunc(ctx, func() { _, _ = in.Close(), out.Close() })
			running.Go(func() { p.copyFrames(out, in, false); disconnect() })
			running.Go(func() { p.copyFrames(in, out, true); disconnect() })
		}
	})
	t.Cleanup(func() {
		check(t, listener.Close())
		running.Wait()
	})
	return p
}

func (p *proxy) repair() { p.repaired.Store(true) }

func (p *proxy) copyFrames(to io.Writer, from io.Reader, responses bool) {
	for {
		var frame bytes.Buffer
		if _, err := io.CopyN(&frame, from, 4); err != nil {
			return
		}
		if _, err := io.CopyN(&frame, from, int64(binary.BigEndian.Uint32(frame.Bytes()))); err != nil {
			return
		}
		if p.failed.Load() && !p.repaired.Load() || responses && p.dropResponses.Load() {
			continue
		}
		if len(p.marker) > 0 && bytes.Contains(frame.Bytes(), p.marker) {
			p.failed.Store(true)
		}
		if _, err := frame.WriteTo(to); err != nil {
			return
		}
	}
}
