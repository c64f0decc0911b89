package harness

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
	"testing"
)

// Ports are lent in blocks, from below those that the system gives to outgoing connections:
// none of these takes one while a child is down.
const (
	firstPort  = 15_000
	blockPorts = 4
	blocks     = 4_000
)

// FreePort returns a loopback port that is the test's own until it ends, with the two below
// it and the one above, which brokers take as well. Tests in other processes keep off them.
func FreePort(t *testing.T) int { return FreePortTB(t) }

// FreePortTB is FreePort for tests and benchmarks.
func FreePortTB(t testing.TB) int {
	t.Helper()
	for range 1000 {
		first := firstPort + blockPorts*rand.IntN(blocks)
		claim, err := net.Listen("unix", fmt.Sprintf("@sluice-test-ports-%d", first)) // goes with its process
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = claim.Close() })
		if unused(first) {
			return first + 2
		}
	}
	t.Fatal("no free port")
	return 0
}

// FreeAddr is FreePort as an address.
func FreeAddr(t *testing.T) string { return FreeAddrTB(t) }

// FreeAddrTB is FreeAddr for tests and benchmarks.
func FreeAddrTB(t testing.TB) string {
	t.Helper()
	return fmt.Sprintf("127.0.0.1:%d", FreePortTB(t))
}

// Listen returns a TCP listener that frees its port when it is closed, for a server that the test starts again.
// A child that another test is starting has a copy of the socket for a moment, which would otherwise go on listening.
func Listen(address string) (net.Listener, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	return promptListener{listener.(*net.TCPListener)}, nil
}

type promptListener struct{ *net.TCPListener }

func (l promptListener) Close() error {
	socket, err := l.SyscallConn()
	if err == nil {
		err = socket.Control(func(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_RDWR) })
	}
	return errors.Join(err, l.TCPListener.Close())
}

// unused reports whether a server could bind every port of a block. A port can be taken without a
// listener, for example by a closing connection. The probe does not listen: a child that is being
// started meanwhile would hold the port for a moment.
func unused(first int) bool {
	for port := first; port < first+blockPorts; port++ {
		fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
		if err != nil {
			return false
		}
		if errors.Join(
			syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1),
			syscall.Bind(fd, &syscall.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}),
			syscall.Close(fd),
		) != nil {
			return false
		}
	}
	return true
}
