package link

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

const timeout = 10 * time.Second

// peer returns a watched connection whose other end reads bytesPerSecond, up to limit bytes.
func peer(t *testing.T, m *Meter, bytesPerSecond, limit int) net.Conn {
	near, far := net.Pipe()
	done := make(chan struct{})
	t.Cleanup(func() { _, _ = near.Close(), far.Close(); <-done })
	go func() {
		defer close(done)
		for read := 0; read < limit; read += bytesPerSecond {
			if _, err := io.CopyN(io.Discard, far, int64(bytesPerSecond)); err != nil {
				return
			}
			time.Sleep(time.Second)
		}
	}()
	return m.Wrap(&conn{Conn: near, link: New(Options{})})
}

// closedAfter returns how long the meter leaves the connection open from now on.
func closedAfter(m *Meter) time.Duration {
	began := time.Now()
	for synctest.Wait(); m.Connected(); synctest.Wait() {
		time.Sleep(100 * time.Millisecond)
	}
	return time.Since(began)
}

func TestALargeRequestCrossesASlowLink(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const size = 4 << 20
		m, began := NewMeter(timeout), time.Now()
		c := peer(t, m, 64<<10, size)
		m.Begin(size)
		defer m.End(size)
		if _, err := c.Write(make([]byte, size)); err != nil || time.Since(began) < time.Minute || m.StalledSince(began) {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

func TestAShrinkingQueueIsProgressWhileAWriteIsBlocked(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const size = 1 << 20
		m := NewMeter(time.Hour)
		peer(t, m, 1, 0)
		m.Begin(size)
		defer m.End(size)
		m.conn.written.Store(2 * writeChunk)
		for _, sample := range []struct {
			queued int64
			moved  bool
		}{{100_000, true}, {160_000, false}, {150_000, true}, {150_000, false}} {
			time.Sleep(time.Second)
			m.mu.Lock()
			m.observeLocked(sample.queued)
			moved := time.Since(m.movedAt) == 0
			m.mu.Unlock()
			if moved != sample.moved {
				t.Errorf("progress with %d bytes queued: %t", sample.queued, moved)
			}
		}
	})
}

func TestALinkThatStopsIsClosed(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const size = 256 << 10
		m, began := NewMeter(timeout), time.Now()
		c := peer(t, m, 64<<10, size/2)
		m.Begin(size)
		defer m.End(size)
		if _, err := c.Write(make([]byte, size)); err == nil || time.Since(began) != time.Second+timeout || !m.StalledSince(began) {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

func TestNewRequestsDoNotHideASilentServer(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m, began := NewMeter(timeout), time.Now()
		c := peer(t, m, 100, 1<<20)
		for err := error(nil); err == nil; {
			m.Begin(100)
			defer m.End(100)
			_, err = c.Write(make([]byte, 100))
		}
		if took := time.Since(began); took != timeout {
			t.Errorf("closed after %s", took)
		}
	})
}

func TestResponsesAndIdlenessKeepAConnectionOpen(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m := NewMeter(timeout)
		peer(t, m, 1, 0)
		m.Begin(1)
		for range 5 {
			time.Sleep(timeout - time.Second)
			m.Answered()
		}
		m.End(1)
		time.Sleep(time.Hour)
		m.Begin(1)
		defer m.End(1)
		if got := closedAfter(m); got != timeout {
			t.Errorf("closed after %s", got)
		}
	})
}

func TestARequestInAProxyGetsMoreTimeAfterEachStall(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const size = bytesPerTimeout
		m := NewMeter(timeout)
		for _, want := range []time.Duration{2 * timeout, 3 * timeout, 5 * timeout} {
			c := peer(t, m, size, size)
			m.Begin(size)
			if _, err := c.Write(make([]byte, size)); err != nil {
				t.Fatal(err)
			}
			if got := closedAfter(m); got != want {
				t.Errorf("closed after %s, want %s", got, want)
			}
			m.End(size)
		}
	})
}
