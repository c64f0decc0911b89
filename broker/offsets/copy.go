package offsets

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// maxSlaveCommits bounds the queues for which a slave keeps commits of its own.
const maxSlaveCommits = 100_000

// A Copy is a slave's offset table: the master's table as replication has written it, overlaid with the
// higher offsets that consumers have committed to the slave. Those are kept in a file of their own until
// the master's table has reached them. All methods are safe for concurrent use.
type Copy struct {
	table *Table
	fs    segment.FS
	store Store

	mu      sync.Mutex // taken before the table's shards
	commits map[queueKey]slaveCommit
	dirty   bool // commits differs from the file
	loaded  bool // a Reload has succeeded

	file *state.File // only Run saves it
}

// NewCopy returns a Copy that has the commits in the file at path. Reload adds the master's offsets.
func NewCopy(fsys segment.FS, path string, store Store, o Options) (*Copy, error) {
	c := &Copy{table: newTable(o), fs: fsys, store: store, commits: map[queueKey]slaveCommit{}, file: state.NewRawFile(fsys, path, o.Logger)}
	c.table.overlay = c
	c.table.saver = state.NewSaver(state.SaverOptions{
		Save: c.save, Interval: c.table.o.SaveInterval,
		Logger: o.Logger, Subject: "the offsets committed to this slave", Effect: "retrying",
	})
	saved, _, err := loadSlaveCommits(c.file)
	for _, commit := range saved {
		if commit.LogOffset > store.End() { // the log was truncated, so the offset may count messages that are gone
			c.dirty = true
			continue
		}
		c.commits[commit.queueKey] = commit
	}
	return c, err
}

// Table returns the combined offsets. It may be queried and committed to, but not saved, reset or run.
func (c *Copy) Table() *Table { return c.table }

// Reload replaces the master's offsets by those at path, and drops the commits that they supersede.
// The first call reads what this replica has left, perhaps as a master, so it keeps the commits that it finds there.
// Only one goroutine may call it at a time.
func (c *Copy) Reload(path string) error {
	loaded, err := statefile.ReadCopy(c.fs, path, (*offsetsFile).check)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.table.lost.Store(!c.loaded) // so that no group starts at the end of its queues
		return fmt.Errorf("offsets: %w", err)
	}
	if loaded == nil {
		loaded = newFile(protocol.DataVersion{})
	}
	next := newTable(c.table.o)
	next.seed = c.table.seed
	next.fill(loaded, path, false)
	for k, commit := range c.commits {
		master := next.current(k)
		switch applied := next.merge(&commit, c.store); {
		case !c.loaded && (applied || master == commit.Offset):
		case !applied:
			delete(c.commits, k)
			c.dirty = true
		case master != commit.Base:
			commit.Base = master
			c.commits[k], c.dirty = commit, true
		}
	}
	c.table.fences.load(loaded.Fences)
	c.table.replaceBy(next)
	c.loaded = true
	return nil
}

// replaceBy takes over the content of a table that has the same seed and is not used afterwards.
func (t *Table) replaceBy(next *Table) {
	for i := range t.shards {
		t.shards[i].mu.Lock()
		defer t.shards[i].mu.Unlock()
		t.shards[i].offsets, t.shards[i].changed = next.shards[i].offsets, next.shards[i].changed
	}
	t.resets.Store(next.resets.Load())
	t.lost.Store(false)
	t.version.mu.Lock()
	defer t.version.mu.Unlock()
	t.version.v = next.Version()
}

// commit implements Table.Commit. The table never goes below the master's offset.
func (c *Copy) commit(k queueKey, offset int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.table.ResetWaits(k.Topic, k.Group, k.Queue) {
		return nil
	}
	commit, known := c.commits[k]
	if !known {
		commit = slaveCommit{queueKey: queueKey{strings.Clone(k.Topic), strings.Clone(k.Group), k.Queue}, Base: c.table.current(k)}
	}
	switch {
	case offset < 0: // move rejects it
	case known && offset == commit.Offset, !known && offset <= commit.Base:
		return nil
	case !known && len(c.commits) >= maxSlaveCommits:
		return protocol.Errorf(protocol.SystemError, "cannot commit the offset: this slave keeps %d offsets for its master already", maxSlaveCommits)
	default:
		offset = max(offset, commit.Base)
	}
	if err := c.table.move(Committer{}, k.Topic, k.Group, k.Queue, offset, false); err != nil {
		return err
	}
	commit.Offset, commit.Fence = offset, c.table.fences.of(k)
	commit.stamp(c.store)
	c.commits[commit.queueKey], c.dirty = commit, true
	if offset == commit.Base {
		delete(c.commits, k)
	}
	return nil
}

// Commits returns the commits that the master's table lacks, for Table.Merge, or nil if there are none.
// If they exceed MaxCommitsBytes, each call returns a random part.
func (c *Copy) Commits() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.commits) == 0 {
		return nil
	}
	return encodeSlaveCommits(c.commits, MaxCommitsBytes)
}

// Run saves the slave's own commits every SaveInterval, and when ctx ends. A failure is only logged:
// its consequence is that consumers may get messages again.
func (c *Copy) Run(ctx context.Context) { _ = c.table.saver.Run(ctx) }

func (c *Copy) save() error {
	c.mu.Lock()
	var data []byte
	if c.dirty {
		data, c.dirty = encodeSlaveCommits(c.commits, math.MaxInt), false
	}
	empty := len(c.commits) == 0
	c.mu.Unlock()
	var err error
	switch {
	case data == nil:
	case empty: // so that its loss is not reported
		err = c.file.Remove()
	default:
		err = c.file.Save(state.Bytes(data))
	}
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.dirty = true
	}
	return err
}
