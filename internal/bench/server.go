package bench

import (
	"context"
	"net"

	"golang.org/x/sync/errgroup"
)

// serve calls handle for each connection to l, and closes the connection afterwards. It returns when
// ctx ends or l fails, with l and all connections closed.
func serve(ctx context.Context, l net.Listener, handle func(context.Context, net.Conn) error) error {
	var handlers errgroup.Group
	handlers.SetLimit(2 * maxConns) // a run can start before the previous one's connections are gone
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		_ = l.Close()
		_ = handlers.Wait() // a failed connection is for its client to report
	}()
	context.AfterFunc(ctx, func() { _ = l.Close() })
	for {
		c, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		handlers.Go(func() error {
			closeConn := func() { _ = c.Close() }
			defer closeConn()
			defer context.AfterFunc(ctx, closeConn)()
			return handle(ctx, c)
		})
	}
}

// A burstReader calls endBurst before each read of a connection. A server can thus handle a burst, the
// requests that one read has brought, with one write.
type burstReader struct {
	conn     net.Conn
	endBurst func() error
}

func (r burstReader) Read(p []byte) (int, error) {
	if err := r.endBurst(); err != nil {
		return 0, err
	}
	return r.conn.Read(p)
}
