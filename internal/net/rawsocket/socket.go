//go:build linux && !386 && !race

package rawsocket

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"
)

// maxTransfer bounds the bytes of one system call, during which the goroutine cannot be preempted.
const maxTransfer = 512 << 10

// Wrap returns a reader and writer with the behavior of conn, including its deadlines and errors. One Read
// and one Write may run at a time. Buffers must not be mapped files, whose page faults can block. Anything
// but a TCP or unix stream connection is returned unchanged, and so lacks the method TryWrite.
func Wrap(conn net.Conn) io.ReadWriter {
	var raw syscall.RawConn
	var err error
	switch c := conn.(type) {
	case *net.TCPConn:
		raw, err = c.SyscallConn()
	case *net.UnixConn:
		raw, err = c.SyscallConn()
	}
	if raw == nil || err != nil {
		return conn
	}
	s := &socket{conn: conn, raw: raw}
	s.in.attempt, s.out.attempt = s.in.read, s.out.write
	s.writeOnce = func(fd uintptr) { s.out.write(fd) }
	return s
}

type socket struct {
	conn    net.Conn
	raw     syscall.RawConn
	in, out transfer

	writeOnce func(fd uintptr)
}

// A transfer is the state of the current Read or Write. It is kept here so that a call allocates no closure.
type transfer struct {
	buf     []byte
	done    int // bytes transferred
	errno   syscall.Errno
	attempt func(fd uintptr) (finished bool)
}

func (s *socket) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	s.in.buf, s.in.done, s.in.errno = p, 0, 0
	err := s.finish("read", &s.in, s.raw.Read(s.in.attempt))
	if err == nil && s.in.done == 0 {
		err = io.EOF
	}
	return s.in.done, err
}

func (s *socket) Write(p []byte) (int, error) {
	s.out.buf, s.out.done, s.out.errno = p, 0, 0
	err := s.finish("write", &s.out, s.raw.Write(s.out.attempt))
	return s.out.done, err
}

// TryWrite writes as much of p as the socket accepts without waiting, whatever its deadline. It counts as
// a Write. It reports no error: a Write of the rest does.
func (s *socket) TryWrite(p []byte) (n int) {
	s.out.buf, s.out.done = p, 0
	_ = s.raw.Control(s.writeOnce)
	s.out.buf = nil
	return s.out.done
}

// finish releases the buffer and returns the error that package net would.
func (s *socket) finish(op string, t *transfer, waitErr error) error {
	t.buf = nil
	if waitErr != nil {
		if e, ok := errors.AsType[*net.OpError](waitErr); ok {
			e.Op = op
		}
		return waitErr
	}
	if t.errno == 0 {
		return nil
	}
	local := s.conn.LocalAddr()
	return &net.OpError{Op: op, Net: local.Network(), Source: local, Addr: s.conn.RemoteAddr(), Err: os.NewSyscallError(op, t.errno)}
}

func (t *transfer) read(fd uintptr) (finished bool) {
	t.call(syscall.SYS_RECVFROM, fd, 0)
	return t.errno != syscall.EAGAIN
}

func (t *transfer) write(fd uintptr) (finished bool) {
	for t.errno = 0; t.errno == 0 && t.done < len(t.buf); {
		t.call(syscall.SYS_SENDTO, fd, syscall.MSG_NOSIGNAL)
	}
	return t.errno != syscall.EAGAIN
}

// call makes one system call for the rest of the buffer, which must not be empty. Unlike read and write,
// recvfrom and sendto bypass the checks of the file layer.
func (t *transfer) call(trap, fd, flags uintptr) {
	rest := t.buf[t.done:]
	for {
		n, _, errno := syscall.RawSyscall6(trap, fd, uintptr(unsafe.Pointer(&rest[0])), uintptr(min(len(rest), maxTransfer)), flags|syscall.MSG_DONTWAIT, 0, 0)
		if t.errno = errno; errno == 0 {
			t.done += int(n)
		}
		if errno != syscall.EINTR {
			return
		}
	}
}
