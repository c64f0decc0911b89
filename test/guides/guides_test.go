//go:build system

package guides

import (
	"os"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func TestTutorial(t *testing.T) {
	t.Parallel()
	startShell(t).follow(readSteps(t, "../../docs/tutorial.md", ports{}))
}

func TestFleet(t *testing.T) {
	t.Parallel()
	s, free := startShell(t), ports{}
	s.mustRun(free.replace(t, `export SLUICE_NAMESRV_LISTEN=127.0.0.1:9876 SLUICE_BROKER_NAMESRV=127.0.0.1:9876 SLUICE_BROKER_LISTEN=127.0.0.1:10911 \
SLUICE_SIDECAR_DOORS_ROCKETMQ_LISTEN=127.0.0.1:9800 SLUICE_SIDECAR_DOORS_HTTP_LISTEN=127.0.0.1:9801 SLUICE_BROKER_STORE_SEGMENT=64MiB`))
	s.follow(readSteps(t, "../../docs/fleet.md", free))
}
