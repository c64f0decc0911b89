package node_test

import (
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

func TestReloadOfOneReplicaShowsOnBoth(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	p := newPair(t, memnet.New(), "sidecar").start()
	p.slave.more = "streams: [{name: s, topics: [t], ttl: 1h}],"
	must(t, p.slave.reload())
	for _, m := range []*member{p.master, p.slave} {
		m.awaitControl("/v1/status", `"status":"degraded"`, "settings-differ", "other values for sidecar.streams")
	}
}
