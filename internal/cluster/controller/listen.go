package controller

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/net/fdlimit"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// maxHandshakes bounds the connections that have not yet named their service. Further ones wait in the
// listener's backlog, so none is rejected when all replicas connect at once.
const maxHandshakes = 128

// listen serves the peer port until ctx ends.
func (c *Controller) listen(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	defer context.AfterFunc(ctx, func() { _ = c.listener.Close() })()
	handshakes := make(chan struct{}, maxHandshakes)
	for {
		handshakes <- struct{}{}
		raw, err := c.listener.Accept()
		if err != nil {
			<-handshakes
			// Other errors, such as a lack of descriptors, are transient.
			if errors.Is(err, net.ErrClosed) || !wake.Sleep(ctx, 100*time.Millisecond) {
				return
			}
			continue
		}
		running.Go(func() {
			defer func() { <-handshakes }()
			if !fdlimit.AdmitsPeer(raw) {
				c.reject(ctx, raw, syscall.EMFILE)
				return
			}
			serve, err := c.accept(ctx, raw)
			if err != nil {
				c.reject(ctx, raw, err)
				return
			}
			running.Go(serve) // on a new goroutine, because TLS has enlarged the stack of this one
		})
	}
}

// accept runs the handshake, and returns the function that serves and closes the connection.
func (c *Controller) accept(ctx context.Context, raw net.Conn) (serve func(), err error) {
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	_ = raw.SetDeadline(time.Now().Add(c.o.Timeout))
	conn, err := c.security.ServerStream(raw)
	if err != nil {
		return nil, err
	}
	var service [1]byte
	if _, err := io.ReadFull(conn, service[:]); err != nil {
		return nil, err
	}
	_ = raw.SetDeadline(time.Time{})
	switch service[0] {
	case election.ServiceByte:
		return func() { c.elector.Serve(ctx, conn) }, nil
	case controllerService:
		return func() { c.serveController(ctx, conn) }, nil
	}
	return nil, fmt.Errorf("unknown service %#x; the peer may have taken this for a replication port", service[0])
}

func (c *Controller) reject(ctx context.Context, raw net.Conn, err error) {
	_ = raw.Close()
	if ctx.Err() == nil && !errors.Is(err, io.EOF) { // a port check is no error
		const message = "rejected a connection to the controller's peer port"
		c.o.Logger.Log(ctx, c.quiet.level(slog.LevelWarn, message), message, "from", raw.RemoteAddr().String(), "err", err)
	}
}
