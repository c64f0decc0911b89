//go:build system

package scale

import (
	"math/bits"
	"slices"
	"time"
)

// latencies counts durations, in classes that are at most 1/32 wide.
type latencies struct {
	classes [64 * steps]int64
	count   int64
	longest time.Duration
}

const steps = 32 // classes from one power of two to the next

func (l *latencies) add(d time.Duration) {
	l.count++
	l.longest = max(l.longest, d)
	shift := max(bits.Len64(uint64(d))-bits.Len(steps), 0)
	l.classes[shift*steps+int(d>>shift)]++
}

func (l *latencies) merge(o *latencies) {
	for i, n := range o.classes {
		l.classes[i] += n
	}
	l.count += o.count
	l.longest = max(l.longest, o.longest)
}

// within is the time in which a part of the requests was answered.
func (l *latencies) within(part float64) time.Duration {
	left := int64(part * float64(l.count))
	for i, n := range l.classes {
		if left -= n; left < 0 {
			shift := max(i/steps-1, 0)
			return time.Duration(i-shift*steps) << shift
		}
	}
	return l.longest
}

// median is the middle one of some values, the lower one of two.
func median[T ~int64 | ~float64](values []T) T {
	values = slices.Sorted(slices.Values(values))
	return values[(len(values)-1)/2]
}
