package syslog

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/internal/net/fdlimit"
	"github.com/sluicemq/sluice/sockets"
)

// slotWait is how long all connections may stay open, without back-pressure, before further ones are closed.
const slotWait = time.Second

// serveStreams reads the connections of l until ctx ends.
func (d *Door) serveStreams(ctx, storing context.Context, l net.Listener) {
	sockets.Serve(ctx, &limitedListener{Listener: l, door: d, ctx: ctx}, func(conn net.Conn) {
		defer func() { <-d.slots }()
		d.readStream(ctx, storing, conn)
	})
}

// A limitedListener yields each connection with one of the door's slots. The first writes of a sender succeed even if
// its connection is then closed, which loses those lines. So while a full buffer keeps the slots in use, new
// connections wait in the kernel's queue.
type limitedListener struct {
	net.Listener
	door      *Door
	ctx       context.Context
	fullSince time.Time // since when no slot was freed and no stream was blocked; zero after a connection got a slot
}

func (l *limitedListener) Accept() (net.Conn, error) {
	for d := l.door; ; {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		// This check is stricter than that of sockets.Serve, which would close the connection without freeing its slot.
		if fdlimit.AdmitsClient(conn) && l.takeSlot() {
			return conn, nil
		}
		from := conn.RemoteAddr()
		_ = conn.Close()
		if l.ctx.Err() != nil {
			d.skipped(sockets.AddrPort(from).Addr(), causeStopped, 0, 0)
			continue
		}
		d.turnedAway.Add(1)
		d.o.Ingest.Exceeded("max_connections or file descriptors", sockets.AddrPort(from).Addr().String(), "a new connection was closed")
		d.skipped(sockets.AddrPort(from).Addr(), causeConnections, 0, 0)
		d.warn("syslog input is at max_connections", "from", from, "descriptor_limit", fdlimit.Limit())
	}
}

func (l *limitedListener) takeSlot() bool {
	for {
		select {
		case l.door.slots <- struct{}{}:
			l.fullSince = time.Time{}
			return true
		default:
		}
		if l.fullSince.IsZero() || l.door.buffer.blockedSince(time.Now().Add(-slotWait)) {
			l.fullSince = time.Now()
		}
		left := slotWait - time.Since(l.fullSince)
		if left <= 0 {
			return false
		}
		select {
		case l.door.slots <- struct{}{}:
			l.fullSince = time.Time{}
			return true
		case <-time.After(left):
		case <-l.ctx.Done():
			return false
		}
	}
}

func (d *Door) readStream(ctx, storing context.Context, conn net.Conn) {
	defer func() { _ = conn.Close() }()
	ending := &endingConn{Conn: conn}
	defer context.AfterFunc(ctx, func() { ending.end(d.grace + countingTime) })()
	from := sockets.AddrPort(conn.RemoteAddr()).Addr()
	stream, err := d.handshake(ending)
	if err != nil {
		if probe := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET); !probe && ctx.Err() == nil {
			d.rejectForeign(from, "a failed TLS handshake: "+err.Error(), 0)
		}
		return
	}
	f := newFrames(stream, d.o.MaxMessage, d.lineMemory, func() { _ = conn.SetReadDeadline(time.Now()) })
	defer f.release()
	if protocol := f.foreignOpening(); protocol != "" {
		d.rejectForeign(from, protocol, 0)
		return
	}
	for filter := (lineFilter{}); err == nil; {
		var text []byte
		var cut bool
		text, cut, err = f.next(storing)
		if protocol := filter.foreign(text); protocol != "" {
			d.rejectForeign(from, protocol, 1)
		} else {
			d.take(storing, from, text, cut, true)
		}
	}
	if ending.abandoned(err) {
		d.skipped(from, causeStopped, 0, 0)
	}
}

// handshake returns the decrypted stream of conn, or conn itself without TLS.
func (d *Door) handshake(conn net.Conn) (net.Conn, error) {
	if d.o.TLS == nil {
		return conn, nil
	}
	encrypted := tls.Server(conn, d.o.TLS)
	return encrypted, encrypted.Handshake()
}
