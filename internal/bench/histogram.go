package bench

import (
	"math"
	"math/bits"
	"time"
)

// subBucketBits splits each power of two into 128 buckets, so a bucket is less than 1 % wide.
const subBucketBits = 7

// A histogram counts non-negative durations in constant memory.
type histogram struct {
	buckets [(64 - subBucketBits) << subBucketBits]int64
	count   int64
	max     time.Duration
}

func (h *histogram) add(d time.Duration) {
	shift := max(bits.Len64(uint64(d))-subBucketBits-1, 0)
	h.buckets[shift<<subBucketBits+int(d>>shift)]++
	h.count++
	h.max = max(h.max, d)
}

func (h *histogram) merge(other *histogram) {
	for i, n := range &other.buckets {
		h.buckets[i] += n
	}
	h.count += other.count
	h.max = max(h.max, other.max)
}

// quantile returns the upper bound of the bucket that holds quantile q, or 0 if there are no values.
func (h *histogram) quantile(q float64) time.Duration {
	rank := int64(math.Ceil(q * float64(h.count)))
	for i, n := range &h.buckets {
		if rank -= n; rank <= 0 {
			shift := max(i>>subBucketBits-1, 0)
			return min(time.Duration(i-shift<<subBucketBits+1)<<shift-1, h.max)
		}
	}
	return h.max
}
