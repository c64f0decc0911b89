package sockets_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/sockets"
)

func TestReservedPortIsClosedAndCannotBeTaken(t *testing.T) {
	set := sockets.SetOn(nil)
	address, bound, err := set.Reserve("127.0.0.1:0")
	if err != nil || address != bound.String() {
		t.Fatalf("reserved %q, bound %v: %v", address, bound, err)
	}
	for range 2 {
		if _, err := net.Listen("tcp", address); !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatalf("another listener: %v", err)
		}
		if _, _, err := sockets.SetOn(nil).Reserve(address); !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatalf("another reservation: %v", err)
		}
		if _, err := set.Dial(t.Context(), address); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("connecting without a listener: %v", err)
		}
		l, err := set.Listen(address)
		if err != nil {
			t.Fatal(err)
		}
		conn, err := set.Dial(t.Context(), address)
		if err != nil {
			t.Fatal(err)
		}
		accepted, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(accepted.Close(), conn.Close(), l.Close()); err != nil { // the port is now in TIME_WAIT
			t.Fatal(err)
		}
	}
	if err := set.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestReservedUDPPortQueuesDatagrams(t *testing.T) {
	set := sockets.SetOn(nil)
	defer func() { _ = set.Close() }()
	address, _, err := set.ReservePacket("127.0.0.1:0")
	if err != nil || set.Inherited() || len(set.Unused()) > 0 {
		t.Fatalf("inherited %v, unused %v: %v", set.Inherited(), set.Unused(), err)
	}
	sender, err := net.Dial("udp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = sender.Close() }()
	if _, err := sender.Write([]byte("early")); err != nil {
		t.Fatal(err)
	}
	conn, err := set.ListenPacket(address)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	buf := make([]byte, 16)
	if n, _, err := conn.ReadFrom(buf); err != nil || string(buf[:n]) != "early" {
		t.Errorf("read %q: %v", buf[:n], err)
	}
}

func TestDiscardClosesConnectionsToAnInheritedSocket(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	file, err := l.File()
	if err := errors.Join(err, l.Close()); err != nil {
		t.Fatal(err)
	}
	set, err := sockets.NewSet([]*os.File{file})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = set.Close() }()
	address, _, err := set.Reserve(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	conn, err := set.Dial(t.Context(), address) // queued, because the socket stays open
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- set.Discard(ctx, []string{address}, nil) }()
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("read: %v", err)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
