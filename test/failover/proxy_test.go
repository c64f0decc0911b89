//go:build failover

package failover

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness/cluster"
)

func peerSecurity(t *testing.T) wire.Security {
	t.Helper()
	security, err := wire.NewSecurity([][]byte{[]byte(cluster.PeerSecret)})
	if err != nil {
		t.Fatal(err)
	}
	return security
}

// A controllerProxy stands between the replicas and all controllers. It loses a frame by replacing it with
// an empty one, which repeats the previous frame, so that the connection stays healthy.
type controllerProxy struct {
	t           *testing.T
	deaf, muted atomic.Pointer[cluster.Node]
}

// deafen loses the views that are sent to a replica, and mute loses its reports.
func (p *controllerProxy) deafen(n *cluster.Node) { p.deaf.Store(n) }
func (p *controllerProxy) mute(n *cluster.Node)   { p.muted.Store(n) }

// restore ends both for future connections.
func (p *controllerProxy) restore() {
	p.deaf.Store(nil)
	p.muted.Store(nil)
}

// start listens on a controller's host, and returns the address.
func (p *controllerProxy) start(controller *cluster.Node) string {
	listener, err := controller.Listen(controller.Addr(cluster.PeerPort + 1))
	if err != nil {
		p.t.Fatal(err)
	}
	security, ctx := peerSecurity(p.t), p.t.Context()
	var server sync.WaitGroup
	p.t.Cleanup(server.Wait)
	server.Go(func() {
		sockets.Serve(ctx, listener, func(from net.Conn) {
			defer func() { _ = from.Close() }()
			if to, err := controller.Dial(ctx, controller.Addr(cluster.PeerPort)); err == nil {
				defer func() { _ = to.Close() }()
				p.relay(ctx, security, from, to)
			}
		})
	})
	return listener.Addr().String()
}

func (p *controllerProxy) relay(ctx context.Context, security wire.Security, from, to net.Conn) {
	disconnect := func() { _, _ = from.Close(), to.Close() }
	defer context.AfterFunc(ctx, disconnect)()
	replica, err := security.ServerStream(from)
	if err != nil {
		return
	}
	controller, err := security.ClientStream(to)
	if err != nil {
		return
	}
	if _, err := io.CopyN(controller, replica, 1); err != nil { // election.ServiceByte
		return
	}
	ip := sockets.AddrPort(from.RemoteAddr()).Addr().String()
	pump := func(to, from net.Conn, victim *atomic.Pointer[cluster.Node]) {
		defer disconnect()
		for copyFrame(to, from, func() bool { n := victim.Load(); return n != nil && n.IP() == ip }) == nil {
		}
	}
	var views sync.WaitGroup
	views.Go(func() { pump(replica, controller, &p.deaf) })
	pump(controller, replica, &p.muted)
	views.Wait()
}

func copyFrame(to io.Writer, from io.Reader, lost func() bool) error {
	frame := make([]byte, 4)
	if _, err := io.ReadFull(from, frame); err != nil {
		return err
	}
	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
	if _, err := io.ReadFull(from, frame[4:]); err != nil {
		return err
	}
	if lost() {
		frame = make([]byte, 4)
	}
	_, err := to.Write(frame)
	return err
}
