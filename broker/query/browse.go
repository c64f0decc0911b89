package query

import (
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/spool"
)

const (
	// entryBatch is the number of consume queue entries that Older reads at a time.
	entryBatch = 64
	// maxSkipped bounds the offsets without a message that one call of Older passes.
	maxSkipped = 1 << 20
)

// Older returns the locations of up to limit messages of a topic, in reverse log order. ends has, for each queue id,
// the offset below which to look. The result next continues after the last location, and is nil if nothing is
// left. Offsets without a message can make the list short or empty although next is not nil.
func (s *Store) Older(topic string, ends []int64, limit int) (found []Location, next []int64, err error) {
	var scans []*backwardScan
	for id, end := range ends {
		if q := s.Spool.LookupQueue([]byte(topic), int32(id)); q != nil {
			scans = append(scans, &backwardScan{queue: q, end: min(end, q.Max())})
		}
	}
	for skipped := 0; ; {
		for _, scan := range scans {
			if err := scan.seek(s.Spool, &skipped); err != nil {
				return nil, nil, fmt.Errorf("cannot read the consume queue %s/%d: %w", topic, scan.queue.ID(), err)
			}
		}
		if scans = slices.DeleteFunc(scans, (*backwardScan).done); len(scans) == 0 {
			return found, nil, nil
		}
		if len(found) == limit || skipped >= maxSkipped {
			break
		}
		found = append(found, newest(scans).pop())
	}
	next = make([]int64, len(ends))
	for _, scan := range scans {
		next[scan.queue.ID()] = scan.end
	}
	return found, next, nil
}

// A backwardScan reads one queue's entries from the newest to the oldest.
type backwardScan struct {
	queue   *spool.Queue
	end     int64         // offset after the next entry
	entries []spool.Entry // those just below end
}

func (b *backwardScan) done() bool { return len(b.entries) == 0 && b.end <= b.queue.Min() }

func (b *backwardScan) last() spool.Entry { return b.entries[len(b.entries)-1] }

func (b *backwardScan) pop() Location {
	b.entries, b.end = b.entries[:len(b.entries)-1], b.end-1
	return Location{b.queue.ID(), b.end}
}

// seek moves back until the next entry is a message, the scan is done, or skipped has reached maxSkipped.
func (b *backwardScan) seek(sp *spool.Spool, skipped *int) (err error) {
	for *skipped < maxSkipped {
		switch {
		case len(b.entries) > 0 && !b.last().Gap:
			return nil
		case len(b.entries) > 0:
			b.pop()
			*skipped++
		case b.done():
			b.end = 0
			return nil
		default:
			if err := b.fill(sp); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *backwardScan) fill(sp *spool.Spool) (err error) {
	from := max(b.end-entryBatch, b.queue.Min())
	count := int(max(b.end-from, 0))
	b.entries, err = sp.Entries(b.queue, from, count)
	if len(b.entries) != count || b.queue.Min() > from { // retention or a deletion has reached this part
		b.entries, b.end = nil, 0
	}
	return err
}

// newest returns the scan whose next message is the last in the log.
func newest(scans []*backwardScan) *backwardScan {
	best := scans[0]
	for _, scan := range scans[1:] {
		if scan.last().LogOffset > best.last().LogOffset {
			best = scan
		}
	}
	return best
}
