package mirror

import (
	"strings"

	"github.com/sluicemq/sluice/internal/storage/state"
)

// replicatedDirs are the directories that can contain Replicated files.
var replicatedDirs = []string{".", "config", "dead-letters", "lanes", "transaction"}

const (
	timerDir   = "timer"
	stagingDir = "replica.staging"
)

// isCursorFile reports whether rel holds the spool's cursors. Old cursors only repeat work, and the spool
// must be able to save them to free space while no slave responds, so their syncs never wait for slaves.
func isCursorFile(rel string) bool { return strings.HasPrefix(rel, "cursors.") }

// isClockFile reports whether rel holds a sidecar's residence clock, which is saved as long as messages wait. Nothing
// depends on such a save, and an old clock only makes messages expire later, so it counts as a barrier.
func isClockFile(rel string) bool { return strings.HasPrefix(rel, "residence.json") }

// isTemporary reports whether rel is a name that no reader opens.
func isTemporary(rel string) bool {
	return strings.HasSuffix(rel, ".tmp") || strings.HasSuffix(rel, ".old")
}

// isPrivate reports whether only the owner may read rel.
func isPrivate(rel string) bool {
	spec, _ := state.Lookup(rel)
	return spec.Private
}
