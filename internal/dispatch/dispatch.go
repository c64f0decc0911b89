// Package dispatch reads the end of a spool's queue without waiting for the dispatcher.
//
// spool.Queue.Max includes every acknowledged message, so on a busy queue it waits for a dispatch pass. That is right
// for most callers. This package is for sends, checks of an offset, watchers of a queue, and loops over all queues.
package dispatch

// A Queue is a *spool.Queue.
type Queue interface{ Max() int64 }

// A Spool is a *spool.Spool, or a test's substitute without a dispatcher.
type Spool interface{ Dispatched() int64 }

// Package spool sets these functions, which keeps them out of its exported API.
var (
	// End returns the offset after the newest dispatched message of q. It never waits.
	End func(q Queue) int64
	// CatchUp waits as Max does, but once for all queues. End then includes the messages acknowledged before the call.
	CatchUp func(s Spool)
	// Mark has s mark each later batch in which the properties of a message match.
	Mark func(s Spool, match func(properties []byte) bool)
	// MarkedEnd returns the offset after the newest message of q in a marked batch. It may be beyond End.
	MarkedEnd func(q Queue) int64
	// Postpone has a new *spool.Watch go on waiting, without a call of Grown, whenever postpone returns true.
	Postpone func(watch any, postpone func() bool)
)

// Clamp returns min(offset, q.Max()). It waits only if offset is beyond End.
func Clamp(q Queue, offset int64) int64 {
	if offset <= End(q) {
		return offset
	}
	return min(offset, q.Max())
}
