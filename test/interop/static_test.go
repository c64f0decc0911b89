//go:build interop

package interop

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// The queues move from Apache's broker to Sluice and back, so each of them serves pulls that the other forwards.
func TestStaticTopicMovesBetweenApacheAndSluice(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	c, dir := startApache(t), t.TempDir()
	start(t, "sluice-broker", dir, nil, program(t, sluice), "run", "-c", writeConfig(t, dir, "broker.yaml", fmt.Sprintf(`
roles: [broker]
data: %s
broker: {name: broker-b, listen: %s, namesrv: [%s], store: {segment: 64MiB}}
`, filepath.Join(dir, "broker"), harness.FreeAddr(t), c.namesrv)))
	if err := eventually(bootTime, func(ctx context.Context) error { return routed(ctx, c.namesrv, "broker-b") }); err != nil {
		t.Fatal(err)
	}
	var sent []acked
	for move, command := range []string{"updateStaticTopic -b broker-a -qn 4", "remappingStaticTopic -b broker-b", "remappingStaticTopic -b broker-a"} {
		argv := slices.Concat([]string{program(t, java), "admin"}, strings.Fields(command), []string{"-t", "S", "-n", c.namesrv})
		tool := start(t, "mqadmin", dir, []string{"CLIENT_HOME=" + dir, "JAVA_TOOL_OPTIONS=-Djava.io.tmpdir=" + dir}, argv...)
		if err := tool.wait(time.Minute); err != nil {
			t.Fatalf("%s: %v\n%s", command, err, tail(tool))
		}
		more := java540.produce(t, "--namesrv", c.namesrv, "--topic", "S", "--first", strconv.Itoa(len(sent)), "--count", "20")
		if want := int64(move) * 10_000; more[0].offset != want {
			t.Fatalf("after %s the first message is %+v, want offset %d\n%s", command, more[0], want, tail(tool))
		}
		if sent = append(sent, more...); move > 0 {
			checkDelivered(t, sent, java540.consume(t, len(sent), "--namesrv", c.namesrv, "--topic", "S", "--group", fmt.Sprint("g", move)))
		}
	}
}
