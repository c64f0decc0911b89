package lanes

import (
	"cmp"
	"slices"
	"time"

	"github.com/sluicemq/sluice/upstream/streams"
)

// A bottleneck is what keeps a working lane from sending faster.
type bottleneck struct{ cause, fix string }

var (
	byRoundTrips = bottleneck{"each request waits for the response to the one before",
		"For relayed requests, set 'order: none' on the topic's stream if the server accepts them in any order. " +
			"For other messages, set the upstream's format to lines or raw if the server accepts batches."}
	byBatchBytes = bottleneck{"a queue sends only batch.bytes in each round trip",
		"Raise the upstream's batch.bytes, up to 4MiB, or give each producer a topic of its own."}
	byRefusals = bottleneck{"each message that the upstream refuses takes many round trips",
		"Correct the producer whose messages 'sluice dlq list' shows, or give it a topic of its own."}
	byLink       = bottleneck{"the link or the server takes no more", backlogGrowing.Fix}
	byProcessors = bottleneck{"the host is short of processor time", "Give the sidecar more processors, or send less."}
	byQuota      = bottleneck{whyPaced, "Raise the quota at the upstream, or forward less."}
)

// ofQueue reports whether the limit stays when other lanes have no more to send.
func (b bottleneck) ofQueue() bool { return b == byRoundTrips || b == byBatchBytes || b == byRefusals }

// throttles has the bottlenecks for the reasons of the state Throttled.
var throttles = map[string]bottleneck{
	whyRate:        {whyRate, "Raise the upstream's rate, or forward less. If the core sets the rate, use 'sluice edge update --rate' there."},
	whyReserved:    {whyReserved, "Raise the upstream's daily_budget, or forward less."},
	whyOthersFirst: {whyOthersFirst, "Raise the priority of the topic's stream, or forward less of the other streams."},
	whyPaced:       byQuota,
	whyPaused:      byQuota,
}

// noteFullBatch records that an acknowledged batch has left messages for the next one.
func (l *lane) noteFullBatch(t *transmission) {
	var by bottleneck
	switch most := t.entry.scheduler.settings.Load().Limit.Bytes; {
	case !t.sender.Replays:
	case t.granted >= most && t.bytes > int64(most/2): // the window would have allowed more
		by = byBatchBytes
	case t.maxOutgoing == 1, t.maxOutgoing > 0 && t.policy.Order != streams.OrderNone:
		by = byRoundTrips
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fullAt, l.fullBy = time.Now(), by
}

// parks reports whether the lane has recently made a dead letter.
func (l *lane) parks() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.parkedAt) < longPeriod*trendInterval
}

// bottleneck returns what limits a lane that has a backlog. That is the zero value if the lane sends all that it has,
// or has another problem that explains the backlog.
func (l *lane) bottleneck(forwarders []*forwarder) (throttle bottleneck) {
	for _, f := range forwarders {
		via := f.via.Load()
		if via == nil {
			continue
		}
		c := via.condition(true)
		blockers := f.currentBlockers()
		switch {
		case c.why == errBudget.Error(), f.snapshot().fault.state != "":
			return bottleneck{}
		case slices.ContainsFunc(blockers, func(b *blocker) bool { return b.refused }) && l.parks():
			return byRefusals
		case c.state.worse(Throttled), len(blockers) > 0:
			return bottleneck{}
		}
		throttle = cmp.Or(throttle, throttles[c.why])
	}
	resting := l.set.pacer.look()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case throttle != bottleneck{}:
		return throttle
	case time.Since(l.parkedAt) < trendInterval:
		return byRefusals
	case time.Since(l.fullAt) > longPeriod*trendInterval:
		return bottleneck{}
	case l.fullBy != bottleneck{}:
		return l.fullBy
	case resting:
		return byProcessors
	}
	return byLink
}
