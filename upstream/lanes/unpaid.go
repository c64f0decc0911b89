package lanes

import (
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/text/units"
)

// messageOverBudget is reported when a message needs more than a day's budget has for it, or has waited for its part of that for a day.
var messageOverBudget = health.Kind{Code: "message-over-budget", Severity: health.Degraded,
	Fix: "The message waits on disk, and other queues go on. Raise daily_budget, or select another profile. To let its queue go on without it, make it a dead letter."}

// A refusal says why a message is held.
type refusal struct {
	reason string
	unpaid bool // the budget is the cause
	never  bool // no day's budget can pay for it
}

// refusalLocked describes a new hold. A message that waits for the budget no longer counts as failing: no attempt could end that.
func (e *entry) refusalLocked(h *hold) *refusal {
	s := e.scheduler
	if !h.unpaid {
		return &refusal{reason: "an earlier large message has the link"}
	}
	e.retry = nil
	if len(s.permits) == 1 && s.live.empty() && s.backlog.empty() { // verification takes over
		s.endOutageLocked()
	}
	cost, most := s.billed(h.bytes), s.mostPerDayLocked(h.priority)
	r := &refusal{unpaid: true, never: cost > most}
	if cost <= most {
		most = max(s.allowanceLocked().of(h.priority, h.live), 0)
	}
	r.reason = fmt.Sprintf("it needs about %s, and the daily budget has %s for it", units.Size(cost), units.Size(most))
	return r
}

// trackUnpaidLocked makes a message that waits for the budget the blocker of its track, so that an operator can skip it.
// A batch that is sent ends that.
func (f *forwarder) trackUnpaidLocked(t *transmission) {
	before := f.blockers[t.track]
	if before != nil && before.unpaid {
		f.blockers[t.track] = nil
		defer f.publishLocked()
	}
	if t.refusal == nil || !t.refusal.unpaid {
		return
	}
	b := &blocker{forwarder: f, cursor: f.cursor, track: t.track, offset: t.from, via: t.entry.scheduler, reason: t.refusal.reason, since: time.Now(), unpaid: true}
	if before.blocks(&f.position) && before.unpaid {
		b.since = before.since
	}
	b.suspect = t.refusal.never || time.Since(b.since) > day
	f.blockers[t.track] = b
}

// overBudget returns the problem of a message that the budget holds back for good.
func (m WaitingMessage) overBudget(upstream string) health.Problem {
	p := messageOverBudget.Problemf(upstream+"/"+m.Topic, "upstream %s cannot pay for the message at %s, so its queue waits: %s", upstream, m.Location(), m.Reason)
	p.Command = m.Command
	return p
}
