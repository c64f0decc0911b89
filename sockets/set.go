// Package sockets opens what servers listen on: TCP and UDP ports, unix sockets, and those that
// systemd has opened for the process. An address is host:port or unix:/path.
package sockets

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"sync/atomic"
)

// DefaultMode lets the owner of a unix socket and its group connect.
const DefaultMode fs.FileMode = 0o660

// A Set holds the sockets that the process has inherited. A nil Set has none. Its methods are
// safe for concurrent use.
type Set struct {
	inherited []*inherited
	network   Network // see SetOn
	claims    []*reservation
}

type inherited struct {
	file *os.File
	addr net.Addr
	used atomic.Bool
	own  bool // opened by ReservePacket
}

// Inherit takes the sockets that systemd has passed. Only the first call finds them.
func Inherit() (*Set, error) { return NewSet(activatedFiles()) }

// NewSet makes a Set of bound sockets, and owns the files from then on.
func NewSet(files []*os.File) (*Set, error) {
	s := &Set{}
	for _, f := range files {
		s.inherited = append(s.inherited, &inherited{file: f})
	}
	for _, in := range s.inherited {
		conn, err := net.FileConn(in.file) // takes sockets of every type, listening ones too
		if err != nil {
			return nil, errors.Join(fmt.Errorf("inherited socket %s: %w", in.file.Name(), err), s.Close())
		}
		in.addr = conn.LocalAddr()
		conn.Close()
	}
	return s, nil
}

// Listen is ListenMode with DefaultMode.
func (s *Set) Listen(address string) (net.Listener, error) { return s.ListenMode(address, DefaultMode) }

// ListenMode returns the inherited stream socket of this address, or else binds one. A unix
// socket that it binds has the mode, replaces the file that a crash has left, and is removed by
// Close. An inherited one keeps its mode and its file, and queues connections after Close, too.
func (s *Set) ListenMode(address string, mode fs.FileMode) (net.Listener, error) {
	if f := s.find(address, "tcp", "unix"); f != nil {
		return net.FileListener(f)
	}
	if path, ok := UnixPath(address); ok {
		return listenUnix(path, mode)
	}
	if s != nil && s.network != nil {
		return s.network.Listen(address)
	}
	for _, r := range s.reservations() {
		if r.address == address {
			return r.listen()
		}
	}
	return net.Listen("tcp", address)
}

// ListenPacket is ListenPacketMode with DefaultMode.
func (s *Set) ListenPacket(address string) (net.PacketConn, error) {
	return s.ListenPacketMode(address, DefaultMode)
}

// ListenPacketMode is ListenMode for datagrams.
func (s *Set) ListenPacketMode(address string, mode fs.FileMode) (net.PacketConn, error) {
	if f := s.find(address, "udp", "unixgram"); f != nil {
		return net.FilePacketConn(f)
	}
	if path, ok := UnixPath(address); ok {
		return listenUnixPacket(path, mode)
	}
	return net.ListenPacket("udp", address)
}

func (s *Set) all() []*inherited {
	if s == nil {
		return nil
	}
	return s.inherited
}

func (s *Set) reservations() []*reservation {
	if s == nil {
		return nil
	}
	return s.claims
}

func (s *Set) find(address, ipNetwork, unixNetwork string) *os.File {
	path, unix := UnixPath(address)
	for _, in := range s.all() {
		network, bound := in.addr.Network(), in.addr.String()
		if unix && network == unixNetwork && sameFile(path, bound) || !unix && network == ipNetwork && samePort(address, bound) {
			in.used.Store(true)
			return in.file
		}
	}
	return nil
}

// Inherited reports whether there are sockets that outlive the process.
func (s *Set) Inherited() bool {
	return slices.ContainsFunc(s.all(), func(in *inherited) bool { return !in.own })
}

// Unused lists the inherited sockets that nobody has asked for. Their clients wait in vain.
func (s *Set) Unused() []string {
	var unused []string
	for _, in := range s.all() {
		if !in.used.Load() {
			unused = append(unused, Address(in.addr))
		}
	}
	return unused
}

// Close lets go of the inherited and reserved sockets. Listeners that were made of them go on.
func (s *Set) Close() error {
	var errs []error
	for _, in := range s.all() {
		errs = append(errs, in.file.Close())
	}
	for _, r := range s.reservations() {
		errs = append(errs, r.claim.Close())
	}
	return errors.Join(errs...)
}
