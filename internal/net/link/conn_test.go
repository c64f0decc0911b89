package link

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestCountsBytesOfASocket(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	serveOn(t, listener, greet)
	l := New(Options{})
	c, err := dial(l, listener.Addr().String())
	must(t, err)
	_, err = c.(syscall.Conn).SyscallConn()
	must(t, err)
	must(t, hearGreeting(c))
	const trips = 100
	for range trips {
		_, _ = io.WriteString(c, "hello")
		must(t, hearGreeting(c))
	}
	open := l.Bytes()
	if least := int64(2 * trips * (5 + headerBytes4)); open < least || open > 3*least {
		t.Errorf("counted %d bytes, want a little more than %d", open, least)
	}
	_, _ = c.Close(), c.Close()
	if closed := l.Bytes(); closed <= open || closed > open+1000 {
		t.Errorf("closing changed the count from %d to %d", open, closed)
	}
}

func TestCountsFailedAttemptsAndNotifies(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		w.serve("10.0.0.1:1", greet)
		l, signal := w.link(nil), make(chan struct{}, 1)
		l.NotifyAfter(300, signal)
		wantError(t, visit(l, "10.0.0.1:2"), "refused")
		if l.Bytes() != 100 || len(signal) > 0 {
			t.Errorf("a refused attempt: %d bytes, %d signals", l.Bytes(), len(signal))
		}
		wantError(t, visit(l, "10.0.0.2:1"), "deadline")
		if l.Bytes() != 100+4*60 || len(signal) == 0 {
			t.Errorf("and one without a response: %d bytes, %d signals", l.Bytes(), len(signal))
		}
	})
}

func TestStop(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		l, cause := rejectingWorld(t), errors.New("no budget")
		c, err := dial(l, "10.0.0.1:1")
		must(t, err)
		must(t, hearGreeting(c))
		l.Stop(cause)
		before := l.Bytes()
		wantError(t, hearGreeting(c), "no budget")
		if wantError(t, visit(l, "10.0.0.1:1"), "no budget"); l.Bytes() != before {
			t.Error("a stopped link has used bytes")
		}
		l.Resume()
		must(t, visit(l, "10.0.0.1:1"))
	})
}

func TestWritesToAClosedPeerFailOnceItsEndIsReadOrTheLoginIsOver(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		w.serve("10.0.0.1:1", func(net.Conn) {})
		l := w.link(nil)
		for name, step := range map[string]func(net.Conn){
			"read":  func(c net.Conn) { _, _ = io.Copy(io.Discard, c) },
			"write": func(c net.Conn) { _, _ = c.Write(make([]byte, loginBytes-1)) },
		} {
			c, err := dial(l, "10.0.0.1:1")
			must(t, err)
			time.Sleep(time.Second)
			_, err = c.Write([]byte{1})
			must(t, err)
			step(c)
			if _, err := c.Write([]byte{1}); !errors.Is(err, syscall.EPIPE) {
				t.Errorf("after a %s: got %v, want EPIPE", name, err)
			}
		}
	})
}
