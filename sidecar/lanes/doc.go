// Package lanes forwards the queues of a spool to upstreams.
//
// A Set has a lane for each topic and upstream that a Rule joins, and a forwarder for each queue of a
// lane. A forwarder has no goroutine. It waits in the scheduler of its upstream, which issues a send
// permit for each batch: by priority and weight, within rate, budget and a sliding window, and one at a
// time while the upstream fails. The batch then runs on a goroutine of its own, and the batches of a
// queue are settled in order. Where a stream's order allows, a forwarder splits its queue into two
// tracks, so that live data overtakes a backlog.
package lanes
