package offsets

import (
	"encoding/json"
	"fmt"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

// MaxCommitsBytes bounds the result of Copy.Commits.
const MaxCommitsBytes = 128 << 10

// A Log is the commit log to which offsets refer. *spool.Spool implements it.
type Log interface {
	// End returns the log offset after the last record.
	End() int64
	// Committed returns the log offset before which records are readable.
	Committed() int64
	// DeletedBefore returns the log offset at which a topic was last deleted, or 0.
	DeletedBefore(topic string) int64
}

// A Store is the replica to which a table belongs.
type Store struct {
	Log
	// Term is the number of promotions. A slave's may be out of date.
	Term int64
	// QueueEnd returns the offset after the last readable message of a queue.
	QueueEnd func(topic string, queue int32) int64
}

type queueKey struct {
	Topic string `json:"topic"`
	Group string `json:"group"`
	Queue int32  `json:"queue"`
}

// A slaveCommit is an offset that a consumer committed to a slave. The slave's file, and what it hands to
// its master, are JSON arrays of these.
type slaveCommit struct {
	queueKey
	Offset int64 `json:"offset"`
	// Base is the master's offset as the slave last saw it, or -1 if there was none.
	Base int64 `json:"base"`
	// LogOffset (committed), QueueEnd and Term are the slave's at the time of the commit.
	LogOffset int64 `json:"logOffset"`
	QueueEnd  int64 `json:"queueEnd"`
	Term      int64 `json:"term"`
	// Fence is the queue's in the slave's table at that time.
	Fence int64 `json:"fence,omitempty"`
	// From is the offset that a former master has lowered to Offset, or 0. The commit replaces any up to that one.
	From int64 `json:"from,omitempty"`
}

// stamp records the state of the store that has accepted the commit.
func (c *slaveCommit) stamp(store Store) {
	c.LogOffset, c.QueueEnd, c.Term = store.Committed(), store.QueueEnd(c.Topic, c.Queue), store.Term
}

// superseded reports whether the commit must not replace the master's offset, which is -1 if there is
// none. deleted is the topic's Log.DeletedBefore. Dropping a commit can only repeat messages, but
// applying a wrong one skips them.
func (c *slaveCommit) superseded(master, fence int64, resetWaits bool, deleted int64) bool {
	return master == c.Offset || master > max(c.Offset, c.From) || c.Fence < fence ||
		resetWaits && fence == 0 || master < c.Base || // a reset or deletion by a release without fences
		deleted > 0 && deleted >= c.LogOffset // the offset belongs to an earlier topic of that name
}

// current returns the offset of a queue, or -1.
func (t *Table) current(k queueKey) int64 {
	if offset, ok := t.Query(k.Topic, k.Group, k.Queue); ok {
		return offset
	}
	return -1
}

// encodeSlaveCommits encodes as many commits as fit into limit bytes.
func encodeSlaveCommits(commits map[queueKey]slaveCommit, limit int) []byte {
	data := []byte{'['}
	for _, commit := range commits {
		text, _ := json.Marshal(commit) // strings and numbers always encode
		if len(data)+len(text)+len(",]") > limit {
			break
		}
		if len(data) > 1 {
			data = append(data, ',')
		}
		data = append(data, text...)
	}
	return append(data, ']')
}

func decodeSlaveCommits(data []byte) (commits []slaveCommit, err error) {
	if err := json.Unmarshal(data, &commits); err != nil {
		return nil, err
	}
	for _, c := range commits {
		if err := message.ValidateGroup(c.Group); err != nil {
			return nil, err
		}
		if c.Queue < 0 || c.Offset < 0 || c.QueueEnd < 0 {
			return nil, fmt.Errorf("offset %d of queue %d of %.128q is negative", c.Offset, c.Queue, c.Topic)
		}
	}
	return commits, nil
}

// loadSlaveCommits reads a slave's file. A damaged one counts as empty.
func loadSlaveCommits(file *state.File) (commits []slaveCommit, found bool, err error) {
	found, err = file.Load(func(data []byte) (err error) {
		commits, err = decodeSlaveCommits(data)
		return err
	})
	return commits, found, err
}

// Merge raises offsets to those in the result of a slave's Copy.Commits. It skips those that an operator's
// reset or a deletion supersedes, and those beyond the end of their queue. It
// does not wait for a save.
func (t *Table) Merge(data []byte, store Store) error {
	commits, err := decodeSlaveCommits(data)
	if err != nil {
		return fmt.Errorf("cannot merge a slave's offsets: %w", err)
	}
	for i := range commits {
		c := &commits[i]
		if c.Term != store.Term {
			// What the consumer read beyond the slave's log may be lost, and its offsets given to new messages.
			c.Offset = min(c.Offset, c.QueueEnd)
		}
		if c.Offset <= store.QueueEnd(c.Topic, c.Queue) && t.merge(c, store) {
			t.SaveSoon()
		}
	}
	return nil
}

// merge applies one commit, and reports whether that changed the table.
func (t *Table) merge(c *slaveCommit, log Log) bool {
	s := t.shard(c.Topic)
	deleted := log.DeletedBefore(c.Topic)
	s.mu.Lock()
	defer s.mu.Unlock()
	k, master, resetWaits := key{c.Topic, c.Group}, int64(-1), false
	if p := s.offsets[k]; p != nil {
		if offset, ok := p.queues[c.Queue]; ok {
			master, resetWaits = offset, p.resets[c.Queue]
		}
	}
	if c.superseded(master, t.fences.of(c.queueKey), resetWaits, deleted) {
		return false
	}
	p := t.progressLocked(s, k)
	if p != nil {
		t.reach(s, p, c.Queue) // the slave has accepted the commit only after a member had read from the reset offset
		t.setLocked(s, p, c.Queue, c.Offset, false)
	}
	return p != nil
}

// MergeFile merges the file that a Copy left at path when this broker was a slave, saves the table and
// removes the file. Offsets beyond the end of their queue are lowered to it.
//
// A power cut before the save leaves the old table and the file. One after it may leave the file or its
// backup, whose commits the table has reached, so merging them again changes nothing.
func (t *Table) MergeFile(fsys segment.FS, path string, store Store) error {
	file := state.NewRawFile(fsys, path, t.o.Logger)
	commits, found, err := loadSlaveCommits(file)
	if !found {
		return err
	}
	for i := range commits {
		c := &commits[i]
		c.Offset = min(c.Offset, store.QueueEnd(c.Topic, c.Queue))
		t.merge(c, store)
	}
	if err := t.Save(); err != nil {
		return err
	}
	return file.Remove()
}
