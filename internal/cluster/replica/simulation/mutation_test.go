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

// TestMutations removes one safeguard at a time, and expects a test to fail.
func TestMutations(t *testing.T) {
	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) {
			m.wantFailure(t, `seed \d+ violates an invariant: (`+m.violation+`).*`, "-run", "^TestSimulation$", ".", "-seeds", mutationSeeds)
		})
	}
	for _, m := range testedMutations {
		t.Run(m.name, func(t *testing.T) {
			m.wantFailure(t, "FAIL: "+m.violation+".*", "-run", "^"+m.violation+"$", filepath.Join("..", "..", m.dir))
		})
	}
}

// wantFailure runs go test with the mutation, and expects it to fail with output that matches a pattern.
func (m mutation) wantFailure(t *testing.T, pattern string, args ...string) {
	args = append([]string{"test", "-overlay", m.overlay(t), "-vet=off", "-count=1", "-failfast"}, args...)
	output, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
	found := regexp.MustCompile(pattern).Find(output)
	if err == nil || found == nil {
		t.Fatalf("no test has reported %q: %v\n%.3000s", m.violation, err, output)
	}
	t.Logf("%s", found)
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
