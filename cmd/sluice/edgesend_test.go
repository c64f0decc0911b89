package main

import (
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestEdgeSendUsesOneQueueAndSucceedsOnlyForWhatHappened(t *testing.T) {
	fixture.Slow(t)
	core, files := filepath.Join(t.TempDir(), "core.yaml"), map[string]string{}
	call(t, nil, "init", "--address", harness.FreeAddr(t), "-c", core).want(t, exitOK)
	startInitializedCore(t, core)
	call(t, nil, "topic", "create", "commands", "--queues", "4", "-c", core).want(t, exitOK)
	for id, topic := range map[string]string{"shop-1": "commands", "shop-2": "prices"} {
		files[id] = filepath.Join(t.TempDir(), "edge.yaml")
		call(t, nil, "join", tokenOf(t, core, "--id", id, "--consume", topic), "-c", files[id]).want(t, exitOK)
	}
	send := func(code int, text string, args ...string) {
		t.Helper()
		call(t, nil, append([]string{"edge", "send", "-c", core}, args...)...).want(t, code, text)
	}
	send(exitUsage, "not stored, consumed or reply", "shop-1", "x", "--wait", "done")
	send(exitFailure, "knows no edge", "shop1", "x")
	send(exitFailure, "shop-2 may not consume", "shop-*", "first")
	send(exitFailure, "is waiting after", "shop-1", "second", "--wait", "stored", "--timeout", "1ms")
	send(exitFailure, "is expired", "third", "--edge", "shop-1", "--wait", "stored", "--ttl", "1ms")
	nodetest.StartWith(t, nodetest.ProcessOptions{Loader: configs.Loader{File: files["shop-1"], Set: []string{
		"sidecar.inputs.http.listen=", "sidecar.inputs.rocketmq.listen=",
	}}})
	send(exitOK, `"offset": 3`, "all", "fourth", "--wait", "stored", "--json")
	send(exitFailure, "can still be consumed", "shop-1", "fifth", "--wait", "consumed", "--timeout", "50ms")
	call(t, nil, "edge", "commands", "shop-1", "-c", core).want(t, exitOK, "stored second", "expired third")
	call(t, nil, "edge", "commands", "shop-1", "--count", "1", "-c", core).want(t, exitOK, "fifth", "truncated:")
}
