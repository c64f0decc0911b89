// Package nodetest runs nodes inside a test process. It is exported only so that this module's tests outside cmd can
// reach the wiring in cmd/internal; it is not covered by the compatibility promises. Other modules use
// package sluicetest in tests, and package embedded in programs.
package nodetest

import (
	"context"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sockets"
)

// A Node is a running node.
type Node struct {
	*node.Node
	Log *fixture.Log
	// Stop shuts the node down and fails the test unless that was clean and all files of its stores are
	// classified for replication. It also runs when the test ends.
	Stop func()
}

// Start opens and runs a node on network, or on real sockets if that is nil. The node has the default
// configuration with small stores under dataDir, overridden by settings of the form key=value.
func Start(t testing.TB, network sockets.Network, dataDir string, settings ...string) *Node {
	t.Helper()
	return StartWith(t, Options(network, dataDir, settings...))
}

// Options returns the options that Start uses.
func Options(network sockets.Network, dataDir string, settings ...string) node.Options {
	set := []string{"data=" + dataDir}
	for _, role := range []string{configs.RoleBroker, configs.RoleSidecar} {
		set = append(set, role+".store.segment=1MiB", role+".store.index=false", role+".max_message=64KiB")
	}
	return node.Options{Network: network, Loader: configs.Loader{Set: append(set, settings...)}}
}

// StartWith opens and runs a node. It replaces o.Log, and prints the log if the test fails.
func StartWith(t testing.TB, o node.Options) *Node {
	t.Helper()
	log := new(fixture.Log)
	o.Log = log
	n, err := node.Open(o)
	if err != nil {
		t.Fatalf("cannot open the node: %v\n%s", err, log)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	stop := sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("the node failed: %v", err)
		}
		checkClasses(t, n.Config())
	})
	t.Cleanup(func() {
		stop()
		if t.Failed() {
			t.Logf("log of %v:\n%s", n.Config().Roles, log)
		}
	})
	select {
	case <-n.Started():
	case err := <-done:
		done <- nil
		t.Fatalf("the node failed at its start: %v", err)
	}
	return &Node{n, log, stop}
}
