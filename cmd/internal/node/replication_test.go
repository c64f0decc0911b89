package node_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/sockets/socketstest"
	"github.com/sluicemq/sluice/spool/segment"
)

// This test counts for the whole process, so it is not parallel.
func TestRoleChangesKeepAddressesAndLeakNothing(t *testing.T) {
	fixture.Slow(t)
	for _, store := range []string{"broker", "sidecar"} {
		t.Run(store, func(t *testing.T) {
			core := nodetest.Start(t, nil, t.TempDir(), "roles=namesrv", "namesrv.listen=127.0.0.1:0").Addr(node.Namesrv)
			p := newPair(t, nil, store, "broker.namesrv="+core, upstreamKey+"namesrv="+core)
			for _, m := range []*member{p.master, p.slave} {
				dir := socketstest.Dir(t)
				m.set("sidecar.inputs.mqtt.listen=127.0.0.1:0", "sidecar.inputs.http.unix.path="+dir+"/http",
					fmt.Sprintf("sidecar.inputs.syslog={tcp: '127.0.0.1:0', udp: '127.0.0.1:0', unix: %s/log}", dir))
			}
			p.start()
			change := func() {
				p.switchRoles(handOver)
				for _, l := range p.master.Listeners() {
					if l.Name != node.SidecarSyslogUDP && l.Name != node.SidecarSyslogUnix {
						conn, err := sockets.Dial(t.Context(), l.Addr)
						must(t, err)
						must(t, conn.Close())
					}
				}
				if store == "sidecar" {
					p.master.post("demo", "message")
				}
			}
			usage := func() (goroutines, descriptors int) {
				open, err := os.ReadDir("/proc/self/fd")
				must(t, err)
				return runtime.NumGoroutine(), len(open)
			}
			change()
			change()
			// Without collections, no finalizer closes a file that was forgotten.
			defer debug.SetGCPercent(debug.SetGCPercent(-1))
			goroutines, descriptors := usage()
			for range 3 { // a new master serves before all its goroutines have started, so one count may be too low
				change()
				started, _ := usage()
				goroutines = max(goroutines, started)
			}
			const changes = 20
			for range changes {
				change()
			}
			const slack = changes/2 - 1 // connections come and go; a leak has at least one for every change
			eventually(t, func() error {
				if g, d := usage(); g > goroutines+slack || d > descriptors+slack {
					return fmt.Errorf("%d goroutines and %d descriptors, after %d and %d", g, d, goroutines, descriptors)
				}
				return nil
			})
		})
	}
}

func TestFailedOpenOfAReplicaReleasesEverything(t *testing.T) {
	fixture.Slow(t)
	for store, ports := range map[string]map[string]string{
		"broker":  {"broker.listen": "7001", "broker.replication.listen": "7002"},
		"sidecar": {"sidecar.inputs.rocketmq.listen": "7001", "sidecar.inputs.http.listen": "7002", "sidecar.inputs.mqtt.listen": "7003", "sidecar.replication.listen": "7004"},
	} {
		t.Run(store, func(t *testing.T) {
			network, dir := memnet.New(), t.TempDir()
			o := nodetest.Options(network, dir, "roles="+store, store+".replication.role=master")
			for key, port := range ports {
				o.Loader.Set = append(o.Loader.Set, key+"=127.0.0.1:"+port)
			}
			for key, port := range ports {
				busy, err := network.Listen("127.0.0.1:" + port)
				must(t, err)
				if _, err := node.Open(o); !errors.Is(err, syscall.EADDRINUSE) || !strings.HasPrefix(err.Error(), key+":") {
					t.Fatalf("with %s in use: %v", key, err)
				}
				must(t, busy.Close())
				expectNoOpenFiles(t, dir)
			}
			n := nodetest.StartWith(t, o)
			o.Network = memnet.New()
			if _, err := node.Open(o); !errors.Is(err, segment.ErrLocked) {
				t.Errorf("with the store in use: %v", err)
			}
			n.Stop()
			expectNoOpenFiles(t, dir)
		})
	}
}

// Without replication, the name server's directory has the users of this node.
func TestStoreJoinsAndLeavesReplication(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	p := newPair(t, network, "sidecar")
	m := p.master
	m.set("roles=namesrv,sidecar")
	alone := m.options
	alone.Loader.File = filepath.Join(t.TempDir(), "alone.yaml")
	fixture.WriteFile(t, alone.Loader.File, "{}")
	m.Node = nodetest.StartWith(t, alone)
	c := connect(t, client.Options{Network: network})
	must(t, createUser(t, c, namesrvAddr, "alice"))
	m.post("demo", "1")
	m.Stop()

	p.start().switchRoles(handOver)
	p.master.post("demo", "2")
	c = connect(t, client.Options{Network: network, NameServers: []string{p.master.Addr(node.SidecarRocketMQ)}})
	expectUser(t, c, p.master.Addr(node.SidecarRocketMQ), "alice")
	if err := createUser(t, c, namesrvAddr, "bob"); err == nil || !strings.Contains(err.Error(), "read-only") {
		t.Errorf("creating a user at the name server of a slave: %v", err)
	}
	p.master.Stop()
	m.Stop()

	m.Node = nodetest.StartWith(t, alone)
	m.post("demo", "3")
	m.expectControl("GET", replica.StatusRoute, http.StatusNotFound)
	awaitBodies(t, connect(t, client.Options{Network: network, NameServers: []string{m.Addr(node.SidecarRocketMQ)}}), "demo", "1", "2", "3")
}

func TestReplicatedBrokerBesideASidecar(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	p := newPair(t, network, "broker")
	m := p.master
	m.set("roles=namesrv,broker,sidecar")
	p.start()
	m.post("demo", "1")
	awaitDrained(t, m.Node)
	p.switchRoles(handOver)
	m.post("demo", "2")
	awaitBodies(t, connect(t, client.Options{Network: network}), "demo", "1", "2")
	m.expectControl("GET", "/readyz", http.StatusOK)
	m.expectControl("GET", replica.StatusRoute+"/readyz", http.StatusServiceUnavailable, "is a slave")
}

func TestMasterIsAnnouncedOnceItServes(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	serving := false
	o := nodetest.Options(memnet.New(), t.TempDir(), "roles=sidecar", "sidecar.replication.role=master")
	must(t, node.RunService(ctx, o, func(n *node.Node) {
		serving = n.Sidecar() != nil
		cancel()
	}))
	if !serving {
		t.Error("the node was announced before its sidecar was built")
	}
}

func TestUnclassifiedFilesAreFound(t *testing.T) {
	store := t.TempDir()
	must(t, os.Mkdir(filepath.Join(store, "config"), 0o700))
	for _, name := range []string{"config/topics.json.bak", "config/newTable.json"} {
		must(t, os.WriteFile(filepath.Join(store, name), nil, 0o600))
	}
	if names, err := nodetest.Unclassified(store); err != nil || !slices.Equal(names, []string{"config/newTable.json"}) {
		t.Errorf("got %q, %v", names, err)
	}
}
