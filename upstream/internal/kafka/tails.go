package kafka

import (
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/forward"
)

// flushTime is how long after an acknowledgement a partition is checked whenever a broker may have lost records.
// Brokers leave flushing to the kernel. An older loss shows in the cursors, or at the partition's next record.
const flushTime = 15 * time.Minute

// tails knows where the partitions must end, and which messages of each source are lost if one ends earlier.
// The notes of the sources carry that across restarts; see positions.go.
type tails struct {
	mu         sync.Mutex
	partitions map[partition]*tail
	positions  map[forward.Source]map[partition]*forward.Position // their sequences are ends of the partition
	lost       map[forward.Source]int64                           // first offsets of the losses that applyLoss has not passed on
}

type tail struct {
	end       int64
	ackedAt   time.Time
	checkedAt time.Time
	breaks    uint64 // pool.breaks before the last check
}

// acknowledged records where the messages of a locked source in [from, to) are stored.
func (t *tails) acknowledged(st *forward.State, id clusterHashes, from, to int64, batches []*batch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	source := st.Source
	if t.positions[source] == nil {
		t.positions[source] = map[partition]*forward.Position{}
	}
	positions, ends := t.positions[source], map[partition]uint64{}
	for _, b := range batches {
		if !t.watchLocked(b.partition, b.end) {
			continue
		}
		ends[b.partition] = uint64(b.end)
		if positions[b.partition] == nil { // earlier records may be the source's too, if their position was not saved
			positions[b.partition] = &forward.Position{Start: max(st.First, st.Site.First)}
			positions[b.partition].Extend(from, uint64(b.end-int64(b.count)))
		}
	}
	for p, position := range positions {
		position.Start = min(position.Start, from)
		for i := range position.Marks { // a failed request may have stored only some of these messages
			position.Marks[i].End = min(position.Marks[i].End, from)
		}
		position.Extend(to, max(position.Top(), ends[p]))
	}
	if _, pending := t.lost[source]; !pending { // else only the old positions would show that loss after a crash
		st.Offsets = t.encodeLocked(source, id)
	}
}

// watchLocked records that a partition has reached an offset. It returns false if too many are watched.
func (t *tails) watchLocked(p partition, end int64) bool {
	if t.partitions[p] == nil {
		if len(t.partitions) >= maxTails {
			return false
		}
		t.partitions[p] = new(tail)
	}
	known := t.partitions[p]
	known.end, known.ackedAt = max(known.end, end), time.Now()
	return true
}

// maxTails bounds the partitions that are watched, since a template can make any number of topics.
const maxTails = 16384

// ends returns the offsets that the partitions of batches are known to have reached.
func (t *tails) ends(batches []*batch) []int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	ends := make([]int64, len(batches))
	for i, b := range batches {
		if known := t.partitions[b.partition]; known != nil {
			ends[i] = known.end
		}
	}
	return ends
}

// cut records that a partition which had reached the offset expected was then found to end at another. It reports
// whether that is a loss.
func (t *tails) cut(p partition, expected, end int64) bool {
	if end < 0 || end >= expected {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	known := t.partitions[p]
	if known.end <= end { // another request has found it
		return true
	}
	known.end = end
	for source, positions := range t.positions {
		if position := positions[p]; position != nil && position.Top() > uint64(end) {
			from := position.Truncate(uint64(end))
			if other, ok := t.lost[source]; ok {
				from = min(from, other)
			}
			t.lost[source] = from
		}
	}
	return true
}

// applyLoss has the lost messages of a locked source sent again.
func (t *tails) applyLoss(st *forward.State, id clusterHashes) {
	t.mu.Lock()
	from, found := t.lost[st.Source]
	if found {
		delete(t.lost, st.Source)
		st.Offsets = t.encodeLocked(st.Source, id)
	}
	t.mu.Unlock()
	if found {
		st.LoseBehindCursor(from)
	}
}

// hasLoss reports whether applyLoss has something to do for a source.
func (t *tails) hasLoss(source forward.Source) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, found := t.lost[source]
	return found
}

// watched returns all partitions, or only those whose last records may not have been flushed at their last check.
func (t *tails) watched(all bool) (partitions []partition) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for p, known := range t.partitions {
		if all || known.checkedAt.Sub(known.ackedAt) < flushTime {
			partitions = append(partitions, p)
		}
	}
	return partitions
}

// due returns the ends of those partitions that have not been checked at a count of breaks.
func (t *tails) due(breaks uint64, partitions []partition) map[partition]int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	due := map[partition]int64{}
	for _, p := range partitions {
		if known := t.partitions[p]; known != nil && known.end > 0 && known.breaks != breaks {
			due[p] = known.end
		}
	}
	return due
}

// checked records a check that began at a count of breaks.
func (t *tails) checked(p partition, breaks uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.partitions[p].breaks, t.partitions[p].checkedAt = breaks, time.Now()
}
