package sockets

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/net/fdlimit"
)

// Serve calls handle for each connection on a goroutine of its own, until ctx ends. Then it closes
// the listener and waits for those calls, which close their connections themselves. It rejects
// connections while the process has nearly no file descriptors left.
func Serve(ctx context.Context, l net.Listener, handle func(net.Conn)) {
	ServeAdmitted(ctx, l, func(conn net.Conn) func() { return func() { handle(conn) } })
}

// ServeAdmitted is Serve with a first step: admit returns the function that handles a connection. No further connection
// is accepted during admit, so a flood waits in the kernel.
func ServeAdmitted(ctx context.Context, l net.Listener, admit func(net.Conn) (handle func())) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		<-ctx.Done()
		_ = l.Close()
	})
	for {
		conn, err := l.Accept()
		switch {
		case err == nil && !fdlimit.AdmitsPeer(conn):
			_ = conn.Close()
		case err == nil:
			running.Go(admit(conn))
		case errors.Is(err, net.ErrClosed), ctx.Err() != nil:
			return
		default: // out of descriptors or memory, which passes
			time.Sleep(100 * time.Millisecond)
		}
	}
}
