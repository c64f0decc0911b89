//go:build sweep

package archive

import (
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// The tests in this file are the full sweeps. The tests without a build tag run a sample of each.

func TestExportResumesAtEveryLength(t *testing.T) { exportResumes(t, 1) }

func TestImportInterruptedAtEveryStep(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) { importInterrupted(t, 1) })
}

func TestImportGoesOnAfterEveryFailure(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) { importAfterFailure(t, 1) })
}
