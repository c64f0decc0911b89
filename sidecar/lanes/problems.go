package lanes

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/sluicemq/sluice/internal/forward"
	"github.com/sluicemq/sluice/internal/health"
)

var (
	upstreamLoss = health.Kind{Code: "upstream-loss", Severity: health.Degraded,
		Fix: "Send the messages again if you can. To accept the loss, run 'sluice status dismiss' with the upstream's name."}
	reportRejected = health.Kind{Code: "edge-report-rejected", Severity: health.Degraded,
		Fix: "At the core, grant the user pub on Topic:SLUICE_GAPS, or free the id or make room with 'sluice edge forget'. It is retried within 32 minutes."}
)

// Problems returns the problems of upstreams that their states do not show. Its cost does not depend on the
// number of lanes.
func (s *Set) Problems() []health.Problem {
	var found health.List
	schedulers := s.plan.Load().schedulers
	for _, name := range slices.Sorted(maps.Keys(schedulers)) {
		sender := schedulers[name].sender.Load()
		if sender.Problems != nil {
			found = append(found, sender.Problems(name)...)
		}
		ranges := sender.Stats().Ranges
		found = slices.Concat(found, possibleLoss(name, ranges, s.unreplayable(ranges)), schedulers[name].contactProblems())
	}
	return found
}

// DismissProblems is Dismiss for the upstream named subject, or for all if that is empty. It returns the number
// of upstreams that had possible losses.
func (s *Set) DismissProblems(subject string) (dismissed int, err error) {
	for name, sched := range s.plan.Load().schedulers {
		if (subject == "" || subject == name) && sched.deliveries != nil && sched.deliveries.Dismiss() > 0 {
			dismissed++
		}
	}
	return dismissed, nil
}

func (s *scheduler) contactProblems() (found health.List) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch c := &s.sender.Load().contact; {
	case s.outage != nil, c.err != nil: // the upstream is offline
	case c.pending:
		found.Addf(health.Starting, s.name, "upstream %s has not responded yet", s.name)
	case c.rejection != nil && (s.acceptedTopic == "" || s.acceptedTopic == c.rejectedTopic): // else the next report has a better topic
		found.Addf(reportRejected, s.name, "upstream %s rejects the reports of this edge, so its list of edges lacks them: %v", s.name, c.rejection)
	}
	return found
}

// possibleLoss returns the problem of an upstream with ranges that were neither repaired nor dismissed. It advises
// a replay only if one can bring messages back.
func possibleLoss(name string, ranges []forward.Range, unreplayable int64) health.List {
	var messages int64
	var first *forward.Range
	for i := range ranges {
		if r := &ranges[i]; r.Unresolved {
			messages, first = messages+r.To-r.From, cmp.Or(first, r)
		}
	}
	if first == nil {
		return nil
	}
	replay := "'sluice upstream replay " + cmp.Or(first.Source.For, name) + "'"
	advice := "the spool no longer has them: resend them at the source"
	if unreplayable == 0 {
		advice = "use " + replay
	} else if unreplayable < messages {
		advice = fmt.Sprintf("the spool no longer has %d of them: resend those at the source, and use %s for the rest", unreplayable, replay)
	}
	noun := "messages"
	if messages == 1 {
		noun = "message"
	}
	return health.List{upstreamLoss.Problemf(name,
		"upstream %s may have lost %d %s, the first in topic %s (%s); %s", name, messages, noun, first.Source.Topic, first.Cause, advice)}
}
