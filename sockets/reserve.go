package sockets

import (
	"context"
	"errors"
	"net"
	"os"
	"strconv"
	"sync"
	"time"
)

// Reserve prepares a stream address for a server that closes and opens its listener repeatedly. It fails
// if Listen would. It returns the address to pass to Listen, in which port 0 is replaced by a free port,
// and the address that such a listener reports.
//
// On Linux no other socket can take a reserved TCP port before Close. Connections fail at once while
// there is no listener. Reserve must not run concurrently with other methods.
func (s *Set) Reserve(address string) (fixed string, bound net.Addr, err error) {
	_, unix := UnixPath(address)
	if !unix && s.network == nil && s.find(address, "tcp", "unix") == nil {
		if claim, port, ok := claimPort(address); ok { // otherwise Listen has the better error
			address = withPort(address, port)
			s.claims = append(s.claims, &reservation{address: address, claim: claim})
		}
	}
	l, err := s.Listen(address)
	if err != nil {
		return "", nil, err
	}
	if tcp, ok := l.Addr().(*net.TCPAddr); ok {
		address = withPort(address, tcp.Port)
	}
	return address, l.Addr(), l.Close()
}

// ReservePacket is Reserve for datagrams. A UDP socket stays open until Close, and the kernel queues
// datagrams while nothing reads them; see Discard.
func (s *Set) ReservePacket(address string) (fixed string, bound net.Addr, err error) {
	conn, err := s.ListenPacket(address)
	if err != nil {
		return "", nil, err
	}
	if udp, ok := conn.(*net.UDPConn); ok && s.find(address, "udp", "unixgram") == nil {
		file, err := udp.File()
		if err != nil {
			return "", nil, errors.Join(err, conn.Close())
		}
		kept := &inherited{file: file, addr: conn.LocalAddr(), own: true}
		kept.used.Store(true)
		s.inherited = append(s.inherited, kept)
		address = kept.addr.String()
	}
	return address, conn.LocalAddr(), conn.Close()
}

func withPort(address string, port int) string {
	host, _, _ := net.SplitHostPort(address) // it has been bound, so it is valid
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// A reservation is a TCP port that the Set has claimed.
type reservation struct {
	address string
	claim   *os.File
}

// Dial connects to address on the Set's network. With Listen, it makes a Set a Network.
func (s *Set) Dial(ctx context.Context, address string) (net.Conn, error) {
	return OrSystem(s.network).Dial(ctx, address)
}

// Discard closes each connection and drops each datagram that arrives at one of the addresses, until ctx
// ends. It concerns only sockets that the Set keeps open, whose clients would otherwise wait.
func (s *Set) Discard(ctx context.Context, streams, datagrams []string) error {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for _, address := range streams {
		if f := s.find(address, "tcp", "unix"); f != nil {
			l, err := net.FileListener(f)
			if err != nil {
				return err
			}
			running.Go(func() { Serve(ctx, l, func(conn net.Conn) { _ = conn.Close() }) })
		}
	}
	for _, address := range datagrams {
		if f := s.find(address, "udp", "unixgram"); f != nil {
			conn, err := net.FilePacketConn(f)
			if err != nil {
				return err
			}
			running.Go(func() { dropDatagrams(ctx, conn) })
		}
	}
	<-ctx.Done()
	return nil
}

func dropDatagrams(ctx context.Context, conn net.PacketConn) {
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Now()) })()
	for buf := make([]byte, 1); ctx.Err() == nil; {
		_, _, _ = conn.ReadFrom(buf) // an error concerns one datagram, or is the deadline
	}
}
