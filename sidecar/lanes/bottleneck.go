package lanes

import (
	"cmp"
	"time"

	"github.com/sluicemq/sluice/sidecar/streams"
)

// A bottleneck is what keeps a working lane from sending faster.
type bottleneck struct{ cause, fix string }

var (
	byRoundTrips = bottleneck{"each request waits for the response to the one before",
		"For relayed requests, set 'order: none' on the topic's stream if the server accepts them in any order. " +
			"For other messages, set the upstream's format to lines or raw if the server accepts batches."}
	byLink       = bottleneck{"the link or the server takes no more", backlogGrowing.Fix}
	byProcessors = bottleneck{"the host is short of processor time", "Give the sidecar more processors, or send less."}
	byQuota      = bottleneck{whyPaced, "Raise the quota at the upstream, or forward less."}
)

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
	oneRequest := t.maxOutgoing == 1 || t.maxOutgoing > 0 && t.policy.Order != streams.OrderNone
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fullAt, l.oneAtATime = time.Now(), t.sender.Replays && oneRequest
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
		if c.state.worse(Throttled) || c.why == errBudget.Error() || f.snapshot().fault.state != "" || len(f.currentBlockers()) > 0 {
			return bottleneck{}
		}
		throttle = cmp.Or(throttle, throttles[c.why])
	}
	resting := l.set.pacer.look()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case throttle != bottleneck{}, time.Since(l.fullAt) > longPeriod*trendInterval:
		return throttle
	case l.oneAtATime:
		return byRoundTrips
	case resting:
		return byProcessors
	}
	return byLink
}
