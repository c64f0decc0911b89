//go:build release

package release

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// A proxy forwards frames to a broker. It fails at the first request that contains a
// marker: the broker receives that request, and nothing else passes until repair. So the broker
// stores messages that the sender still counts as unacknowledged. A marker cannot be found in a
// compressed request; dropResponses has the same effect without one.
type proxy struct {
	address          string
	readFrame        framing
	marker           []byte
	failed, repaired atomic.Bool
	dropResponses    atomic.Bool

	mu      sync.Mutex
	dropped []droppedResponse
}

type droppedResponse struct {
	to    io.Writer
	frame []byte
	at    time.Time
}

// awaitUnacknowledged waits until a receiver has a message at an offset of the topic readings, while dropResponses is set.
// The sender may need another response before it sends that, as when it checks its cursor a second after its start.
// So a dropped response passes after all if the message is still missing well after it.
func (p *proxy) awaitUnacknowledged(receiver *client, offset int) {
	receiver.t.Helper()
	await(receiver.t, "an unacknowledged message", func() bool {
		cutoff := time.Now().Add(-3 * time.Second) // an acknowledged message may take a moment to be readable
		if len(receiver.pull("readings", offset)) > 0 {
			return true
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		for ; len(p.dropped) > 0 && p.dropped[0].at.Before(cutoff); p.dropped = p.dropped[1:] {
			_, _ = p.dropped[0].to.Write(p.dropped[0].frame) // its connection may have ended
		}
		return false
	})
}

func startProxy(t *testing.T, broker string, readFrame framing, marker string) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	p := &proxy{address: listener.Addr().String(), readFrame: readFrame, marker: []byte(marker)}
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
	for reader := bufio.NewReader(from); ; {
		frame, err := p.readFrame(reader)
		if err != nil {
			return
		}
		if p.failed.Load() && !p.repaired.Load() {
			continue
		}
		if responses && p.dropResponses.Load() {
			p.mu.Lock()
			p.dropped = append(p.dropped, droppedResponse{to, frame, time.Now()})
			p.mu.Unlock()
			continue
		}
		if len(p.marker) > 0 && bytes.Contains(frame, p.marker) {
			p.failed.Store(true)
		}
		if _, err := to.Write(frame); err != nil {
			return
		}
	}
}

// A framing reads the next frame of a protocol.
type framing func(*bufio.Reader) ([]byte, error)

func rocketMQFrame(r *bufio.Reader) ([]byte, error) {
	length, err := r.Peek(4)
	if err != nil {
		return nil, err
	}
	frame := make([]byte, 4+binary.BigEndian.Uint32(length))
	_, err = io.ReadFull(r, frame)
	return frame, err
}

// anyBytes suits every protocol, but no marker.
func anyBytes(r *bufio.Reader) ([]byte, error) {
	chunk := make([]byte, r.Size())
	n, err := r.Read(chunk)
	return chunk[:n], err
}

// natsLine suits messages whose body is one line, which then ends the message.
func natsLine(r *bufio.Reader) ([]byte, error) { return r.ReadBytes('\n') }
