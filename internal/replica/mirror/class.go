package mirror

import (
	"io/fs"
	"path"
	"strings"
)

// A Class says how a slave gets a file of the store.
type Class int

// The classes of files.
const (
	Log        Class = iota // the spool replicates it
	Derived                 // each node builds its own from the log
	Replicated              // the mirror copies it
	Local                   // it belongs to one node
)

func (c Class) String() string {
	return [...]string{Log: "log", Derived: "derived", Replicated: "replicated", Local: "local"}[c]
}

// fileClasses lists single files. An entry also covers its name followed by a dot and any
// suffix: backups, journals and damaged copies.
var fileClasses = map[string]Class{
	"deleted.json": Log,
	"deleted.log":  Log,

	"checkpoint": Derived,

	"cursors.json":                   Replicated,
	"cursors.at":                     Replicated,
	"edge.json":                      Replicated,
	"residence.json":                 Replicated,
	"streams.json":                   Replicated,
	"timerwheel":                     Replicated, // its existence says that timercheck is Apache's
	"transaction/redo":               Replicated,
	"transaction/table":              Replicated,
	accessFile:                       Replicated,
	"config/consumerFilter.json":     Replicated,
	"config/consumerOffset.json":     Replicated,
	"config/consumerOrderInfo.json":  Replicated,
	"config/delayMigration.json":     Replicated,
	"config/delayOffset.json":        Replicated,
	"config/edges.json":              Replicated,
	"config/keyOrder.json":           Replicated,
	"config/landing.json":            Replicated,
	"config/lmqConsumerOffset.json":  Replicated,
	"config/messageRequestMode.json": Replicated,
	"config/mqttRetained.json":       Replicated,
	mqttSessionFile:                  Replicated,
	"config/popInFlight.json":        Replicated,
	"config/queueLocks.json":         Replicated,
	"config/settings.json":           Replicated,
	"config/subscriptionGroup.json":  Replicated,
	"config/timercheck":              Replicated,
	"config/timermetrics":            Replicated,
	"config/topics.json":             Replicated,

	"abort":                     Local,
	"ballast":                   Local,
	"format.json":               Local,
	"lock":                      Local,
	"losses.json":               Local,
	"replica.json":              Local,
	"replica.lock":              Local,
	"config/slaveOffsets.json":  Local,
	"config/tailPositions.json": Local,
	"dead-letters/reserve":      Local,
}

// dirClasses lists directories whose files all have one class, except those in fileClasses.
var dirClasses = map[string]Class{
	"commitlog": Log,
	"held":      Log,

	"consumequeue": Derived,
	"index":        Derived,
	"keyindex":     Derived,
	"queues":       Derived,
	timerDir:       Derived,
	"timerlog":     Derived, // Apache's

	"dead-letters": Replicated,
	"lanes":        Replicated,

	"downlinks":  Local,
	"quarantine": Local,
	"spare":      Local,
	stagingDir:   Local,
}

// replicatedDirs are the directories that can contain Replicated files.
var replicatedDirs = []string{".", "config", "dead-letters", "lanes", "transaction"}

const (
	accessFile      = "config/access.json"
	mqttSessionFile = "config/mqttSessions"
	timerDir        = "timer"
	stagingDir      = "replica.staging"
)

// Classify returns the class of a file, given its slash-separated path relative to the store.
// A file that Sluice does not write is Local and not known.
func Classify(rel string) (c Class, known bool) {
	if !fs.ValidPath(rel) {
		return Local, false
	}
	for name := rel; ; {
		if c, ok := fileClasses[name]; ok {
			return c, true
		}
		suffix := path.Ext(name)
		if suffix == "" {
			break
		}
		name = strings.TrimSuffix(name, suffix)
	}
	dir, rest, nested := strings.Cut(rel, "/")
	if !nested {
		return Local, strings.HasPrefix(rel, "import-") && strings.Contains(rel, ".json")
	}
	c, known = dirClasses[dir]
	if !known || c == Replicated && strings.Contains(rest, "/") {
		return Local, false
	}
	return c, true
}

func isReplicated(rel string) bool {
	c, _ := Classify(rel)
	return c == Replicated
}

// isCursorFile reports whether rel holds the spool's cursors. Old cursors only repeat work, and the spool
// must be able to save them to free space while no slave responds, so their syncs never wait for slaves.
func isCursorFile(rel string) bool { return strings.HasPrefix(rel, "cursors.") }

// isTemporary reports whether rel is a name that no reader opens.
func isTemporary(rel string) bool {
	return strings.HasSuffix(rel, ".tmp") || strings.HasSuffix(rel, ".old")
}

// isPrivate reports whether only the owner may read rel.
func isPrivate(rel string) bool {
	return strings.HasPrefix(rel, accessFile) || strings.HasPrefix(rel, mqttSessionFile)
}
