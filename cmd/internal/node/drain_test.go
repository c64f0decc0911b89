package node_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

const (
	drainLimit  = 25 * time.Second
	drainOnStop = "sidecar.drain_on_stop=25s"
)

func TestDrainOutlastsAnOutageAndItsBackoff(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		edge := nodetest.Start(t, network, t.TempDir(), "roles=sidecar", drainOnStop, upstreamKey+"backoff.min=1h", upstreamKey+"backoff.max=1h")
		post(t, network, edge, "before")
		stopped := make(chan struct{})
		go func() { edge.Stop(); close(stopped) }()
		time.Sleep(10 * time.Second)
		post(t, network, edge, "during")
		nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker")
		<-stopped
		edge.Log.Wait(t, "msg=drained")
		expectForwarded(t, network, namesrvAddr, "before", "during")
	})
}

func TestDrainEndsAtItsLimitAndKeepsTheBacklog(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network, dir := memnet.New(), t.TempDir()
		edge := nodetest.Start(t, network, dir, "roles=sidecar", drainOnStop)
		post(t, network, edge, "one", "two")
		began := time.Now()
		edge.Stop()
		if took := time.Since(began); took < drainLimit || took > drainLimit+3*time.Second {
			t.Errorf("the stop took %s of virtual time, want %s", took, drainLimit)
		}
		edge.Log.Wait(t, "backlog=2")
		nodetest.Start(t, network, dir, shortBackoff)
		expectForwarded(t, network, namesrvAddr, "one", "two")
	})
}

// With flush: async, a message is acknowledged before it is in a queue.
func TestDrainReachesABrokerInTheSameProcess(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network, dir := memnet.New(), t.TempDir()
		all := nodetest.Start(t, network, dir, drainOnStop, "sidecar.flush=async")
		post(t, network, all, "last")
		all.Stop()
		all.Log.Wait(t, "msg=drained")
		nodetest.Start(t, network, dir, "roles=namesrv,broker")
		expectForwarded(t, network, namesrvAddr, "last")
	})
}

func TestOnlyAMasterDrains(t *testing.T) {
	fixture.Slow(t)
	p := newPair(t, memnet.New(), "sidecar", "sidecar.drain_on_stop=1h").start()
	p.slave.Stop()
	if log := p.slave.Log.String(); strings.Contains(log, "draining") {
		t.Errorf("the slave drained:\n%s", log)
	}
	p.master.Stop()
	p.master.Log.Wait(t, "msg=drained")
}

func TestDrainExtendsSystemdsTimeoutAndEndsAtASecondSignal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	must(t, err)
	defer func() { _ = systemd.Close() }()
	t.Setenv("NOTIFY_SOCKET", path)

	network, log := memnet.New(), new(fixture.Log)
	options := nodetest.Options(network, t.TempDir(), "roles=sidecar", "sidecar.drain_on_stop=1h")
	options.Log = log
	ctx, firstSignal := context.WithCancel(t.Context())
	ready, done := make(chan *node.Node, 1), make(chan error, 1)
	go func() { done <- node.RunService(ctx, options, func(n *node.Node) { ready <- n }) }()
	post(t, network, &nodetest.Node{Node: <-ready}, "stays")

	firstSignal()
	must(t, systemd.SetReadDeadline(time.Now().Add(time.Minute)))
	for state, buffer := "", make([]byte, 4096); state != "STOPPING=1\nEXTEND_TIMEOUT_USEC=3620000000"; {
		n, err := systemd.Read(buffer)
		must(t, err)
		state = string(buffer[:n])
	}
	must(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
	must(t, <-done)
	log.Wait(t, `backlog=1 reason="terminated signal received"`)
}

func TestDrainEndsWhenTheMasterIsReplaced(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	p := newPair(t, memnet.New(), "sidecar")
	p.master.set("sidecar.drain_on_stop=1h")
	p.start()
	p.master.post("demo", "stays")
	stopped := make(chan struct{})
	go func() { p.master.Stop(); close(stopped) }()
	p.master.Log.Wait(t, "draining before the stop")
	handOver(t, p.master, p.slave)
	<-stopped
	p.master.Log.Wait(t, "no longer the master")
}
