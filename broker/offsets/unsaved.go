package offsets

import (
	"fmt"
	"math"
	"strings"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

// KeepUnsaved writes the commits that no Save has made durable to a slave's file at path. Call it after Run, with a
// file system that does not wait for slaves. If this replica returns as a slave, its Copy hands them to the new
// master; if it returns as the master, MergeFile takes them over. A power cut before it returns may lose them.
func (t *Table) KeepUnsaved(fsys segment.FS, path string, store Store) error {
	commits := map[queueKey]slaveCommit{}
	for i := range t.shards {
		t.addUnsaved(commits, &t.shards[i])
	}
	if len(commits) == 0 {
		return nil
	}
	for k, commit := range commits {
		commit.stamp(store)
		commits[k] = commit
	}
	if err := state.NewRawFile(fsys, path, t.o.Logger).Save(state.Bytes(encodeSlaveCommits(commits, math.MaxInt))); err != nil {
		return fmt.Errorf("cannot keep the offsets that the slaves lack; consumers may get messages again: %w", err)
	}
	return nil
}

// addUnsaved adds the changed offsets of a shard. It leaves out those of pops and of the broker's own groups, which
// would skip messages without the other state that goes with them.
func (t *Table) addUnsaved(commits map[queueKey]slaveCommit, s *shard) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, p := range s.changed {
		if p.advanced || strings.HasPrefix(p.group, message.SystemGroupPrefix) {
			continue
		}
		for queue, offset := range p.queues {
			if k := (queueKey{p.topic, p.group, queue}); !p.resets[queue] {
				commits[k] = slaveCommit{queueKey: k, Offset: offset, Base: -1, Fence: t.fences.of(k), From: t.fences.unsavedFrom(k)}
			}
		}
	}
}
