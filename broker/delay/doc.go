// Package delay keeps messages until they are due and then puts them into their topics.
//
// Two ways lead here, both of RocketMQ's form, so that Apache's broker and this one take
// over from each other:
//
//	property DELAY=n             topic SCHEDULE_TOPIC_XXXX, queue n-1: all of a queue wait
//	                             equally long, so the first is due first (level.go)
//	properties TIMER_…           topic rmq_sys_wheel_timer, queue 0: any time up to years
//	                             (timer.go), found again by an index of due times (timerlog)
//
// A message is only ever in the commit log. What still waits when its file of the log has to
// go is stored anew at the log's end (roll.go).
//
// A sidecar forwards some delayed messages at once and keeps a copy for its local consumers
// (edge.go). It does so if all upstreams of the topic have a timer, which then delivers the message
// on time even if the edge is offline. The copy enters the topic when it is due and is never
// forwarded, but the counts of a backlog or a gap can include it.
//
// Nothing is delivered early: due times are wall-clock times, and the wall clock is asked
// before each delivery, whatever woke it. A duration keeps its length when that clock is set (steps.go).
// Nothing is delivered twice: the progress is stored
// with each delivered message (marks.go).
package delay
