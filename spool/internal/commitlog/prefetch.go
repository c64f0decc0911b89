package commitlog

import (
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	// cachedBytes is the part at the log's end that is assumed to be in the page cache.
	cachedBytes = 16 << 20
	// A range of at least denseBytes is widened to whole chunks, because the next reads of this and
	// other queues want its neighbours.
	denseBytes = 64 << 10
	chunkBytes = 256 << 10
	// chunkLifetime is how long a prefetched chunk is assumed to stay in the page cache.
	chunkLifetime = 10 * time.Second
)

// prefetchedChunks is a direct-mapped cache. Each slot holds a chunk number and the second of its prefetch.
type prefetchedChunks [1024]atomic.Int64

const secondsMask = 1<<20 - 1

func (c *prefetchedChunks) has(chunk int64, now time.Duration) bool {
	slot := c[chunk%int64(len(c))].Load()
	age := (int64(now/time.Second) - slot) & secondsMask
	return slot/(secondsMask+1) == chunk+1 && age < int64(chunkLifetime/time.Second)
}

func (c *prefetchedChunks) add(chunk int64, now time.Duration) {
	c[chunk%int64(len(c))].Store((chunk+1)*(secondsMask+1) | int64(now/time.Second)&secondsMask)
}

// CachedFrom returns the offset from which Prefetch is not needed.
func (r *Reader) CachedFrom() int64 { return r.log.End() - cachedBytes }

// Prefetch reads the range [from, to) of one segment from the disk without a page fault. A goroutine
// that page-faults instead keeps its processor while it waits, and a few of those stop all producers.
func (r *Reader) Prefetch(from, to int64) {
	seg := r.log.segments.Find(from)
	if from >= to || seg == nil {
		return
	}
	now, dense := time.Duration(r.log.stall.now()), to-from >= denseBytes
	if dense {
		from, to = from-from%chunkBytes, to+chunkBytes-1-(to-1)%chunkBytes
	}
	from, to = max(from, seg.Base()), min(to, seg.Base()+seg.Bytes(), r.log.End())
	for from < to && r.prefetched.has(from/chunkBytes, now) {
		from += chunkBytes - from%chunkBytes
	}
	if from >= to || seg.Acquire() != nil {
		return
	}
	defer seg.Release()
	segment.Populate(seg.Data(), from-seg.Base(), to-seg.Base())
	for ; dense && from < to; from += chunkBytes - from%chunkBytes {
		r.prefetched.add(from/chunkBytes, now)
	}
}

// Preload brings the starts of some records into the CPU's cache, as far as they are in the segment that pins has pinned
// last. Its loads overlap, whereas parsing and verifying cold records wait for one miss after another.
func (r *Reader) Preload(records []record.Span, pins *Records) {
	const maxBytes = 2 << 10 // the CPU's own prefetcher follows a longer record
	var fault error          // left to the read of the record
	defer segment.CatchFault(&fault)
	if len(records) > 0 && len(pins.segments) == 0 {
		if seg := r.log.segments.Find(records[0].From); seg != nil {
			_ = pins.pin(seg) // so is this error
		}
	}
	for _, span := range records {
		if seg := pins.lastPinned(span.From); seg != nil && span.From < span.To {
			loadCacheLines(seg.Data()[span.From-seg.Base() : min(span.To, span.From+maxBytes, seg.End())-seg.Base()])
		}
	}
}

// loadCacheLines reads a byte from each cache line of data, which must not be empty. The result and the
// directive keep the compiler from removing the loads.
//
//go:noinline
func loadCacheLines(data []byte) (sum byte) {
	const lineBytes = 64
	for i := 0; i < len(data); i += lineBytes {
		sum += data[i]
	}
	return sum + data[len(data)-1]
}
