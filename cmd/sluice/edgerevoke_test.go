package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestGroupOfAnEdgeEndsOnceItIsRevokedAndForgottenInEitherOrder(t *testing.T) {
	fixture.Slow(t)
	core := filepath.Join(t.TempDir(), "core.yaml")
	call(t, nil, "init", "--address", harness.FreeAddr(t), "-c", core).want(t, exitOK)
	startInitializedCore(t, core)
	call(t, nil, "topic", "create", "commands", "--queues", "1", "-c", core).want(t, exitOK)
	// deliver lets a new host join, and sends it one command.
	deliver := func(id string) {
		file := filepath.Join(t.TempDir(), "edge.yaml")
		call(t, nil, "join", tokenOf(t, core, "--id", id, "--consume", "commands"), "-c", file).want(t, exitOK)
		edge := nodetest.StartWith(t, nodetest.ProcessOptions{Loader: configs.Loader{File: file, Set: []string{
			"sidecar.inputs.http.listen=", "sidecar.inputs.rocketmq.listen=",
		}}})
		defer edge.Stop()
		call(t, nil, "edge", "send", id, "hello", "--wait", "stored", "-c", core).want(t, exitOK)
		if stored := edge.Sidecar().Status().Downlinks[0].Stored; stored != 1 {
			t.Errorf("%s has stored %d commands", id, stored)
		}
	}
	for id, steps := range map[string][2]string{"shop-1": {"revoke", "forget"}, "shop-2": {"forget", "revoke"}} {
		deliver(id)
		for i, step := range steps {
			call(t, nil, "edge", step, id, "--yes", "-c", core).want(t, exitOK)
			groups := call(t, nil, "group", "list", "-c", core).out
			if exists := strings.Contains(groups, "sluice-"+id+"-commands"); exists != (i == 0) {
				t.Errorf("after %q, the groups are:\n%s", steps[:i+1], groups)
			}
		}
		deliver(id)
	}

	call(t, nil, "edge", "send", "shop-1", "waits", "-c", core).want(t, exitOK)
	call(t, nil, "edge", "revoke", "shop-1", "-c", core).want(t, exitOK)
	call(t, nil, "edge", "forget", "shop-1", "-c", core).want(t, exitUsage, "would be lost", "--yes")
	call(t, nil, "edge", "send", "shop-2", "waits", "-c", core).want(t, exitOK)
	call(t, nil, "edge", "forget", "shop-2", "-c", core).want(t, exitOK)
	call(t, nil, "edge", "revoke", "shop-2", "-c", core).want(t, exitOK, "revoked", "would be lost")
	call(t, nil, "group", "list", "-c", core).want(t, exitOK, "sluice-shop-1-commands", "sluice-shop-2-commands")
}
