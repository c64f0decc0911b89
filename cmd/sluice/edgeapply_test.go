package main

import (
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestApplyRejectsAnOverlayWithAnOldKey(t *testing.T) {
	file := filepath.Join(t.TempDir(), "shops.yaml")
	fixture.WriteFile(t, file, "sidecar:\n  lanes: []\n")
	socket := "unix:" + filepath.Join(t.TempDir(), "none.sock")
	call(t, nil, "edge", "apply", file, "--edges", "*", "-n", socket).want(t, exitUsage, "shops.yaml:2: sidecar.routes: the key lanes has been renamed; write routes")
}
