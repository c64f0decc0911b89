package rawsocket

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// eachPair runs test with both ends of a TCP connection, and of a unix connection.
func eachPair(t *testing.T, test func(t *testing.T, near, far net.Conn)) {
	for network, address := range map[string]string{"tcp": "127.0.0.1:0", "unix": filepath.Join(t.TempDir(), "s")} {
		t.Run(network, func(t *testing.T) {
			l, err := net.Listen(network, address)
			must(t, err)
			near, err := net.Dial(network, l.Addr().String())
			must(t, err)
			far, err := l.Accept()
			must(t, errors.Join(err, l.Close()))
			t.Cleanup(func() { _, _ = near.Close(), far.Close() })
			test(t, near, far)
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestWriteLargerThanTheSocketBuffersArrivesWhole(t *testing.T) {
	fixture.Slow(t)
	eachPair(t, func(t *testing.T, near, far net.Conn) {
		sent := make([]byte, 16<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
		written := make(chan error)
		go func() {
			_, err := Wrap(near).Write(sent)
			written <- errors.Join(err, near.Close())
		}()
		got, err := io.ReadAll(Wrap(far))
		must(t, errors.Join(err, <-written))
		if !bytes.Equal(got, sent) {
			t.Fatalf("read %d bytes that differ from the %d written", len(got), len(sent))
		}
	})
}

func TestTryWriteIgnoresTheDeadlineAndNeverWaits(t *testing.T) {
	fixture.Slow(t)
	eachPair(t, func(t *testing.T, near, far net.Conn) {
		s, ok := Wrap(near).(interface{ TryWrite([]byte) int })
		if !ok {
			return // this build uses package net
		}
		must(t, near.SetWriteDeadline(time.Unix(1, 0)))
		sent := make([]byte, 32<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
		n := s.TryWrite(sent)
		must(t, near.Close())
		got, err := io.ReadAll(far)
		must(t, err)
		if n == 0 || n == len(sent) || !bytes.Equal(got, sent[:n]) || s.TryWrite(sent) != 0 {
			t.Fatalf("wrote %d of %d bytes, and %d arrived", n, len(sent), len(got))
		}
	})
}

func TestDeadlinesEndReadsAndPartialWrites(t *testing.T) {
	eachPair(t, func(t *testing.T, near, far net.Conn) {
		s := Wrap(near)
		must(t, near.SetReadDeadline(time.Now().Add(time.Millisecond)))
		_, err := s.Read(make([]byte, 1))
		if e, ok := errors.AsType[*net.OpError](err); !ok || !e.Timeout() || e.Op != "read" {
			t.Fatalf("read: %v, want a timeout", err)
		}
		received := make(chan int64)
		go func() { // expires the deadline once the write has begun
			first, _ := io.CopyN(io.Discard, far, 1)
			_ = near.SetWriteDeadline(time.Unix(1, 0))
			received <- first
		}()
		n, err := s.Write(make([]byte, 64<<20))
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("write: %v, want a timeout", err)
		}
		first := <-received
		must(t, near.Close())
		if rest, err := io.Copy(io.Discard, far); err != nil || first+rest != int64(n) {
			t.Fatalf("Write reported %d bytes; the peer got %d, %v", n, first+rest, err)
		}
	})
}

func TestErrorsOfClosedConnections(t *testing.T) {
	eachPair(t, func(t *testing.T, near, far net.Conn) {
		s := Wrap(near)
		must(t, far.Close())
		var err error
		for err == nil { // TCP reports the reset only after a write
			_, err = s.Write([]byte("x"))
		}
		if !errors.Is(err, syscall.EPIPE) && !errors.Is(err, syscall.ECONNRESET) {
			t.Fatalf("write to a closed peer: %v", err)
		}
		must(t, near.Close())
		if _, err := s.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
			t.Fatalf("read after Close: %v", err)
		}
	})
}

func TestTransfersDoNotAllocate(t *testing.T) {
	eachPair(t, func(t *testing.T, near, far net.Conn) {
		from, to, buf := Wrap(near), Wrap(far), make([]byte, 1)
		if n := testing.AllocsPerRun(100, func() {
			_, err := from.Write(buf)
			must(t, err)
			_, err = to.Read(buf)
			must(t, err)
		}); n > 0 {
			t.Fatalf("%v allocations per write and read", n)
		}
	})
}
