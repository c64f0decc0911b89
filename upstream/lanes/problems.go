package lanes

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/forward"
)

var (
	// upstreamOffline is reported when the last attempt at an upstream, or at one of its topics, has failed. See
	// docs/troubleshooting.md#an-upstream-is-offline.
	upstreamOffline = health.Kind{Code: "upstream-offline", Severity: health.Degraded,
		Fix: "Check the link and the server, or correct the address, directory, credentials, permission or certificate that the error names. Messages wait on disk."}
	// upstreamStalled is reported when an upstream has acknowledged nothing for the time in `stall_after`.
	upstreamStalled = health.Kind{Code: "upstream-stalled", Severity: health.Degraded,
		Fix: "Check the link and the upstream's own status, or this host's disk if the error names it."}
	// upstreamFull is reported when the upstream is a broker that is short of space, and accepts no more of a topic.
	upstreamFull = health.Kind{Code: "upstream-full", Severity: health.Degraded,
		Fix: "Run 'sluice status' at that broker, which names who holds the space. Messages wait on disk, and other topics go on."}
	// upstreamQuota is reported when an upstream limits the rate, so that the sidecar slows down.
	upstreamQuota = health.Kind{Code: "upstream-quota", Severity: health.Notice,
		Fix: "If the backlog keeps growing, raise the quota at the upstream or forward less."}
	// backlogPaced is reported while a backlog goes to an MQTT server at a limited pace.
	backlogPaced = health.Kind{Code: "backlog-paced", Severity: health.Notice,
		Fix: "The pace keeps the server from dropping messages for slow subscribers. If yours take more, set the upstream's rate."}
	// backlogGrowing is reported when the upstream works, but a topic's messages come in at least as fast as they leave. See
	// docs/troubleshooting.md#a-backlog-cannot-catch-up.
	backlogGrowing = health.Kind{Code: "backlog-growing", Severity: health.Degraded,
		Fix: "Check the link's bandwidth and the server's load. On a narrow link, set the stream's compression or the upstream's content_encoding, or forward less."}
	// noSubscriber is reported when an MQTT server has dropped messages because nobody subscribed to them.
	noSubscriber = health.Kind{Code: "no-subscriber", Severity: health.Degraded,
		Fix: "Start the subscriber or correct the topic, and then replay the messages. To accept the loss, run 'sluice status dismiss' with the upstream's name."}
	// routeDiskFull is reported when a route must store something, and the disk is full.
	routeDiskFull = health.Kind{Code: "route-disk-full", Severity: health.Degraded,
		Fix: "Free disk space: forwarding must store something, such as a dead letter."}
	// routeBlocked is reported when messages wait behind a dead letter with their ordering key, or the space for dead letters is full.
	routeBlocked = health.Kind{Code: "route-blocked", Severity: health.Degraded,
		Fix: "Replay or drop the dead letters that 'sluice dlq list' shows."}
	// orphanedBacklog is reported when no route leads to a backlog's upstream any more.
	orphanedBacklog = health.Kind{Code: "orphaned-backlog", Severity: health.Degraded, Leftover: true,
		Fix: "Restore the route, or use 'sluice upstream transfer' or 'sluice upstream discard'."}
	// upstreamLoss is reported when an upstream may have lost messages that it has acknowledged, and the sidecar cannot send them again by itself.
	upstreamLoss = health.Kind{Code: "upstream-loss", Severity: health.Degraded,
		Fix: "Send the messages again if you can. To accept the loss, run 'sluice status dismiss' with the upstream's name."}
	// reportRejected is reported when the core rejects the edge's reports.
	reportRejected = health.Kind{Code: "edge-report-rejected", Severity: health.Degraded,
		Fix: "At the core, grant the user pub on Topic:SLUICE_GAPS, or remove the entry that has its id, or retired edges, with 'sluice edge forget'. It is retried within 32 minutes."}
)

// stateKinds has the states that are problems.
var stateKinds = map[State]health.Kind{Offline: upstreamOffline, Stalled: upstreamStalled, DiskFull: routeDiskFull, Blocked: routeBlocked}

// Problems returns the problems of the listed upstreams, lanes and orphans. An upstream's problem stands for its
// lanes that are in the same state.
func (s Status) Problems() []health.Problem {
	var found health.List
	reported := map[string]State{}
	for _, u := range s.Upstreams {
		if _, bad := stateKinds[u.State]; bad && u.State != Blocked { // keys are blocked in a lane
			reported[u.Name] = u.State
			found = append(found, u.State.problem(u.Name, "upstream "+u.Name, u.LastError, u.reason))
		} else if s.awaitsFirstResponse(&u) {
			found.Addf(health.Starting, u.Name, "upstream %s has not responded yet, and messages wait for it", u.Name)
		} else if u.LastError == whyPaced {
			found.Addf(upstreamQuota, u.Name, "upstream %s limits the rate, so messages are sent more slowly", u.Name)
		} else if u.LastError == whyBacklogPaced && u.Backlog > 0 {
			found.Addf(backlogPaced, u.Name, "upstream %s is throttled: %s", u.Name, u.LastError)
		}
		if u.DailyBudget > 0 && u.UsedToday >= u.DailyBudget {
			found.Addf(health.BudgetUsed, u.Name, "upstream %s has used up its daily budget", u.Name)
		}
	}
	for _, l := range s.Lanes {
		if _, bad := stateKinds[l.State]; bad && reported[l.Upstream] != l.State {
			found = append(found, l.State.problem(l.Upstream+"/"+l.Topic, "the route of "+l.Topic+" to "+l.Upstream, l.LastError, l.reason))
		}
	}
	for i := range s.Upstreams {
		found = withWaiting(found, &s.Upstreams[i])
	}
	for _, o := range s.Orphans {
		if o.Backlog > 0 {
			found.Addf(orphanedBacklog, o.Upstream+"/"+o.Topic,
				"a backlog of %d in %s is kept for upstream %s, to which no route leads any more", o.Backlog, o.Topic, o.Upstream)
		}
	}
	return found
}

