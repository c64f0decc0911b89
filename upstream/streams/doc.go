// Package streams decides what a sidecar takes, how long it keeps it, and what it says
// when it has given something up. docs/forward.md is the user's guide.
//
// A message is held while a cursor of its queue has not passed it. What a stream holds is
// derived from the spool, queue by queue, and never saved. Saved are the ledger (gaps, and
// below which offsets messages are given up) and the timeline (how long the log's parts have
// been here).
//
// Lock order: Table.shedding, Table.work, Table.fence, account.moving, Table.mu. Nothing waits
// for the disk under mu.
//
// Every append of a sidecar passes Table, its broker.Gate: it creates the cursors of a new queue, reserves space
// in the stream, appends, and replaces the reservation by the queue's Tail. All drops go through Table.giveUp,
// which saves the gap before it moves the cursors. Messages that have expired only by a clock that is not confirmed
// also get a Suspension, by which the drop can be taken back.
package streams
