package sockets

import (
	"errors"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// claimPort binds a TCP socket that never listens, and returns it with its port.
func claimPort(address string) (claim *os.File, port int, ok bool) {
	addr, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return nil, 0, false
	}
	if addr.IP == nil || addr.IP.IsUnspecified() { // package net listens on both families if it can
		if claim, port, ok = bindOnly(unix.AF_INET6, &unix.SockaddrInet6{Port: addr.Port}); ok {
			return claim, port, true
		}
		addr.IP = net.IPv4zero
	}
	if ip := addr.IP.To4(); ip != nil {
		return bindOnly(unix.AF_INET, &unix.SockaddrInet4{Port: addr.Port, Addr: [4]byte(ip)})
	}
	return bindOnly(unix.AF_INET6, &unix.SockaddrInet6{Port: addr.Port, Addr: [16]byte(addr.IP)})
}

func bindOnly(family int, addr unix.Sockaddr) (claim *os.File, port int, ok bool) {
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, 0, false
	}
	claim = os.NewFile(uintptr(fd), "reserved port")
	if family == unix.AF_INET6 {
		err = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, 0)
	}
	if errors.Join(err, sharePort(claim, 1), unix.Bind(fd, addr)) == nil {
		switch bound, _ := unix.Getsockname(fd); bound := bound.(type) {
		case *unix.SockaddrInet4:
			return claim, bound.Port, true
		case *unix.SockaddrInet6:
			return claim, bound.Port, true
		}
	}
	_ = claim.Close()
	return nil, 0, false
}

// sharePort sets SO_REUSEADDR. While it is 1, one listener may bind the port beside the claim.
func sharePort(claim *os.File, value int) error {
	return unix.SetsockoptInt(int(claim.Fd()), unix.SOL_SOCKET, unix.SO_REUSEADDR, value)
}

// listen opens a listener on the reserved port.
func (r *reservation) listen() (net.Listener, error) {
	if err := sharePort(r.claim, 1); err != nil {
		return nil, err
	}
	defer func() { _ = sharePort(r.claim, 0) }() // after a failure the port is merely unprotected
	// A child process that is being started keeps the previous listener open until its exec.
	const attempts, pause = 100, 10 * time.Millisecond
	for attempt := 1; ; attempt++ {
		l, err := net.Listen("tcp", r.address)
		if !errors.Is(err, unix.EADDRINUSE) || attempt == attempts {
			return l, err
		}
		time.Sleep(pause)
	}
}
