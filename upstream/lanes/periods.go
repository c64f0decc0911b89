package lanes

import (
	"crypto/sha256"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
)

// This file keeps the history of how an upstream with forward.Sharing has stored messages. Its cursor at the receiver
// says only that it has stored them, and not as what.

// A period is a time in which an upstream had the same session and routes.
type period struct {
	Session string        `json:"session"` // forward.Sharing.Session
	Routes  []periodRoute `json:"routes"`
	// Until is where the spool's log ended when the next period was in force, or stillOpen.
	Until int64 `json:"until"`
}

type periodRoute struct {
	Topics    []string `json:"topics"`
	Transform string   `json:"transform"` // from transformDigest
}

const (
	stillOpen = math.MaxInt64
	// maxPeriods bounds record.Periods. Earlier messages count as stored in an unknown way.
	maxPeriods = 64
)

// transformDigest identifies what a rule makes of a message.
func transformDigest(r *lanerule.Rule) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q%q%q", r.Rename, r.Body, r.Set, r.Remove))
	return fmt.Sprintf("%x", sum[:8])
}

// rememberSharing records the routes that the named upstream has in the settings.
func (r *record) rememberSharing(name string, sharing *forward.Sharing, to Settings) {
	now := period{Session: sharing.Session, Until: stillOpen}
	for _, rule := range to.Rules {
		if rule.Upstream != name {
			continue
		}
		now.Routes = append(now.Routes, periodRoute{rule.Topics, transformDigest(&rule)})
		r.Failovers = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Failovers, rule.Failover))))
		for _, other := range to.Rules {
			if other.Upstream != name && mayOverlap(&rule, &other) && sharing.SameTarget(destinationOf(to.Upstreams[other.Upstream])) {
				r.Parallel = true
				r.Failovers = slices.DeleteFunc(r.Failovers, func(failover string) bool { return failover == other.Upstream })
			}
		}
	}
	if n := len(r.Periods); len(now.Routes) > 0 && (n == 0 || !reflect.DeepEqual(r.Periods[n-1], now)) {
		r.Periods = append(slices.Clip(r.Periods), now)
	}
}

// mayOverlap reports whether two rules can match one topic. It assumes that of any two that have wildcards.
func mayOverlap(a, b *lanerule.Rule) bool {
	hasWildcard := func(pattern string) bool { return strings.Contains(pattern, "*") }
	return slices.ContainsFunc(a.Topics, b.Matches) || slices.ContainsFunc(b.Topics, a.Matches) ||
		slices.ContainsFunc(a.Topics, hasWildcard) && slices.ContainsFunc(b.Topics, hasWildcard)
}

// closePeriods ends all but the last period of each upstream, once no new batch follows the former settings.
func (all records) closePeriods(logEnd int64) {
	for name, r := range all {
		r.Periods = slices.Clone(r.Periods[max(len(r.Periods)-maxPeriods, 0):])
		for i := range len(r.Periods) - 1 {
			r.Periods[i].Until = min(r.Periods[i].Until, logEnd)
		}
		if len(r.Periods) == maxPeriods {
			r.Periods[0].Session = "unknown"
			r.Periods[0].Routes = []periodRoute{{Topics: []string{"*"}}}
		}
		all[name] = r
	}
}

// storedLike reports whether the upstream has made the same of a topic's messages, from a log offset on, as a rule does
// in a session. Any later period may have delivered them.
func (r record) storedLike(rule *rule, session, topic string, logOffset int64) bool {
	return !slices.ContainsFunc(r.Periods, func(p period) bool {
		if logOffset >= p.Until {
			return false
		}
		if forward.Implicit(topic) { // it follows any route, unchanged
			return p.Session != session
		}
		i := slices.IndexFunc(p.Routes, func(route periodRoute) bool { return filterUse{Topics: route.Topics}.matches(topic) })
		return i >= 0 && (p.Session != session || p.Routes[i].Transform != transformDigest(&rule.Rule))
	})
}
