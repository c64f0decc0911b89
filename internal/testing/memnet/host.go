package memnet

import (
	"context"
	"net"
	"net/netip"
	"syscall"
)

type hostState int

const (
	running hostState = iota
	killed            // the process is gone, and the kernel responds
	off               // nothing responds
)

// A Host is one run of a process at a site. It implements sockets.Network. The site's mutex guards its fields.
type Host struct {
	site      *Site
	ip        netip.Addr
	state     hostState
	pauses    int
	listeners map[uint16]*hostListener
	lastPort  uint16
}

// Boot starts a process at an address. The previous one there must have ended.
func (s *Site) Boot(ip netip.Addr) *Host {
	h := &Host{site: s, ip: ip, listeners: map[uint16]*hostListener{}}
	s.update(func() { s.hosts[ip] = h })
	return h
}

func (s *Site) powered(ip netip.Addr) bool { return s.hosts[ip] != nil && s.hosts[ip].state != off }

// Kill fails all of the host's calls. Its peers get the data in flight, and then see their connections close.
func (h *Host) Kill() { h.end(killed) }

// PowerOff fails all of the host's calls, and loses its data in flight. Its peers notice nothing, until they
// write after the next Boot at its address.
func (h *Host) PowerOff() { h.end(off) }

func (h *Host) end(state hostState) {
	h.site.update(func() {
		if h.state != running {
			return
		}
		paused := h.pauses > 0
		h.state, h.pauses = state, 0
		clear(h.listeners)
		for _, st := range h.site.streams {
			if st.from != h || st.ended && st.reverse.ended {
				continue
			}
			st.reverse.received.update(func() { st.reverse.received.reader.closed = true })
			if state == off || paused {
				st.flight, st.closed = nil, st.ended
			}
			if state == killed && !st.closed {
				st.send(nil)
			}
		}
	})
}

// Pause holds back all that the host sends and receives, until resume is called. Its kernel still accepts
// connections. Its timers keep running, so it resumes like a stopped process in which they all fire first.
func (h *Host) Pause() (resume func()) {
	h.site.update(func() { h.pauses++ })
	return func() { h.site.update(func() { h.pauses = max(h.pauses-1, 0) }) }
}

// Listen binds a port, which must not be 0, at the host's address.
func (h *Host) Listen(address string) (net.Listener, error) {
	addr, err := resolve(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	h.site.mu.Lock()
	defer h.site.mu.Unlock()
	switch {
	case h.state != running || addr.Addr() != h.ip || addr.Port() == 0:
		return nil, opError("listen", addr, syscall.EADDRNOTAVAIL)
	case h.listeners[addr.Port()] != nil:
		return nil, opError("listen", addr, syscall.EADDRINUSE)
	}
	l := &hostListener{host: h, addr: addr}
	h.listeners[addr.Port()] = l
	return l, nil
}

// Dial waits until the other host has power and both directions of the link work.
func (h *Host) Dial(ctx context.Context, address string) (conn net.Conn, err error) {
	remote, err := resolve(address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	s := h.site
	s.update(func() {
		out, in := s.link(h.ip, remote.Addr()), s.link(remote.Addr(), h.ip)
		reached := func() bool {
			return h.state != running || h.pauses+out.blocks+in.blocks == 0 && s.powered(remote.Addr())
		}
		switch {
		case ctx.Err() != nil || !s.await(ctx.Done(), reached):
			err = opError("dial", remote, ctx.Err())
		case h.state != running:
			err = opError("dial", remote, syscall.ENETDOWN)
		case s.hosts[remote.Addr()].listeners[remote.Port()] == nil:
			err = opError("dial", remote, syscall.ECONNREFUSED)
		default:
			conn = h.connect(s.hosts[remote.Addr()].listeners[remote.Port()])
		}
	})
	return conn, err
}

func (h *Host) connect(l *hostListener) net.Conn {
	s := h.site
	h.lastPort = max(h.lastPort+1, firstEphemeralPort)
	local := netip.AddrPortFrom(h.ip, h.lastPort)
	up := &stream{from: h, to: l.host, link: s.link(h.ip, l.host.ip), received: new(pipe)}
	down := &stream{from: l.host, to: h, link: s.link(l.host.ip, h.ip), received: new(pipe), reverse: up}
	up.reverse = down
	s.streams = append(s.streams, up, down)
	l.pending = append(l.pending, &siteConn{&conn{in: up.received, out: new(pipe), local: l.addr, remote: local}, down})
	return &siteConn{&conn{in: down.received, out: new(pipe), local: local, remote: l.addr}, up}
}

type hostListener struct {
	host    *Host
	addr    netip.AddrPort
	pending []net.Conn
}

func (l *hostListener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *hostListener) closed() bool { return l.host.listeners[l.addr.Port()] != l }

func (l *hostListener) Accept() (net.Conn, error) {
	s := l.host.site
	s.mu.Lock()
	defer s.mu.Unlock()
	s.await(nil, func() bool { return l.closed() || len(l.pending) > 0 && l.host.pauses == 0 })
	if l.closed() {
		return nil, opError("accept", l.addr, net.ErrClosed)
	}
	c := l.pending[0]
	l.pending = l.pending[1:]
	return c, nil
}

// Close frees the port and closes the connections that were not accepted.
func (l *hostListener) Close() error {
	var pending []net.Conn
	l.host.site.update(func() {
		if !l.closed() {
			delete(l.host.listeners, l.addr.Port())
		}
		pending, l.pending = l.pending, nil
	})
	for _, c := range pending {
		_ = c.Close()
	}
	return nil
}
