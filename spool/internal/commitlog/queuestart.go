package commitlog

import (
	"sort"

	"github.com/sluicemq/sluice/spool/held"
)

// A QueueStart finds the offset from which a queue still has all of its records. That is not saved, so that a full disk
// cannot hold up a deletion. Of a queue's records in its range, each file of retained records has the last ones, all or none.
type QueueStart struct {
	First     int64 // of the queue's entries
	At        int64 // the result so far
	LogOffset func(at int64) int64
	Exists    func(at int64) bool
}

// Extend moves At back over the queue's records in a file. Call it for each file, the newest first, until At is final.
func (s *QueueStart) Extend(f held.File) (final bool) {
	switch {
	case s.At <= s.First:
		return true
	case s.LogOffset(s.At-1) < f.From:
		return false
	case !s.Exists(s.At - 1):
		return true
	}
	inFile := s.search(s.First, func(at int64) bool { return s.LogOffset(at) >= f.From })
	if s.Exists(inFile) {
		s.At = inFile
		return false
	}
	s.At = s.search(inFile, s.Exists)
	return true
}

func (s *QueueStart) search(from int64, match func(at int64) bool) int64 {
	return from + int64(sort.Search(int(s.At-from), func(i int) bool { return match(from + int64(i)) }))
}
