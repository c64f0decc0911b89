//go:build mutation

package simulation

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

// mutationSeeds bounds the search for a seed that notices a mutation.
const mutationSeeds = "2000"

// TestMutations builds the simulation with one safeguard removed at a time, and expects it to fail.
func TestMutations(t *testing.T) {
	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) {
			run := exec.CommandContext(t.Context(), "go", "test", "-overlay", m.overlay(t), "-vet=off", "-count=1", "-failfast",
				"-run", "^TestSimulation$", ".", "-seeds", mutationSeeds)
			output, err := run.CombinedOutput()
			found := regexp.MustCompile(`seed \d+ violates an invariant: (` + m.violation + `).*`).Find(output)
			if err == nil || found == nil {
				t.Fatalf("the simulation has not reported %q: %v\n%.3000s", m.violation, err, output)
			}
			t.Logf("%s", found)
		})
	}
}

// overlay writes the mutated file, and returns the argument of go test -overlay.
func (m mutation) overlay(t *testing.T) string {
	path, source := m.apply(t)
	dir := t.TempDir()
	mutant, overlay := filepath.Join(dir, "mutant.go"), filepath.Join(dir, "overlay.json")
	text, err := json.Marshal(map[string]map[string]string{"Replace": {path: mutant}})
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{mutant: []byte(source), overlay: text} {
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return overlay
}
