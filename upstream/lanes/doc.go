// Package lanes forwards the queues of a spool to upstreams.
//
// A Set has a lane for each topic and upstream that a Rule joins, and a forwarder for each queue of a
// lane. A forwarder has no goroutine. It waits in the scheduler of its upstream, which issues a send
// permit for each batch: by priority and weight, within rate, budget and a sliding window, and one at a
// time while the upstream fails. The batch then runs on a goroutine of its own, and the batches of a
// queue are settled in order. Where a stream's order allows, a forwarder splits its queue into two
// tracks, so that live data overtakes a backlog.
//
//	Queue.Watch ─▶ forwarder ─▶ scheduler ─▶ spool.Read, filter, transform ─▶ upstream ─▶ Cursor.Advance
//
// Each track has its own pipeline (send.go, settle.go). After a failure, its later batches are void and it
// restarts from its cursor. Under latest-wins, a live batch waits until no main batch is in flight, so an old
// value never arrives after a new one, and each track sends only the last of a key's unsent values (sweep.go).
// A batch is copied out of the mapped log, so a slow upstream pins no segment
// and a disk fault cannot interrupt a socket write. While producers are busy and processors are short, lanes rest
// after each batch (pacer.go). An upstream without back-pressure gets backlogs at a fixed pace (catchup.go).
// A message that exceeds its permit is admitted by its own size (oversized.go).
//
// A Sluice broker skips every offset below a source's cursor, even one that it never received. A message therefore
// keeps its track, and a rewind that changes this starts a new epoch (replay.go). Every change out of sequence
// (rename, transfer, replay, repair) pauses the forwarders, changes the durable state, and restarts them from
// their cursors. A replay of a selection, and any replay into a table, is a job on a track of its own instead (replayjobs.go).
//
// When a sender finds that its upstream has lost messages, it records that durably, and repair.go rewinds the
// cursor. Each save of the cursors first saves where the upstream stored the messages; otherwise a crash would
// hide a loss between the two. Where no upstream of a route has such positions, each settled batch also records the
// cursor without a flush (progress.go), so that a crash of the process repeats only the requests in flight.
//
// Lock order: the operator's lock, the Set, a forwarder, the quota file, a scheduler, its quota. No sender runs
// under any of them.
package lanes
