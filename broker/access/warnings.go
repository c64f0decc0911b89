package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/rights"
)

// maxWarnings bounds the lines of one remark.
const maxWarnings = 20

// warnings say why a change that has been saved may not do what its author expects. A success has them in its
// remark, one on each line, which Apache's tools ignore.
type warnings []string

func (w *warnings) addf(format string, args ...any) {
	if len(*w) == maxWarnings {
		return
	}
	if text := fmt.Sprintf(format, args...); !slices.Contains(*w, text) {
		*w = append(*w, text)
	}
}

func (w warnings) remark() string { return strings.Join(w, "\n") }

// actionsOn are the actions that clients and operators need on each kind of resource. Kind 0 is that of "*".
var actionsOn = [...]rights.Actions{
	0:              rights.All,
	rights.Cluster: rights.Update | rights.Get | rights.List,
	rights.Topic:   rights.All &^ rights.List,
	rights.Group:   rights.All &^ (rights.List | rights.Pub),
}

func actionList(a rights.Actions) string { return strings.ToLower(strings.Join(shownActions(a), ",")) }

// userWarnings returns the warnings about the change of a user from old to u, which is nil for a deletion.
func userWarnings(s Settings, old, u *user) (w warnings) {
	if old == nil {
		return nil
	}
	configured := slices.ContainsFunc(s.Supers, func(l Login) bool { return l.Name == old.name })
	switch {
	case !configured:
	case u == nil || u.disabled || !u.super:
		w.addf("the configuration names %s in access.admin or access.inner; name servers reject the brokers and gateways that sign as this user", old.name)
	case u.password != old.password && sumOf(u.password) != u.configured:
		w.addf("servers can still sign with the old password of %s; also change it in access.admin or access.inner on each host", u.name)
	}
	if u != nil && u.super && !old.super && !u.rules.empty() {
		w.addf("the rules of %s no longer apply, because a super user may do everything", u.name)
	}
	return w
}

// ruleWarnings returns the warnings about the rules in added, which u now has.
func ruleWarnings(s Settings, cluster string, u *user, added rulebook) (w warnings) {
	switch {
	case u.super:
		w.addf("rules have no effect on %s, because a super user may do everything", u.name)
	case !s.Authentication:
		w.addf("access.authentication and access.authorization are off, so rules apply only to administrative requests from other hosts")
	case !s.Authorization:
		w.addf("rules have no effect while access.authorization is off")
	case u.disabled:
		w.addf("%s is disabled, and can do nothing until it is enabled", u.name)
	}
	rules := slices.Concat(added.custom.rules, added.fallback.rules)
	w.aboutActions(rules)
	for i := range rules {
		w.aboutName(&rules[i], cluster, u)
	}
	for i := range u.rules.custom.rules {
		w.aboutOverlap(&u.rules.custom.rules[i], &u.rules, &added)
	}
	return w
}

// aboutActions warns of a rule without any action that applies to it, and of an action that applies to none of the
// rules. One grant often gives the same actions on a topic and a group, which is fine.
func (w *warnings) aboutActions(rules []rule) {
	var named, used rights.Actions
	for _, r := range rules {
		if r.actions&actionsOn[r.on] == 0 {
			w.addf("%s has no effect on %s, which takes %s", actionList(r.actions), r.pattern, actionList(actionsOn[r.on]))
		} else if r.actions != rights.All {
			named, used = named|r.actions, used|r.actions&actionsOn[r.on]
		}
	}
	if unused := named &^ used; unused != 0 {
		w.addf("%s has no effect on any of these resources", actionList(unused))
	}
}

// aboutName warns of a rule for a name that checks do not ask for.
func (w *warnings) aboutName(r *rule, cluster string, u *user) {
	readsOtherTopics := func(other rule) bool {
		return !other.deny && other.actions&reading != 0 && (other.on == 0 || other.on == rights.Topic && !holdsCopies([]byte(other.name)))
	}
	switch {
	case r.on == rights.Cluster && !r.covers(pattern{rights.Cluster, cluster, false}):
		w.addf("%s has no effect here, because this server's cluster is %s", r.pattern, cluster)
	case r.on != rights.Topic:
	case strings.HasPrefix(r.name, message.RetryPrefix):
		w.addf("%s has no effect: a retry topic follows the rules of its group, and of each message's own topic", r.pattern)
	case r.name == message.TopicAutoCreate && !r.prefix && r.actions&^(rights.Pub|rights.Sub) == 0:
		w.addf("%s has no effect on new topics: a user that may send to a topic creates it with its first message", r.pattern)
	case !r.deny && r.actions&reading != 0 && holdsCopies([]byte(r.name)) &&
		!slices.ContainsFunc(u.rules.custom.rules, readsOtherTopics) && !slices.ContainsFunc(u.rules.fallback.rules, readsOtherTopics):
		w.addf("%s gives no message without sub or get on the topic that it comes from", r.pattern)
	}
}

// aboutOverlap warns if a rule that allows and a wider one interact in a way that is easy to miss. One of them must be in added.
func (w *warnings) aboutOverlap(r *rule, all, added *rulebook) {
	if r.deny {
		return
	}
	for action := rights.Pub; action&rights.All != 0; action <<= 1 {
		wider := all.wider(r.pattern, action&actionsOn[r.on])
		if wider == nil || !added.has(wider.pattern) && !added.has(r.pattern) {
			continue
		}
		switch left := wider.actions & actionsOn[r.on] &^ r.actions; {
		case wider.deny && r.actions&action != 0 && added.has(wider.pattern):
			w.addf("the denial of %s does not cover %s, whose rule is more specific", wider.pattern, r.pattern)
		case wider.deny:
		case left&action != 0:
			w.addf("%s still allows %s on %s; a rule decides only on the actions that it names, so deny the others", wider.pattern, actionList(left), r.pattern)
		case len(r.sources) > 0 && !slices.Equal(r.sources, wider.sources):
			w.addf("%s still allows %s from other addresses", wider.pattern, r.pattern)
		case left == 0 && r.actions&actionsOn[r.on]&^wider.actions == 0 && slices.Equal(r.sources, wider.sources) && added.has(r.pattern):
			w.addf("%s adds nothing, and %s stays in force", r.pattern, wider.pattern)
		}
	}
}
