package simulation

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memfs"
	"github.com/sluicemq/sluice/spool"
)

const (
	// retentionSeeds is the distance between two seeds that delete old messages.
	retentionSeeds = 10
	maxAge         = 12 * time.Second
)

// A retention is the part of a seed that deletes messages. Whatever one replica's settings or disk say, the
// group must keep each message for maxAge.
type retention struct {
	enabled bool
	// shorten changes the limits of the first replica. It may be nil.
	shorten func(*spool.Options)
	// full is the replica whose disk another program has filled, or nil.
	full atomic.Pointer[node]

	mu     sync.Mutex
	sentAt map[int64]time.Time // of the acknowledged messages, by queue offset
}

// addRetention gives some seeds an age limit, and most of these a replica that would delete more. They get
// min_in_sync 2, because a master that runs alone may follow its own limits.
func (s *simulation) addRetention(seed uint64, faults schedule) {
	r := &s.retention
	r.enabled, r.sentAt = seed%retentionSeeds == 0, map[int64]time.Time{}
	if !r.enabled {
		return
	}
	for _, f := range faults {
		// A deletion waits for a flush on a sync.Mutex, during which virtual time stands still.
		if f.name == "slow disk" {
			f.name, f.apply = "delay", (*fault).delay
		}
	}
	switch seed / retentionSeeds % 4 {
	case 0:
		return
	case 1:
		r.shorten = func(o *spool.Options) { o.MaxAge = time.Second }
	case 2:
		r.shorten = func(o *spool.Options) { o.MaxBytes = 4 * segmentBytes }
	case 3:
		if f := faults[len(faults)/2]; s.Scope == anyNode {
			f.kind, f.target = kind{name: "fill the disk", apply: (*fault).fillDisk}, oneOf(f.rng, theMaster, theMaster, aSlave)
		}
	}
	s.MinInSync = 2
}

// fillDisk takes all free space. Writes still succeed, as they do into blocks that a file owns; failDisk has the others.
func (f *fault) fillDisk() {
	f.sim.retention.full.Store(f.victim)
	f.endAfter(func() { f.sim.retention.full.Store(nil) })
}

// A fillableFS is a replica's file system, which has no free space during fillDisk.
type fillableFS struct {
	*memfs.Mount
	node *node
}

func (fs fillableFS) Space(dir string) (free, total int64, err error) {
	free, total, err = fs.Mount.Space(dir)
	if fs.node.sim.retention.full.Load() == fs.node {
		free = 0
	}
	return free, total, err
}

// limit sets the limits of a replica's store.
func (r *retention) limit(n *node, p *process, o *spool.Options) {
	if !r.enabled {
		return
	}
	o.FS, o.MaxAge = fillableFS{p.fs, n}, maxAge
	if r.shorten != nil && n.id == 1 {
		r.shorten(o)
	}
}

func (r *retention) noteSend(offset int64, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sentAt[offset] = at
}

// mayDelete reports whether all acknowledged messages before a queue offset have expired.
func (r *retention) mayDelete(before int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for offset := before - 1; offset >= 0; offset-- {
		if at, ok := r.sentAt[offset]; ok {
			return r.enabled && time.Since(at) >= maxAge-time.Millisecond // store times are whole milliseconds
		}
	}
	return r.enabled
}

// expired reports whether retention has taken a message from a running replica. The readers check that it was due.
func (s *simulation) expired(e entry) bool {
	return s.retention.enabled && slices.ContainsFunc(s.replicas, func(n *node) bool {
		r := n.running().replica
		return r != nil && r.Status().Start > e.logOffset
	})
}

// skipDeleted moves a reader to the first message that its queue still has.
func (r *reader) skipDeleted(q *spool.Queue) {
	if q == nil || !r.node.sim.retention.enabled {
		return
	}
	first := q.Min()
	if !r.node.sim.retention.mayDelete(first) {
		r.node.sim.failf("deleted too early: %s has no messages before offset %d", r.node, first)
	}
	r.next = max(r.next, first)
}
