package bench

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/sockets"
)

// A link is a TCP relay on loopback that delays both directions and counts their bytes.
type link struct {
	bytes    atomic.Int64
	up, down direction

	mu        sync.Mutex
	connected context.Context // ends at the next cut
	sever     context.CancelFunc
}

// A direction has the bandwidth that all connections share.
type direction struct {
	rate int // bytes per second; 0 is unlimited

	mu   sync.Mutex
	free time.Time // when it has sent all that it has accepted
}

// readSize returns how many bytes the direction accepts at once.
func (d *direction) readSize() int {
	if d.rate == 0 {
		return 1 << 20
	}
	return d.rate / 100
}

// transmit waits for the time that n bytes take.
func (d *direction) transmit(n int) {
	if d.rate == 0 {
		return
	}
	const slack = 10 * time.Millisecond // a sleep that ends this late costs no bandwidth
	d.mu.Lock()
	if time.Since(d.free) > slack {
		d.free = time.Now()
	}
	d.free = d.free.Add(time.Duration(n) * time.Second / time.Duration(d.rate))
	sent := d.free
	d.mu.Unlock()
	time.Sleep(time.Until(sent))
}

// startLink starts a link that does not limit bandwidth.
func startLink(b *testing.B, listen, target string) *link {
	return startNarrowLink(b, listen, target, 0)
}

// startNarrowLink starts a link with a rate in bytes per second for each direction.
func startNarrowLink(b *testing.B, listen, target string, rate int) *link {
	listener, err := net.Listen("tcp", listen)
	must(b, err)
	l := &link{up: direction{rate: rate}, down: direction{rate: rate}}
	l.connected, l.sever = context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() {
		sockets.Serve(b.Context(), listener, func(client net.Conn) { l.relay(b.Context(), client, target) })
	})
	b.Cleanup(serving.Wait)
	return l
}

// cut closes all connections, and loses the bytes in flight.
func (l *link) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sever()
	l.connected, l.sever = context.WithCancel(context.Background())
}

func (l *link) relay(ctx context.Context, client net.Conn, target string) {
	server, err := net.Dial("tcp", target)
	if err != nil { // the server is still starting
		_ = client.Close()
		return
	}
	ctx, disconnect := context.WithCancel(ctx)
	l.mu.Lock()
	context.AfterFunc(l.connected, disconnect)
	l.mu.Unlock()
	context.AfterFunc(ctx, func() { _, _ = client.Close(), server.Close() })
	var directions sync.WaitGroup
	directions.Go(func() { l.copyDelayed(&l.up, server, client, disconnect) })
	directions.Go(func() { l.copyDelayed(&l.down, client, server, disconnect) })
	directions.Wait()
}

// copyDelayed copies until either side fails, and then calls disconnect.
func (l *link) copyDelayed(d *direction, to, from net.Conn, disconnect func()) {
	defer disconnect()
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, 1<<16)
	go func() {
		defer close(inFlight)
		for buf := make([]byte, d.readSize()); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			d.transmit(n)
			l.bytes.Add(int64(n))
			inFlight <- chunk{bytes.Clone(buf[:n]), time.Now().Add(roundTrip / 2)}
		}
	}()
	for c := range inFlight {
		time.Sleep(time.Until(c.due))
		if _, err := to.Write(c.data); err != nil {
			disconnect()
		}
	}
}
