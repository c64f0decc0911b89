//go:build release

package release

import (
	"encoding/json"
	"path/filepath"
	"testing"
)

// TestCommandsAndFlags compares commands, argument counts, flags, shorthands, types and defaults.
// Help texts hide most types, so it builds each version with one more file that prints them.
func TestCommandsAndFlags(t *testing.T) {
	t.Parallel()
	compare(t, 300, func(v *version) surface {
		overlay, err := json.Marshal(map[string]map[string]string{"Replace": {
			"cmd/sluice/describe_commands.go": testdata("describe_commands.go"),
		}})
		check(t, err)
		probe := version{binary: filepath.Join(t.TempDir(), "sluice")}
		check(t, v.build(probe.binary, "-overlay", tempFile(t, "overlay.json", string(overlay))))
		return decode[surface](t, probe.run(t, "__complete", "version", "--describe", ""))
	})
}
