package mirror

import (
	"path"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/storage/state"
)

func TestEveryReplicatedFileIsInAListedDirectory(t *testing.T) {
	for spec := range state.Specs() {
		if spec.Class == state.Replicated && !slices.Contains(replicatedDirs, path.Dir(spec.Name)) {
			t.Errorf("snapshots would omit %s", spec.Name)
		}
	}
}
