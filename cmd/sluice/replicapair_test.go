package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// A pairNode is a replicated broker that runs from a broker.conf.
type pairNode struct {
	t                          *testing.T
	file, data, address, store string
	stop                       func()
}

func newPairNode(t *testing.T, properties string) *pairNode {
	dir, port := t.TempDir(), harness.FreePort(t)
	n := &pairNode{t: t, file: filepath.Join(dir, "broker.properties"), data: filepath.Join(dir, "data"), address: fmt.Sprint("127.0.0.1:", port)}
	n.store = filepath.Join(n.data, "broker")
	fixture.WriteFile(t, n.file, fmt.Sprintf("listenPort=%d\nmappedFileSizeCommitLog=8388608\nmessageIndexEnable=false\nslaveTimeout=60000\n%s\n", port, properties))
	return n
}

func (n *pairNode) start(namesrv string) {
	ctx, cancel := context.WithCancel(context.Background())
	logs, ended := new(fixture.Log), make(chan int, 1)
	go func() {
		ended <- execute(ctx, []string{"run", "-c", n.file, "--set", "data=" + n.data, "--set", "broker.namesrv=" + namesrv},
			streams{strings.NewReader(""), io.Discard, logs, nil})
	}()
	n.stop = sync.OnceFunc(func() {
		cancel()
		if code := <-ended; code != exitOK || n.t.Failed() {
			n.t.Errorf("%s ended with %d:\n%s", n.address, code, logs)
		}
	})
	n.t.Cleanup(n.stop)
}

func (n *pairNode) sluice(line string) result {
	return call(n.t, nil, append(strings.Fields(line), "--data", n.data)...)
}

// await repeats a command until its output has a text.
func (n *pairNode) await(line, text string) {
	n.t.Helper()
	awaitOutput(n.t, n.sluice, line, text)
}

// TestOfflineImportIntoAPair imports into each store of a stopped pair. The master's messages reach the slave. The
// slave's own stop it until a resync.
func TestOfflineImportIntoAPair(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	namesrv := startAll(t, t.TempDir(), "--set", "broker.name=other").namesrv
	master, slave := newPairNode(t, "brokerRole=SYNC_MASTER"), newPairNode(t, "brokerRole=SLAVE\nbrokerId=1")
	restart := func(whileStopped func()) {
		slave.stop()
		master.stop()
		whileStopped()
		master.start(namesrv)
		slave.start(namesrv)
	}
	importInto := func(n *pairNode, flags ...string) {
		file := filepath.Join(t.TempDir(), "export")
		call(t, nil, append([]string{"spool", "export", realStore(t), file}, flags...)...).want(t, exitOK, "messages")
		call(t, nil, "spool", "import", file, n.store).want(t, exitOK, "is replicated", "0 of them from before")
	}
	master.start(namesrv)
	slave.start(namesrv)
	slave.await("status", "In sync yes")
	call(t, nil, "spool", "repair", slave.store, "--apply").want(t, exitFailure, "in use")

	restart(func() {
		importInto(master, "--from-cursor", "core")
		call(t, nil, "spool", "repair", slave.store, "--apply").want(t, exitOK, "is replicated", "recovered")
	})
	slave.await("status", "In sync yes")

	restart(func() { importInto(slave) })
	slave.await("replica status", "slave, stopped")
	slave.sluice("status --check").want(t, exitFailure, "sluice replica resync")
	slave.sluice("replica resync --yes").want(t, exitOK, "slave")
	slave.await("status", "In sync yes")
	master.await("status", "master, serving")
	slave.sluice("replica promote").want(t, exitOK, "master (configured as slave)")
	master.await("status", "Status standby")

	master.stop()
	slave.stop()
	for _, n := range []*pairNode{master, slave} {
		if got := found(t, call(t, nil, "spool", "dump", n.store).out); len(got) != 10 {
			t.Errorf("%s has the messages %v, want the master's ten", n.address, got)
		}
	}
}
