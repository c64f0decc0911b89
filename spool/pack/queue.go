package pack

import "sync/atomic"

// A Queue is one consume queue: its units, numbered by queue offset. The store's one
// writer may change it while others read.
type Queue struct {
	Topic string
	ID    int32

	number uint32 // in the catalog
	min    int64  // offset of the first unit that is kept
	max    int64  // behind the last unit

	// The blocks, guarded by Store.mu for readers:
	//
	//	offset    origin                              max
	//	blocks    | 8 | 32 | 128 | 512 | 2048 | 8192 | …
	//	            released ^ first
	origin int64 // offset of the first unit of block 0
	first  int   // blocks before it were given back
	blocks []place
	life   atomic.Uint32 // rises when blocks are given back

	listed   bool  // it has a number
	named    bool  // in the catalog
	changed  bool  // since the last snapshot
	unsynced int64 // with changed: offset from which on units may not be on disk
	known    int   // blocks before it are in the catalog
}

// Min is the offset of the first unit that is kept.
func (q *Queue) Min() int64 { return q.min }

// Max is the offset behind the last unit. Only the writer calls it.
func (q *Queue) Max() int64 { return q.max }

// used leaves out queues that are as new, as those of deleted topics are. One that was made
// again may be there twice, once of each life.
func used(queues []*Queue) (kept []*Queue) {
	for _, q := range queues {
		if q.max > 0 {
			kept = append(kept, q)
		}
	}
	return kept
}

// end is the number of the block behind the last one.
func (q *Queue) end() int { return q.first + len(q.blocks) }

// find tells where the unit at an offset is in the file, and how many follow it in its
// block, itself included; ok is false when the queue has no block for it.
func (q *Queue) find(offset int64) (at, room int64, ok bool) {
	if offset < q.origin {
		return 0, 0, false
	}
	block, in := locate(offset - q.origin)
	if block < q.first || block >= q.end() {
		return 0, 0, false
	}
	return q.blocks[block-q.first].offset() + in*UnitLen, unitsOf(classOf(block)) - in, true
}

// At returns a queue of no store, the first unit of which would be at an offset.
func At(offset int64) *Queue { return &Queue{origin: offset, min: offset, max: offset} }
