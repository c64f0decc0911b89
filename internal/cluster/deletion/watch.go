package deletion

// A Spool is a *spool.Spool.
type Spool interface{ Dispatched() int64 }

// A Watcher is told that a queue loses the messages before an offset. The call comes before any read skips one of
// them, and while the queue still has their tags. Their segment is deleted without waiting for it. Calls may repeat
// and overlap. A Watcher must not read messages, append, or wait for a save.
type Watcher func(topic string, queue int32, before int64)

// Queues shows what retention takes from the queues of a spool.
type Queues interface {
	// WatchDeletions sets the only Watcher.
	WatchDeletions(w Watcher)
	// EachTag calls f with the offset and the hash of the tag of each message in [from, to) of a queue. It returns
	// the offset from which that is complete: the queue no longer has the earlier ones, or cannot read them.
	EachTag(topic string, queue int32, from, to int64, f func(offset, tag int64)) (completeFrom int64)
}

// QueuesOf returns the Queues of a spool. Package spool sets it, which keeps it out of its exported API.
var QueuesOf func(s Spool) Queues
