// Package replica replicates the store of a broker or a sidecar from one master to its slaves.
//
// A slave's store is one that a power cut could have left on the master, so a promotion is a start
// after a crash. A Replica owns the store. It opens the spool as leader or follower, and runs the full
// service or a read-only standby on it. A role change stops and rebuilds both.
//
// A master's service runs on a file system that records every change of a state file, and those changes are streamed
// with the log. Each start of a master opens an epoch, and a joining slave keeps its log up to the end of the newest
// epoch that both have. The term counts elections and promotions; a master that hears of a higher one steps down.
// With the role auto, the in-sync set is in the controllers' record instead of replica.json.
//
// These invariants hold; docs/replicate.md says what they mean for operators.
//
//  1. A quorum of the in-sync set durably holds each committed record, and all of it each committed state change.
//  2. Nothing uncommitted is acknowledged, read or forwarded.
//  3. Equal epoch and log offset mean equal records.
//  4. A slave creates no records, and its mirrored files are never ahead of its log.
//  5. Only an operator discards committed data.
//  6. Safety depends on no clock.
//
// The fields of replica.json are saved at these times:
//
//	store, peers          before a slave gets any data; loss_at with a new store id
//	role, configured      before the new role begins
//	term, latest_term     with the role, or when it is heard
//	epochs                a master: before the epoch's first record; a slave: after truncating, before appending
//	led, in_sync          before anything is committed without a listed slave
//	drained               at the master's stop or demotion
//	seeding, incomplete   before anything is deleted
//	all others            when they change
//
// Package wire has the protocol, package mirror copies the state files, and package classic speaks
// Apache RocketMQ's protocol.
package replica
