//go:build system

package guides

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/testbin"
)

// readerSetup gives a session what the pages expect: nats-server, and a "make build" that provides the binary under test.
// Small segments keep the brokers cheap.
const readerSetup = `export PATH=$PATH:'%s' EXAMPLES='%s' SLUICE_BROKER_STORE_SEGMENT=32MiB
make() { [ "$*" = build ] && mkdir bin && ln -s "$(command -v sluice)" bin/sluice; }`

// exampleSteps forward a message with the example files for RocketMQ and for JetStream.
var exampleSteps = []step{
	{commands: `sluice run --set roles=namesrv,broker --set data=core >core.log 2>&1 &
nats-server -js -a 127.0.0.1 -sd jetstream >nats.log 2>&1 &
sluice run -c "$EXAMPLES/sidecar-to-rocketmq.yaml" --set data=a --set sidecar.upstreams.core.namesrv=127.0.0.1:9876 >a.log 2>&1 &`},
	{"sluice status --data a\n", "Status ok ...\n..."},
	{`curl -fsS -o /dev/null -d hello http://127.0.0.1:9801/v1/topics/demo/messages
sluice consume demo --from first --count 1 --data core
kill $!; wait $!
sluice run -c "$EXAMPLES/sidecar-to-nats.yaml" --set data=b >b.log 2>&1 &`, "hello"},
	{"sluice status --data b\n", "Status ok ...\n..."},
	{`exec 4<>/dev/tcp/127.0.0.1/4222
printf 'CONNECT {}\r\nSUB EDGE.demo 1\r\nPING\r\n' >&4
grep -q PONG <&4
curl -fsS -o /dev/null -d hello http://127.0.0.1:9801/v1/topics/demo/messages
grep -m 1 ^hello <&4`, "hello"},
}

func TestGuides(t *testing.T) {
	natsServer, err := testbin.NATSServer.Build(t.TempDir())
	fixture.Must(t, err)
	examples, err := filepath.Abs("../../configs/examples")
	fixture.Must(t, err)
	sessions := readGuides(t)
	sessions["examples"] = exampleSteps
	sessions["restore-from-backup"] = restoreSteps(true)
	sessions["restore-from-last-host"] = restoreSteps(false)
	for name, steps := range sessions {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startShell(t)
			s.mustRun(fmt.Sprintf(readerSetup, filepath.Dir(natsServer), examples))
			if slices.ContainsFunc(steps, func(s step) bool { return strings.Contains(s.commands, "sudo -u postgres") }) {
				s.mustRun(postgresSetup)
			}
			s.follow(steps)
		})
	}
}
