// Package forward delivers batches to an upstream, at least once and in order. It owns everything that does
// not depend on a protocol: the pipeline of a source, retries, possible duplicates, the record of what the
// upstream has acknowledged and lost, and the statistics.
//
//	lanes ─▶ Core.Start ─▶ Connect ─▶ verify ─▶ Prepare ─▶ save the note ─▶ Send     for each request
//	     ◀── Pending.Wait ◀── acknowledge, report ◀── Settle ◀── Wait
//
// A Driver speaks one protocol (driver.go). It marks each message as stored, duplicate, refused or unknown, and
// its Caps say how the receiver recognizes a message that is sent again. The Core derives the rest (transfer.go):
//
//	Dedup        after an unknown outcome                        the upstream's losses show in
//	DedupNone    sent again, and reported first                  the end of its queue (tails.go)
//	DedupID      looked up, or sent again and checked (doubt.go) the sequences of its stream (position.go)
//	DedupCursor  skipped if the receiver's cursor has passed it  that cursor (cursor.go)
//
// A Batch is what the caller gives, a Transfer is one attempt with it, and a Request is the part of that which one
// response settles. One loop looks for the losses of idle sources, and drivers answer its Questions (audit.go). Package
// refusal decides what becomes of a refused message, and refused.go carries that out.
//
// A Ledger holds the durable State of each source, and outlives senders. The ledgers of a spool share a Table, which
// keeps the states packed and saves them (table.go). Upstreams that lead to one receiver can share its cursors (sharing.go).
//
// Only this package locks a State. Lock order: Core.loading, State.starting, a source's State,
// which may be held across network calls, then the Table. A route's
// own upstream may lock the state of its failover sources, never the reverse.
package forward
