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

// A link is a TCP relay on loopback that delays both directions and counts their bytes. It does not
// limit bandwidth.
type link struct{ bytes atomic.Int64 }

func startLink(b *testing.B, listen, target string) *link {
	listener, err := net.Listen("tcp", listen)
	must(b, err)
	l := new(link)
	var serving sync.WaitGroup
	serving.Go(func() {
		sockets.Serve(b.Context(), listener, func(client net.Conn) { l.relay(b.Context(), client, target) })
	})
	b.Cleanup(serving.Wait)
	return l
}

func (l *link) relay(ctx context.Context, client net.Conn, target string) {
	server, err := net.Dial("tcp", target)
	if err != nil { // the server is still starting
		_ = client.Close()
		return
	}
	ctx, disconnect := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { _, _ = client.Close(), server.Close() })
	var directions sync.WaitGroup
	directions.Go(func() { l.copyDelayed(server, client, disconnect) })
	directions.Go(func() { l.copyDelayed(client, server, disconnect) })
	directions.Wait()
}

// copyDelayed copies until either side fails, and then calls disconnect.
func (l *link) copyDelayed(to, from net.Conn, disconnect func()) {
	defer disconnect()
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, 1<<16)
	go func() {
		defer close(inFlight)
		for buf := make([]byte, 1<<20); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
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
