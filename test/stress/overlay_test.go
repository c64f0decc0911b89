//go:build system && !race

package main

import (
	"os/exec"
	"strings"
	"testing"
)

func TestPausesRevealARaceBetweenCriticalSections(t *testing.T) {
	overlay, err := writeOverlay(t.TempDir(), 1)
	if err != nil {
		t.Fatal(err)
	}
	output, err := exec.CommandContext(t.Context(), "go", "test", "-overlay", overlay, "-vet=off", "-count=1", "-cpu=1", "./testdata/lostupdate").CombinedOutput()
	if err == nil || !strings.Contains(string(output), "updates were lost within 0s of virtual time") {
		t.Errorf("go test returned %v, want a failure for lost updates:\n%s", err, output)
	}
}
