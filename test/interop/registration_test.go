//go:build interop

package interop

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

// Apache's name server hears of each topic that our broker makes or changes long
// before the next complete registration; one that has started again hears of all,
// also when they are too many for plain text.
func TestApachesNameServerKnowsOurTopics(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	const soon = 10 * time.Second
	dir := t.TempDir()
	port := harness.FreePort(t)
	namesrv, broker := loopback(port), harness.FreeAddr(t)
	startNamesrv := func() *process {
		ns := start(t, "apache-namesrv", dir, nil, program(t, java), "namesrv", filepath.Join(dir, "namesrv"), fmt.Sprint(port))
		if err := ns.awaitText(bootTime, "boot success"); err != nil {
			t.Fatal(err)
		}
		return ns
	}
	ns := startNamesrv()
	ready(t, start(t, "sluice-broker", dir, nil, program(t, sluice), "run", "--set", "roles=broker", "--set", "data="+dir,
		"--set", "broker.listen="+broker, "--set", "broker.namesrv="+namesrv), namesrv)

	client := ourClient(t, &cluster{namesrv: namesrv})
	put := func(topic string, queues int32) {
		t.Helper()
		c := protocol.TopicConfig{TopicName: topic, ReadQueueNums: queues, WriteQueueNums: queues, Perm: 6, TopicFilterType: protocol.SingleTag}
		if err := admin.CreateTopic(t.Context(), client, broker, c); err != nil {
			t.Fatal(err)
		}
	}
	known := func(topic string, queues int32) {
		t.Helper()
		err := eventually(soon, func(ctx context.Context) error {
			route, err := admin.Route(ctx, client, topic)
			if err == nil && (len(route.QueueDatas) != 1 || route.QueueDatas[0].WriteQueueNums != queues) {
				err = fmt.Errorf("queues are %+v", route.QueueDatas)
			}
			return err
		})
		if err != nil {
			t.Errorf("route of %s: %v", topic, err)
		}
	}
	put("changes", 3)
	known("changes", 3)
	put("changes", 5)
	known("changes", 5)
	const many = 11_000
	for i := range many {
		put(fmt.Sprintf("one-of-many-%d", i), 1)
	}
	known(fmt.Sprintf("one-of-many-%d", many-1), 1)

	ns.kill()
	startNamesrv()
	put("later", 2)
	known("later", 2)
	known("changes", 5)
	known("one-of-many-0", 1)
}
