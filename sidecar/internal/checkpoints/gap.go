package checkpoints

import (
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// downlinkGap is reported when the upstream has deleted or lost messages that a downlink may not have fetched, or an MQTT server has lost its session.
var downlinkGap = health.Kind{Code: "downlink-gap", Severity: health.Degraded,
	Fix: "Send again what this edge still needs, then run 'sluice status dismiss'."}

// downlinkRepeats is reported when an MQTT downlink may have delivered messages twice. See docs/upstreams/mqtt.md#downlinks.
var downlinkRepeats = health.Kind{Code: "downlink-repeats", Severity: health.Notice,
	Fix: "Check what local consumers have done twice, then run 'sluice status dismiss'."}

// A Cause says why a downlink lacks messages. It is also the cause of the gap record.
type Cause string

// The causes; see package fetch.
const (
	Deleted  = Cause(fetch.Deleted)
	Lost     = Cause(fetch.Lost)
	Moved    = Cause(fetch.Moved)
	Replaced = Cause(fetch.Replaced)
)

// A Gap describes upstream messages that a downlink will not get, or that it may have stored twice.
type Gap struct {
	Downlink string `json:"downlink"`
	From     string `json:"from"` // the upstream topic or subject
	Cause    Cause  `json:"cause"`
	Messages int64  `json:"messages,omitempty"` // 0 if unknown
	Filtered bool   `json:"filtered,omitempty"` // Messages includes those for other edges
}

func (g Gap) String() string {
	why := map[fetch.Cause]string{
		fetch.Deleted:  "the upstream deleted before they were fetched",
		fetch.Moved:    "its group had passed, because the group was reset or this edge was restored",
		fetch.Overflow: "came with QoS 0 while they could not be stored",
		fetch.TooLarge: "were larger than max_message, or had over 32 KiB of properties",
	}[fetch.Cause(g.Cause)]
	switch {
	case g.Cause == Cause(fetch.SessionLost):
		return fmt.Sprintf("downlink %s may have missed messages of %s: the server no longer had its session, "+
			"because that had expired, the server had lost it, or another client had used the client id", g.Downlink, g.From)
	case g.Cause == Cause(fetch.Redelivered):
		return fmt.Sprintf("downlink %s may have stored %d messages of %s twice: the server lacked their acknowledgements; "+
			"with QoS 2, only a server that restarts can cause that", g.Downlink, g.Messages, g.From)
	case g.Cause == Cause(fetch.Echoed):
		return fmt.Sprintf("downlink %s has delivered %d messages of %s that may be this edge's own, which the server sends back; "+
			"use MQTT 5, or a filter that leaves out what the edge publishes", g.Downlink, g.Messages, g.From)
	case g.Cause == Cause(fetch.Returned):
		return fmt.Sprintf("downlink %s has delivered %d messages of %s whose user properties name this edge, and forwards them nowhere; "+
			"they have come back in a circle, or a program has copied the properties, which 'metadata: false' avoids", g.Downlink, g.Messages, g.From)
	case g.Cause == Cause(fetch.Replayed):
		return fmt.Sprintf("downlink %s may have stored %d retained messages of %s twice: the server has sent them on a new connection, "+
			"and nothing tells whether they are new", g.Downlink, g.Messages, g.From)
	case g.Cause == Lost:
		return fmt.Sprintf("downlink %s may have missed messages of %s: the upstream has lost some that it had acknowledged, or was replaced; "+
			"any that it stores or releases again arrive twice", g.Downlink, g.From)
	case g.Cause == Replaced:
		return fmt.Sprintf("downlink %s has a new store, but its group had fetched messages of %s before; "+
			"if the old store had not forwarded them all, fetch them again with 'sluice group reset' at the upstream", g.Downlink, g.From)
	case g.Filtered:
		return fmt.Sprintf("downlink %s may have missed up to %d messages of %s that %s; it cannot tell how many had its tags", g.Downlink, g.Messages, g.From, why)
	}
	return fmt.Sprintf("downlink %s has missed %d messages of %s that %s", g.Downlink, g.Messages, g.From, why)
}

// Report makes a gap record for a local topic, and a problem. Both become durable no later than the next checkpoint.
func (s *Store) Report(topic string, g Gap) {
	skip := ingest.Skip{Topic: topic, Source: g.Downlink, Cause: string(g.Cause)}
	if !g.Filtered {
		skip.Messages = g.Messages
	}
	s.ledger.Skipped("downlink", skip)

	s.add(&s.content.Gaps, g)
}

// ReportRepeats makes a problem for messages that may be stored twice. It becomes durable at the next Flush.
func (s *Store) ReportRepeats(g Gap) { s.add(&s.content.Repeats, g) }

// add counts g in an equal entry of a list, or else appends it.
func (s *Store) add(list *[]Gap, g Gap) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(*list, func(known Gap) bool {
		known.Messages = g.Messages
		return known == g
	})
	if i >= 0 {
		(*list)[i].Messages += g.Messages
	} else {
		*list = append(*list, g)
	}
	s.saver.Changed()
}

// Problems returns the gaps and repeats that have not been dismissed. Unlike the store's list of losses, they follow a fail-over.
func (s *Store) Problems() []health.Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	var problems health.List
	for _, g := range s.content.Gaps {
		problems.Addf(downlinkGap, g.Downlink, "%s", g)
	}
	for _, g := range s.content.Repeats {
		problems.Addf(downlinkRepeats, g.Downlink, "%s", g)
	}
	return problems
}

// DismissProblems durably ends the problems of the downlink named subject, or all if that is empty.
func (s *Store) DismissProblems(subject string) (dismissed int, err error) {
	s.mu.Lock()
	for _, list := range []*[]Gap{&s.content.Gaps, &s.content.Repeats} {
		before := len(*list)
		*list = slices.DeleteFunc(*list, func(g Gap) bool { return subject == "" || subject == g.Downlink })
		dismissed += before - len(*list)
	}
	s.mu.Unlock()
	if dismissed == 0 {
		return 0, nil
	}
	return dismissed, s.saver.Save()
}
