package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/memnet"
	"github.com/sluicemq/sluice/internal/node"
	"github.com/sluicemq/sluice/internal/node/nodetest"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

const anyControllerPorts = "controller={listen: '127.0.0.1:0', peer_listen: '127.0.0.1:0'}"

func TestControllerRunsAlone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m := &member{t: t, Node: nodetest.Start(t, nil, dir, "roles=controller", anyControllerPorts)}
	m.awaitControl("/readyz")
	m.awaitControl("/v1/controller/metrics", "sluice_controller_is_leader 1", "sluice_controller_voters_reachable 1")
	m.awaitControl("/v1/controller", fmt.Sprintf(`"address":%q`, m.Addr(node.ControllerPeer)), fmt.Sprintf(`"admin_address":%q`, m.Addr(node.Controller)))
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	must(t, err)
	if want := []string{filepath.Join(dir, "control-controller.sock"), filepath.Join(dir, "controller")}; !slices.Equal(files, want) {
		t.Errorf("the data directory has %q, want %q", files, want)
	}
	m.Stop()
	expectNoOpenFiles(t, dir)

	m.Node = nodetest.Start(t, nil, dir, "roles=controller", anyControllerPorts) // with other ports
	m.awaitControl("/readyz")
}

func TestFailedOpenOfAControllerReleasesEverything(t *testing.T) {
	t.Parallel()
	network, dir := memnet.New(), t.TempDir()
	o := nodetest.Options(network, dir, "roles=namesrv,broker,sidecar,controller")
	for port, key := range map[string]string{"9878": "controller.listen", "9879": "controller.peer_listen", "10911": "broker.listen"} {
		busy, err := network.Listen("127.0.0.1:" + port)
		must(t, err)
		if _, err := node.Open(o); !errors.Is(err, syscall.EADDRINUSE) || !strings.HasPrefix(err.Error(), key+":") {
			t.Fatalf("with %s in use: %v", key, err)
		}
		must(t, busy.Close())
		expectNoOpenFiles(t, dir)
	}
	m := &member{t: t, Node: nodetest.StartWith(t, o)}
	m.awaitControl("/v1/controller/readyz")
	m.awaitControl("/metrics", "sluice_spool_bytes")
}

func TestControllerAdminPortChecksSignatures(t *testing.T) {
	t.Parallel()
	network := memnet.New()
	m := &member{t: t, Node: nodetest.Start(t, network, t.TempDir(), "roles=namesrv,controller",
		"access={authentication: true, admin: {user: root, password: root-secret}}")}
	m.awaitControl("/readyz")
	ask := func(accessKey, secretKey string) error {
		c, err := client.New(client.Options{Network: network, NameServers: []string{namesrvAddr}, AccessKey: accessKey, SecretKey: secretKey, CallTimeout: longWait})
		must(t, err)
		var running sync.WaitGroup
		running.Go(func() { _ = c.Run(t.Context()) }) // fails only when it is stopped
		t.Cleanup(running.Wait)
		_, err = c.CallOK(t.Context(), m.Addr(node.Controller), protocol.NewRequest(protocol.ControllerGetMetadataInfo, nil, nil))
		return err
	}
	if e, ok := errors.AsType[*protocol.Error](ask("", "")); !ok || e.Code != protocol.NoPermission {
		t.Errorf("unsigned request: %v", e)
	}
	must(t, ask("root", "root-secret"))
}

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

func TestQueuedClientWaitsForTheElectionAtBoot(t *testing.T) {
	t.Parallel()
	const offline = upstreamKey + "namesrv=" // followed by a port of this test that serves no RocketMQ
	upstream, unserved := inheritedSocket(t)
	defer func() { _ = unserved.Close() }()
	address, inherited := inheritedSocket(t)
	conn, err := sockets.Dial(t.Context(), address)
	must(t, err)
	defer func() { _ = conn.Close() }()
	must(t, conn.SetDeadline(time.Now().Add(longWait)))
	_, err = io.WriteString(conn, "POST /v1/topics/demo/messages HTTP/1.0\r\nContent-Length: 1\r\n\r\n1")
	must(t, err)

	first := newMember(t, nil, "sidecar", 1, offline+upstream)
	first.role, first.minInSync = "none", 1
	first.start()
	first.post("demo", "0") // the replica with data wins the first election
	first.Stop()

	first.role = "auto"
	first.set("roles=sidecar,controller", anyControllerPorts, "sidecar.doors.http.listen="+address)
	first.writeFile()
	n, err := node.OpenWithSockets(first.options, inherited)
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	defer func() { stop(); must(t, <-done) }()
	<-n.Started()

	second := newMember(t, nil, "sidecar", 2, offline+upstream, "sidecar.replication.controllers="+n.Addr(node.ControllerPeer))
	second.role, second.minInSync = "auto", 1
	second.start()
	response, err := io.ReadAll(conn)
	must(t, err)
	if want := fmt.Sprint("HTTP/1.0 ", http.StatusOK); !strings.HasPrefix(string(response), want) {
		t.Errorf("the queued client got:\n%s", response)
	}
}
