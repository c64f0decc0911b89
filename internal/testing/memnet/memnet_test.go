package memnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got error %v, want %v", got, want)
	}
}

func connect(t *testing.T) (client, server net.Conn) {
	t.Helper()
	n := New()
	l, err := n.Listen(":0")
	wantError(t, err, nil)
	client, err = n.Dial(t.Context(), l.Addr().String())
	wantError(t, err, nil)
	server, err = l.Accept()
	wantError(t, err, nil)
	return client, server
}

func TestPortIsBoundUntilItsListenerCloses(t *testing.T) {
	const address = "127.0.0.1:9876"
	n := New()
	for range 2 {
		_, err := n.Dial(t.Context(), address)
		wantError(t, err, syscall.ECONNREFUSED)
		l, err := n.Listen(address)
		wantError(t, err, nil)
		_, err = n.Listen(address)
		wantError(t, err, syscall.EADDRINUSE)
		pending, err := n.Dial(t.Context(), address)
		wantError(t, err, nil)
		wantError(t, l.Close(), nil)
		_, err = pending.Read(make([]byte, 1))
		wantError(t, err, io.EOF)
		_, err = l.Accept()
		wantError(t, err, net.ErrClosed)
	}
}

func TestConcurrentWritesArriveWholeBeforeEOF(t *testing.T) {
	client, server := connect(t)
	a, b := bytes.Repeat([]byte("a"), 3*BufferSize), bytes.Repeat([]byte("b"), 3*BufferSize)
	var writers sync.WaitGroup
	writers.Go(func() { _, _ = client.Write(a) })
	writers.Go(func() { _, _ = client.Write(b) })
	go func() {
		writers.Wait()
		_ = client.Close()
	}()
	got, err := io.ReadAll(server)
	wantError(t, err, nil)
	if !bytes.Equal(got, append(a, b...)) && !bytes.Equal(got, append(b, a...)) {
		t.Errorf("the %d bytes received are not the two writes", len(got))
	}
	_, err = server.Write(a)
	wantError(t, err, syscall.EPIPE)
}

func TestDeadlinesRunOnVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := connect(t)
		start := time.Now()
		wantError(t, client.SetDeadline(start.Add(time.Hour)), nil)
		time.AfterFunc(time.Minute, func() { _ = client.SetReadDeadline(time.Now()) })
		_, err := client.Read(make([]byte, 1))
		if !os.IsTimeout(err) || time.Since(start) != time.Minute {
			t.Errorf("Read returned %v after %v", err, time.Since(start))
		}
		n, err := client.Write(make([]byte, BufferSize+1))
		if n != BufferSize || !os.IsTimeout(err) || time.Since(start) != time.Hour {
			t.Errorf("Write returned %d, %v after %v", n, err, time.Since(start))
		}
	})
}

func TestCloseInterruptsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := connect(t)
		time.AfterFunc(time.Second, func() { _ = client.Close() })
		_, err := client.Read(make([]byte, 1))
		wantError(t, err, net.ErrClosed)
	})
}
