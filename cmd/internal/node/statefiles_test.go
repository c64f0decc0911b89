package node_test

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

func TestVanishedStoreIsAProblemOfItsRoleInASharedDataDirectory(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network, data := memnet.New(), t.TempDir()
		start := func() (core, edge *nodetest.Node) {
			return nodetest.Start(t, network, data, "roles=namesrv,broker"), nodetest.Start(t, network, data, "roles=sidecar")
		}
		core, edge := start()
		edge.Stop()
		core.Stop()
		must(t, os.RemoveAll(filepath.Join(data, "broker")))
		for range 2 { // the second start finds the new store, and the saved problem
			core, edge = start()
			expectProblems(t, core, 5*time.Second, "state-lost", "has no store any more")
			expectProblems(t, edge, 0, "", "")
			edge.Stop()
			core.Stop()
		}

		core, _ = start()
		if response := askControl(core, http.MethodPost, monitor.DismissRoute); response.Code != http.StatusOK {
			t.Fatalf("dismissing: %d %s", response.Code, response.Body)
		}
		expectProblems(t, core, 5*time.Second, "", "")
	})
}
