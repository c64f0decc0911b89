package link

import (
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// A recordingConn keeps each write.
type recordingConn struct {
	net.Conn
	writes []string
	err    error
}

func (c *recordingConn) Write(p []byte) (int, error) {
	c.writes = append(c.writes, string(p))
	return len(p), c.err
}

func TestCorkJoinsSmallWritesInOrder(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		l, socket, large := New(Options{}), new(recordingConn), strings.Repeat("x", writeChunk)
		c := NewMeter(timeout).Wrap(&conn{Conn: socket, link: l})
		corked := func(parts ...string) {
			uncork := l.Cork()
			for _, p := range parts {
				if n, err := c.Write([]byte(p)); n != len(p) || err != nil {
					t.Errorf("wrote %d of %d bytes: %v", n, len(p), err)
				}
			}
			uncork()
			synctest.Wait()
		}
		corked("a", "b", large, "c", "d")
		if !slices.Equal(socket.writes, []string{"ab", large, "cd"}) {
			t.Errorf("writes: %.8q", socket.writes)
		}
		socket.err = net.ErrClosed
		corked("e")
		socket.err = nil
		if _, err := c.Write([]byte("f")); err == nil {
			t.Error("a write succeeded after earlier bytes were lost")
		}
	})
}

// The bubble fails if a goroutine still waits for the cork's end.
func TestClosedConnectionLeavesNothingWaitingForACork(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		l := New(Options{})
		near, _ := net.Pipe()
		c := NewMeter(timeout).Wrap(&conn{Conn: near, link: l})
		l.Cork()
		_, err := c.Write([]byte("a"))
		err = errors.Join(err, c.Close())
		if err != nil {
			t.Error(err)
		}
	})
}
