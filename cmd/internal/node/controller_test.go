package node_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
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
	if want := []string{filepath.Join(dir, "control-controller.sock"), filepath.Join(dir, "controller"), filepath.Join(dir, "controller-users")}; !slices.Equal(files, want) {
		t.Errorf("the data directory has %q, want %q", files, want)
	}
	m.Stop()
	expectNoOpenFiles(t, dir)

	m.Node = nodetest.Start(t, nil, dir, "roles=controller", anyControllerPorts) // with other ports
	m.awaitControl("/readyz")
}

func TestFailedOpenOfAControllerReleasesEverything(t *testing.T) {
	fixture.Slow(t)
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