// awaitsFirstResponse reports whether messages wait for an upstream that has never responded, and not only for their batch to fill.
func (s Status) awaitsFirstResponse(u *UpstreamStatus) bool {
	const roundTrip = 2 * time.Second
	return u.State == Unverified && slices.ContainsFunc(s.Lanes, func(l LaneStatus) bool {
		return l.Upstream == u.Name && l.Backlog > 0 && l.LastError != whyUnpaid && (u.Verifying || l.OldestAge > l.Linger+roundTrip)
	})
}

// problem returns the problem of an upstream or a lane in one of stateKinds.
func (s State) problem(subject, name, why string, reason protocol.Reason) health.Problem {
	if reason == errcode.ShortOfSpace {
		return upstreamFull.Problemf(subject, "%s has to wait%s", name, health.Because(why))
	}
	p := stateKinds[s].Problemf(subject, "%s is %s%s", name, s, health.Because(why))
	if s == Offline {
		remedy := health.Remedy(why)
		if remedy != "" {
			p.Fix = remedy + " Messages wait on disk."
		}
	}
	if s == Offline || s == Stalled {
		p.Failure, p.Reason = string(s)+": "+why, reason
	}
	return p
}

// Problems returns the problems of upstreams that Status.Problems lacks. Its cost does not depend on the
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
		lost := slices.DeleteFunc(slices.Clone(ranges), func(r forward.Range) bool { return r.Unreceived.Messages > 0 })
		found = slices.Concat(found, possibleLoss(name, lost, s.unreplayable(lost)), s.unreceived(name, ranges), schedulers[name].problems())
		found = append(found, schedulers[name].stillGrowing()...)
	}
	return append(found, s.timestamps.Problems()...)
}

// DismissProblems is Dismiss for the upstream named subject, or for all if that is empty. It returns the number
// of upstreams that had possible losses, and one more if it has ended a report of wrong timestamps.
func (s *Set) DismissProblems(subject string) (dismissed int, err error) {
	dismissed, err = s.timestamps.DismissProblems(subject)
	for name, sched := range s.plan.Load().schedulers {
		if (subject == "" || subject == name) && sched.deliveries.Dismiss() > 0 {
			dismissed++
		}
	}
	return dismissed, err
}

func (s *scheduler) problems() (found health.List) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found = s.cut.problems(s.name)
	switch c := &s.sender.Load().contact; {
	case s.outage != nil, c.err != nil, c.pending: // Status.Problems has these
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
	countable := true
	for i := range ranges {
		if r := &ranges[i]; r.Unresolved {
			messages, first, countable = messages+r.Messages(), cmp.Or(first, r), countable && r.Countable()
		}
	}
	if first == nil {
		return nil
	}
	replay := "'sluice upstream replay " + cmp.Or(first.Source.For, name) + " --since TIME'"
	advice := "the spool no longer has them: if their destination lacks them, resend them at the source"
	if unreplayable == 0 {
		advice = "use " + replay
	} else if unreplayable < messages {
		advice = fmt.Sprintf("the spool no longer has %d of them: resend those at the source, and use %s for the rest", unreplayable, replay)
	}
	noun := "messages"
	if messages == 1 {
		noun = "message"
	}
	if !countable {
		noun += " or more, including some that were sent out of turn, such as replayed dead letters"
	}
	return health.List{upstreamLoss.Problemf(name,
		"upstream %s may have lost %d %s, the first in topic %s (%s); %s", name, messages, noun, first.Source.Topic, first.Cause, advice)}
}

// unreceived returns the problem of an upstream that has dropped messages for lack of a subscriber, until they are
// replayed or dismissed.
func (s *Set) unreceived(name string, ranges []forward.Range) health.List {
	var all forward.Unreceived
	ranges = slices.DeleteFunc(slices.Clone(ranges), func(r forward.Range) bool { return !r.Unresolved || r.Unreceived.Messages == 0 })
	if len(ranges) == 0 {
		return nil
	}
	first := ranges[0].Source
	only := " --topic " + first.Topic
	for _, r := range ranges {
		all.Add(r.Unreceived)
		if r.Source.Topic != first.Topic {
			only = ""
		}
	}
	advice := fmt.Sprintf("once a subscriber is there, use 'sluice upstream replay %s --since %s%s'",
		cmp.Or(first.For, name), time.UnixMilli(all.Stored).UTC().Format(time.RFC3339Nano), only)
	if s.unreplayable(ranges) > 0 {
		advice += ", but the spool no longer has them all"
	}
	return health.List{noSubscriber.Problemf(name,
		"upstream %s had no subscriber for %d of the messages and dropped them, the first to topic %q; %s", name, all.Messages, all.Topic, advice)}
}
