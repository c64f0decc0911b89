package spool

import (
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// tailWindow is the number of bytes at a segment's end that are searched first for its last record.
const tailWindow = 64 << 10

// youngBeforeClockStep reports whether seg precedes a backward step of the store time and has a
// message younger than maxAge. The times in later segments say nothing about such a segment.
// A time more than maxAge in the future is ignored, or it would block retention indefinitely.
// Times are in ms. The caller holds retireMu.
func (s *Spool) youngBeforeClockStep(seg *segment.Segment, now, maxAge int64) bool {
	if seg.End() > s.backAt.Load() {
		return false
	}
	last, cached := s.lastStoreTimes[seg.Base()]
	if !cached {
		var err error
		if last, err = lastStoreTime(seg, s.sealed()); err != nil {
			return true // cannot be mapped now; the next pass tries again
		}
		s.lastStoreTimes[seg.Base()] = last
	}
	return last > now-maxAge && last <= now+maxAge
}

// lastStoreTime returns the store time in ms of the last intact record of a completed segment,
// or 0 if there is none. It searches from the end, so a full segment is hardly read.
func lastStoreTime(seg *segment.Segment, sealed record.Span) (ms int64, err error) {
	if err := seg.Acquire(); err != nil {
		return 0, err
	}
	defer seg.Release()
	defer segment.PanicOnFault()()
	data := seg.Data()
	for from, window := len(data), tailWindow; ms == 0 && from > 0; window *= 2 {
		from = max(len(data)-window, 0)
		record.EachClaim(data[from:], seg.Base()+int64(from), func(at int64, rest []byte) bool {
			if v, ok := record.Good(rest, at, sealed); ok && !record.IsHole(&v) {
				ms = v.StoreTimestamp()
			}
			return true
		})
	}
	return max(ms, firstStoreTime(seg)), nil // EachClaim skips the first record
}
