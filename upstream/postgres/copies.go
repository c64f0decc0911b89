package postgres

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A core that is restored from a backup gets the later messages again from its edges, at other offsets and among new ones.
// Its cursors show only that this has happened; see forward.Transfer.ForkedAt. So each message that may be older than that is
// looked up, and left out if the table has a row that is equal in all columns. Where that is not possible, it is reported.

const (
	// forkMargin lets the edges that are online resend, whatever their clocks say.
	forkMargin = 10 * time.Minute
	// forkMemory ends the look-ups for a producer whose clock stays behind.
	forkMemory = 30 * 24 * time.Hour
	// maxTwins bounds the memory for equal messages, which lie close together.
	maxTwins = 1 << 15
)

// copies is what the driver keeps for look-ups.
type copies struct {
	count, guard string                    // countRows and guardGroups for the table; empty with a statement
	failedAt     atomic.Pointer[time.Time] // when the server last refused one

	mu sync.Mutex
	// twins has the sorted numbers of the messages that were looked up. A producer can send equal messages in one
	// millisecond, and each row stands for only one of them.
	twins, older map[twinKey][]int64
	numbers      int // added to twins, which replaces older at maxTwins
}

// A twinKey has the hash of a row, and that of the source or the host which numbers its messages.
type twinKey struct{ numberedBy, row uint64 }

// noteTwin remembers a message. It returns how many with its key precede it, and how many there are.
func (c *copies) noteTwin(key twinKey, number int64) (earlier, all int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.twins == nil || c.numbers >= maxTwins {
		c.older, c.twins, c.numbers = c.twins, map[twinKey][]int64{}, 0
	}
	numbers := c.twins[key]
	if numbers == nil {
		numbers = c.older[key]
	}
	n, known := slices.BinarySearch(numbers, number)
	if !known {
		numbers = slices.Insert(numbers, n, number)
		c.twins[key], c.numbers = numbers, c.numbers+1
	}
	return int64(n), int64(len(numbers))
}

// findFormerStore takes the cursors of an earlier id of the core for a fork.
func (p *publisher) findFormerStore(opened *forward.Cursor) error {
	prefix := p.transfer.FormerStores(opened)
	if prefix == "" {
		return nil
	}
	var found [][]string
	_, err := p.d.transact(p.ctx, command{sql: p.d.cursors.findFormer, parameters: text(p.d.Ledger().Edge(), prefix+"-"), rows: &found})
	if len(found) > 0 {
		p.transfer.State.NoteFork()
	}
	return cursorFailed(err)
}

// mayBeCopy reports whether a message can be older than a fork: it was in the backup, or an edge may have sent it again.
// Times are in Unix milliseconds.
func mayBeCopy(m *message.Message, forkedAt int64) bool {
	if m.StoreTimestamp <= forkedAt {
		return true
	}
	return m.StoreTimestamp < forkedAt+forkMemory.Milliseconds() && len(origin.Of(m.Properties)) > 0 &&
		min(m.CorrectedBornTime(), m.StoreTimestamp) < forkedAt+forkMargin.Milliseconds()
}

// leaveOutCopies takes the rows that the table has already out of a request.
func (r *request) leaveOutCopies() error {
	if r.transfer.Probe {
		return nil
	}
	restored, err := r.findRestored()
	if err != nil {
		return err
	}
	replayed, err := r.findReplayed()
	r.copies = slices.Concat(restored, replayed)
	if len(r.copies) == 0 {
		return err
	}
	slices.Sort(r.copies)
	var missing []message.Message
	for i := range r.messages {
		if _, isCopy := slices.BinarySearch(r.copies, i); !isCopy {
			missing = append(missing, r.messages[i])
		}
	}
	r.store = r.encode(missing).store
	return err
}

// findRestored returns the indexes of the messages that another history of the spool has stored.
func (r *request) findRestored() (found []int, _ error) {
	forkedAt := r.transfer.ForkedAt()
	var doubtful []message.Message
	var indexes []int
	for i := 0; i < len(r.messages) && forkedAt != 0; i++ {
		if m := &r.messages[i]; mayBeCopy(m, forkedAt) && !isReplayed(m) {
			doubtful, indexes = append(doubtful, *m), append(indexes, i)
		}
	}
	if len(doubtful) == 0 {
		return nil, nil
	}
	counts, err := r.lookUp(doubtful)
	if errors.Is(err, errNoLookUp) {
		r.transfer.ReportCopies(doubtful[0].QueueOffset, doubtful[len(doubtful)-1].QueueOffset+1)
		return nil, nil
	}
	source := xxhash.Sum64String(r.transfer.Source.Key())
	for i, c := range counts {
		if earlier, _ := r.d.copies.noteTwin(twinKey{source, c.Content}, doubtful[i].QueueOffset); c.Equal > earlier {
			found = append(found, indexes[i])
		}
	}
	return found, err
}

// lookUp is Driver.lookUp, but spares the server for a while after a refusal.
func (r *request) lookUp(ms []message.Message) ([]forward.RowCount, error) {
	d := r.d
	if at := d.copies.failedAt.Load(); !d.ownsTable() || at != nil && time.Since(*at) < forkMargin {
		return nil, errNoLookUp
	}
	counts, err := d.lookUp(r.ctx, r.transfer, ms)
	if errors.Is(err, errNoLookUp) {
		d.copies.failedAt.Store(new(time.Now()))
		d.pool.log.Warn("cannot look for the rows from before a restore; reporting their range instead", "err", err)
	}
	return counts, err
}
