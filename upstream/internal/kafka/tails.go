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
// It is not saved.
type tails struct {
	mu         sync.Mutex
	partitions map[partition]*tail
	positions  map[forward.Source]map[partition]*forward.Position // their sequences are ends of the partition
	lost       map[forward.Source]loss                            // that applyLoss has not passed on
}

// A loss says from which offset a source's messages may be lost.
type loss struct {
	from int64
	// earlier means that the partition has also lost records from before the driver's first. Whose is not known.
	earlier bool
}

type tail struct {
	begin     int64 // offset of the driver's first record
	end       int64
	ackedAt   time.Time
	checkedAt time.Time
	breaks    uint64 // pool.breaks before the last check
}

// acknowledged records where the messages of a source in [from, to) are stored.
func (t *tails) acknowledged(source forward.Source, from, to int64, batches []*batch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.positions[source] == nil {
		t.positions[source] = map[partition]*forward.Position{}
	}
	positions, ends := t.positions[source], map[partition]uint64{}
	for _, b := range batches {
		if t.partitions[b.partition] == nil {
			if len(t.partitions) >= maxTails {
				continue
			}
			t.partitions[b.partition] = &tail{begin: b.end - int64(b.count)}
		}
		known := t.partitions[b.partition]
		known.end, known.ackedAt, ends[b.partition] = max(known.end, b.end), time.Now(), uint64(b.end)
		if positions[b.partition] == nil {
			positions[b.partition] = &forward.Position{Start: from}
		}
	}
	for p, position := range positions {
		position.Start = min(position.Start, from)
		position.Extend(to, max(position.Top(), ends[p]))
	}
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
	if known.end < expected { // another request has found it
		return true
	}
	earlier := end < known.begin
	known.begin, known.end = min(known.begin, end), end
	for source, positions := range t.positions {
		if position := positions[p]; position != nil && position.Top() > uint64(end) {
			l := loss{position.Truncate(uint64(end)), earlier}
			if other, ok := t.lost[source]; ok {
				l = loss{min(l.from, other.from), earlier || other.earlier}
			}
			t.lost[source] = l
		}
	}
	return true
}

// applyLoss has the lost messages of a locked source sent again. Those that an earlier driver has sent are only
// reported, unless the cursor shows their loss: sending all again could repeat days of messages for a few.
func (t *tails) applyLoss(ledger *forward.Ledger, st *forward.State) {
	t.mu.Lock()
	l, found := t.lost[st.Source]
	delete(t.lost, st.Source)
	t.mu.Unlock()
	if !found {
		return
	}
	if shownByCursor := st.Site != (forward.Site{}) && st.Landed <= l.from; l.earlier && !shownByCursor {
		ledger.Report(st.Source, st.First, l.from, forward.CauseUpstreamLost)
	}
	st.LoseBehindCursor(l.from)
}

// due returns the ends of the partitions that must be checked at a count of breaks.
func (t *tails) due(breaks uint64, all bool) map[partition]int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	due := map[partition]int64{}
	for p, known := range t.partitions {
		if known.breaks != breaks && (all || known.checkedAt.Sub(known.ackedAt) < flushTime) {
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
