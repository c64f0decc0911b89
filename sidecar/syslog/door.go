// Package syslog is the sidecar's door for syslog: RFC 5424 and what passes for RFC 3164, in
// datagrams and in streams. The protocol has no acknowledgements. Lines wait in a bounded buffer
// until they are stored; when it is full, streams are not read and datagrams are dropped and counted.
package syslog

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sockets"
)

const (
	lastCall       = 100 * time.Millisecond // at a stop, to read what the kernel holds
	countingTime   = time.Second            // after the grace period, to count the lines that are still unread
	kernelBuffer   = 4 << 20                // bytes asked for a UDP socket; net.core.rmem_max caps it
	longLineMemory = 6 << 20                // bytes; the budget adds 2 MiB
)

// Options configure a Door.
type Options struct {
	Datagrams      []string    // addresses: host:port for UDP, or unix:/path
	Streams        []string    // addresses: host:port for TCP, or unix:/path
	TLS            *tls.Config // for Streams; nil: plain
	Topic          string
	MaxMessage     int // bytes that are kept of a line; default 64 KiB
	MaxConnections int // default 256
	BufferBytes    int // default 8 MiB
	BufferMessages int // default 32768

	Ingest  *ingest.Door
	Sockets *sockets.Set
	Logger  *slog.Logger
	// Buffering, if set, is called with true when lines have waited for a second, and with false when those
	// senders have none left. It must not block.
	Buffering func(bool)
}

// A Door takes syslog lines. Its methods are safe for concurrent use.
type Door struct {
	o               Options
	datagrams       []net.PacketConn
	streams         []net.Listener
	buffer          buffer
	delayed         delayedSenders
	grace           time.Duration // at a stop, to store what the buffer holds
	storers         sync.WaitGroup
	warnings        rate.Sometimes
	foreignWarnings rate.Sometimes
	problem         atomic.Value      // string
	lineMemory      *membudget.Budget // for long lines that are arriving on streams

	slots chan struct{} // has an element for each open connection

	turnedAway, overflowed, refused, foreign, cut, stopped atomic.Int64
}

// New binds the sockets. Run or Close must follow.
func New(o Options) (*Door, error) {
	if err := message.ValidateTopic(o.Topic); err != nil {
		return nil, err
	}
	o.MaxMessage, o.MaxConnections = cmp.Or(o.MaxMessage, 64<<10), cmp.Or(o.MaxConnections, 256)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	d := &Door{o: o, grace: 3 * time.Second, warnings: rate.Sometimes{Interval: time.Minute}, foreignWarnings: rate.Sometimes{Interval: time.Minute}}
	d.lineMemory, d.slots = membudget.WithInput(longLineMemory), make(chan struct{}, o.MaxConnections)
	d.buffer.init(amount{cmp.Or(o.BufferMessages, 32768), cmp.Or(o.BufferBytes, 8<<20)})
	if err := d.bind(); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

func (d *Door) bind() error {
	const everybody = 0o666 // as /dev/log; the directory can narrow it
	for _, address := range d.o.Datagrams {
		conn, err := d.o.Sockets.ListenPacketMode(address, everybody)
		if err != nil {
			return err
		}
		if udp, ok := conn.(*net.UDPConn); ok {
			_ = udp.SetReadBuffer(kernelBuffer) // the default works too
		}
		d.datagrams = append(d.datagrams, conn)
	}
	for _, address := range d.o.Streams {
		l, err := d.o.Sockets.ListenMode(address, everybody)
		if err != nil {
			return err
		}
		d.streams = append(d.streams, l)
	}
	return nil
}

// Addrs are the addresses that the door listens on: Datagrams, then Streams.
func (d *Door) Addrs() (addrs []net.Addr) {
	for _, conn := range d.datagrams {
		addrs = append(addrs, conn.LocalAddr())
	}
	for _, l := range d.streams {
		addrs = append(addrs, l.Addr())
	}
	return addrs
}

// Close releases a door that will not be run.
func (d *Door) Close() {
	for _, conn := range d.datagrams {
		_ = conn.Close()
	}
	for _, l := range d.streams {
		_ = l.Close()
	}
}

// Run serves until ctx ends, and then stores what has arrived. It has a goroutine for each socket
// and connection, and one for each sender that has lines in the buffer.
func (d *Door) Run(ctx context.Context) {
	storing, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()
	var readers sync.WaitGroup
	for _, conn := range d.datagrams {
		readers.Go(func() { d.readDatagrams(ctx, storing, conn) })
	}
	for _, l := range d.streams {
		readers.Go(func() { d.serveStreams(ctx, storing, l) })
	}
	<-ctx.Done()
	defer time.AfterFunc(d.grace, giveUp).Stop()
	readers.Wait()
	d.storers.Wait()
	if n := d.stopped.Load(); n > 0 {
		d.o.Logger.Error("syslog lines could not be stored before the stop, and are lost", "lines", n)
	}
}

func (d *Door) readDatagrams(ctx, storing context.Context, conn net.PacketConn) {
	defer conn.Close()
	defer d.watchKernelDrops(conn)()
	defer context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Now().Add(lastCall)) })()
	room := make([]byte, d.o.MaxMessage+1)
	for {
		n, from, err := conn.ReadFrom(room)
		if err != nil && (ctx.Err() != nil || errors.Is(err, net.ErrClosed)) {
			return
		}
		if from == nil { // a unix socket without a name
			from = conn.LocalAddr()
		}
		sender := sockets.AddrPort(from).Addr()
		if protocol := foreignProtocol(room[:n]); protocol != "" {
			d.rejectForeign(sender, protocol, 1)
			continue
		}
		d.take(storing, sender, room[:min(n, d.o.MaxMessage)], n > d.o.MaxMessage, false)
	}
}

// Figures say how the door is doing.
func (d *Door) Figures() ingest.Figures {
	var byKernel int64
	for _, conn := range d.datagrams {
		byKernel += kernelDrops(conn)
	}
	problem, _ := d.problem.Load().(string)
	return ingest.Figures{
		Sources: int64(len(d.slots)), TurnedAway: d.turnedAway.Load(), WaitingBytes: int64(d.buffer.bytes()), Problem: problem,
		Dropped: map[string]int64{
			causeBufferFull: d.overflowed.Load(), causeKernel: byKernel, causeRejected: d.refused.Load(), causeForeign: d.foreign.Load(), causeCut: d.cut.Load(),
		},
	}
}

// warn is rare also because the sidecar's own log may come back through this door.
func (d *Door) warn(what string, args ...any) {
	d.warnings.Do(func() { d.o.Logger.Warn(what, args...) })
}
