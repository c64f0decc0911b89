package node_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sockets"
)

// inheritedSocket binds a port as systemd does.
func inheritedSocket(t *testing.T) (address string, inherited *sockets.Set) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	file, err := l.File()
	must(t, errors.Join(err, l.Close()))
	inherited, err = sockets.NewSet([]*os.File{file})
	must(t, err)
	return l.Addr().String(), inherited
}

// offlineSidecar returns a sidecar on real sockets that has no upstream.
func offlineSidecar(t *testing.T, id int, role string, settings ...string) *member {
	silent, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	t.Cleanup(func() { _ = silent.Close() })
	m := newMember(t, nil, "sidecar", id, append(settings, upstreamKey+"namesrv="+silent.Addr().String(), upstreamKey+"timeout=100ms")...)
	m.role, m.minInSync = role, 1
	return m
}

// bootWithQueuedClient starts m with a controller, behind a socket in which a send already waits. expect checks
// the status line of the response.
func bootWithQueuedClient(t *testing.T, m *member, grace time.Duration) (n *node.Node, expect func(status string)) {
	address, inherited := inheritedSocket(t)
	conn, err := sockets.Dial(t.Context(), address)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(longWait)))
	_, err = io.WriteString(conn, "POST /v1/topics/demo/messages HTTP/1.0\r\nContent-Length: 1\r\n\r\n1")
	must(t, err)

	m.role = "auto"
	m.set("roles=sidecar,controller", anyControllerPorts, "sidecar.inputs.http.listen="+address)
	m.writeFile()
	n, err = node.OpenWithSockets(m.options, inherited, grace)
	must(t, err)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	t.Cleanup(func() { stop(); must(t, <-done) })
	<-n.Started()
	return n, func(status string) {
		t.Helper()
		response, err := io.ReadAll(conn)
		if err != nil || !strings.HasPrefix(string(response), "HTTP/1.0 "+status) {
			t.Errorf("want %s, but the queued client got %v:\n%s", status, err, response)
		}
	}
}

func TestQueuedClientIsServedAfterTheElectionAtBoot(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	first := offlineSidecar(t, 1, "none")
	first.start()
	first.post("demo", "0") // the replica with data wins the first election
	first.Stop()
	n, expect := bootWithQueuedClient(t, first, longWait)
	offlineSidecar(t, 2, "auto", "sidecar.replication.controllers="+n.Addr(node.ControllerPeer)).start()
	expect("200")
}

func TestQueuedClientIsRejectedWithoutAnElection(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	_, expect := bootWithQueuedClient(t, offlineSidecar(t, 1, "auto"), 100*time.Millisecond) // a new group needs two replicas
	expect("503")
}
