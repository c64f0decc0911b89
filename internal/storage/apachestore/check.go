// Package apachestore detects the features of Apache RocketMQ's broker that Sluice would serve wrongly.
// It only reads, so a refused store is still exactly as Apache left it.
package apachestore

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol"
)

// ErrUnsupported is wrapped by every refusal.
var ErrUnsupported = errors.New("unsupported features of Apache RocketMQ")

// FS is the reading part of segment.FS.
type FS interface {
	ReadFile(name string) ([]byte, error)
	ReadDir(dir string) ([]fs.DirEntry, error)
	Stat(name string) (fs.FileInfo, error)
}

// A feature is something in Apache's store that Sluice does not implement.
type feature struct {
	name string
	find func(*store) []string // the topics or files that show it
	fix  string
	// affectsLog is set if even a reader of the stopped store would miss or misread messages.
	affectsLog bool
}

const (
	drainTopics   = "with Apache's broker, consume or copy their messages and run 'mqadmin deleteTopic'"
	rebuildQueues = "move consumequeue and any consumequeue_ext out of the store; Sluice rebuilds the queues from the commit log"
	thenMove      = ", and then move the listed files out of the store"
)

// topicFeatures show in the topic tables, which a slave also gets from its master.
var topicFeatures = []feature{
	{"batch topics (queue.type=BatchCQ)", withAttribute("queue.type", "BatchCQ"), drainTopics, true},
	{"compaction topics (cleanup.policy=COMPACTION)", withAttribute("cleanup.policy", "COMPACTION"), drainTopics, true},
	{"lite topics (message.type=LITE)", withAttribute("message.type", "LITE"), drainTopics, false},
}

// fileFeatures show in the files. Apache creates some of these paths in every store, so only content counts.
var fileFeatures = []feature{
	{"batch consume queues (queue.type=BatchCQ)", nonEmptyTree("batchconsumequeue"), drainTopics + thenMove, true},
	{"compaction logs (cleanup.policy=COMPACTION)", (*store).compactionLogs, drainTopics + thenMove, true},
	{"DLedger commit log", (*store).dledgerDirs, "copy the messages to a new store with a consumer and a producer", true},
	{"commit log outside the store (storePathCommitLog)", (*store).missingSegments,
		"move all segments into commitlog; if one is lost, create an empty file of its name", false}, // the tools report gaps as damage
	{"tiered storage", (*store).tieredMetadata,
		"with Apache's broker, consume or copy the messages that are older than the commit log" + thenMove, true},
	{"consume queues in RocksDB (storeType, rocksdbCQDoubleWriteEnable)", usedRocksDB("consumequeue"), rebuildQueues, true},
	{"consume queue extensions (enableConsumeQueueExt)", nonEmptyTree("consumequeue_ext"), rebuildQueues, true},
	{"topics, groups or offsets in RocksDB (storeType, configManagerVersion)",
		usedRocksDB("config/topics", "config/subscriptionGroups", "config/consumerOffsets", "config/metadata", "config/rdb"),
		"switch over with a slave, which copies them; if Apache no longer uses the listed files, move them out of the store", false},
	{"timers, transactions or key index in RocksDB (timerRocksDBEnable, transRocksDBEnable, indexRocksDBEnable)",
		usedRocksDB("rocksdbstore"), "let Apache's broker finish its delayed messages and transactions" + thenMove, false},
	{"pop state in RocksDB (popConsumerKVServiceEnable)", usedRocksDB("kvStore"),
		"let the popping consumers acknowledge all their messages at Apache's broker" + thenMove, false},
	{"users or ACL rules in RocksDB", usedRocksDB("config/users", "config/acls"),
		"switch over with a slave, which copies them; or move the listed files out of the store, and create the users and rules again", false},
}

// Check returns an error if Sluice must not take over the store in dir. The error names each cause and its fix.
// A missing store passes, and so does one that Sluice had last.
func Check(fsys FS, dir string) error {
	return check(fsys, dir, slices.Concat(topicFeatures, fileFeatures))
}

// CheckReadable is Check for a tool that only reads the log and its queues.
func CheckReadable(fsys FS, dir string) error {
	all := slices.Concat(topicFeatures, fileFeatures)
	return check(fsys, dir, slices.DeleteFunc(all, func(f feature) bool { return !f.affectsLog }))
}

// CheckTopics returns an error if a slave must not copy these topics of its master.
func CheckTopics(table *protocol.TopicConfigSerializeWrapper) error {
	return refusal(&store{topics: table.TopicConfigTable}, topicFeatures)
}

func check(fsys FS, dir string, features []feature) error {
	s := &store{fs: fsys, dir: dir}
	if s.ownedBySluice() || len(s.list(".")) == 0 {
		return s.err
	}
	s.loadTables()
	if err := refusal(s, features); err != nil {
		return fmt.Errorf("nothing was changed, because the store has %w", err)
	}
	return s.err
}

// maxListed bounds the topics or files that an error names for one feature.
const maxListed = 10

func refusal(s *store, features []feature) error {
	var causes []error
	for _, f := range features {
		found := f.find(s)
		if len(found) == 0 {
			continue
		}
		slices.Sort(found)
		if more := len(found) - maxListed; more > 0 {
			found = append(found[:maxListed:maxListed], fmt.Sprintf("and %d more", more))
		}
		causes = append(causes, fmt.Errorf("%s: %s. Fix: %s", f.name, strings.Join(found, ", "), f.fix))
	}
	if len(causes) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrUnsupported, errors.Join(causes...))
}
