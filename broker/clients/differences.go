package clients

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// subscriptionsDiffer is reported when a consumer group's members subscribe to different topics or tags, which is normal during a rolling change.
var subscriptionsDiffer = health.Kind{Code: "subscriptions-differ", Severity: health.Degraded,
	Fix: "Give all members the same subscriptions, or use separate groups. 'sluice group reset' delivers skipped messages."}

// A Filter is what one member wants of a topic. Tags are sorted, so equal filters have equal text.
type Filter struct{ Type, Expression string }

func filterOf(s *protocol.SubscriptionData) Filter {
	if s.ExpressionType != "" && s.ExpressionType != protocol.ExpressionTag {
		return Filter{s.ExpressionType, strings.TrimSpace(s.SubString)}
	}
	var tags []string
	for tag := range strings.SplitSeq(s.SubString, "||") {
		if tag = strings.TrimSpace(tag); tag != "" {
			tags = append(tags, tag)
		}
	}
	slices.Sort(tags)
	return Filter{protocol.ExpressionTag, cmp.Or(strings.Join(slices.Compact(tags), "||"), "*")}
}

// A variant is the subscriptions that some members of a group share, apart from retry topics.
type variant struct {
	filters map[string]Filter // by topic
	sum     uint64
	members int
}

var variantSeed = maphash.MakeSeed()

func newVariant(subs []protocol.SubscriptionData) *variant {
	v := &variant{filters: make(map[string]Filter, len(subs))}
	for i := range subs {
		if !strings.HasPrefix(subs[i].Topic, message.RetryPrefix) {
			v.filters[subs[i].Topic] = filterOf(&subs[i])
		}
	}
	for topic, f := range v.filters {
		v.sum += maphash.Comparable(variantSeed, [...]string{topic, f.Type, f.Expression})
	}
	return v
}

// setVariant records the subscriptions of a member; v is nil for one that leaves.
func (g *consumerGroup) setVariant(m *member, v *variant) {
	old := m.variant
	if v != nil {
		v = cmp.Or(g.variants[v.sum], v)
		g.variants[v.sum] = v
		v.members++
	}
	if old != nil {
		if old.members--; old.members == 0 {
			delete(g.variants, old.sum)
		}
	}
	if m.variant = v; v != old {
		g.difference = g.findDifference()
	}
}

// findDifference describes a difference between members that can keep messages from the group, or returns "".
func (g *consumerGroup) findDifference() string {
	if len(g.variants) < 2 || g.view.MessageModel == protocol.Broadcasting {
		return ""
	}
	first, subscribers := map[string]Filter{}, map[string]int{}
	for _, sum := range slices.Sorted(maps.Keys(g.variants)) {
		for topic, f := range g.variants[sum].filters {
			if other, ok := first[topic]; ok && other != f {
				return fmt.Sprintf("members subscribe to topic %s with %.100q and with %.100q, so messages that only some of them want are skipped",
					topic, other.Expression, f.Expression)
			}
			first[topic] = f
			subscribers[topic]++
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(subscribers)) {
		if subscribers[topic] < len(g.variants) && g.view.ConsumeType == protocol.ConsumePassively { // the others may choose their queues
			return fmt.Sprintf("only some members subscribe to topic %s, so Apache's clients and older SDKs leave some of its queues unread", topic)
		}
	}
	return ""
}

// Subscribers is Members without those that are known not to subscribe to a topic. difference is "" unless the
// members' subscriptions differ.
func (t *Table) Subscribers(group, topic string) (ids []string, difference string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	g := t.consumers[group]
	if g == nil {
		return nil, ""
	}
	retry := strings.HasPrefix(topic, message.RetryPrefix)
	for _, m := range g.members {
		if retry || m.variant == nil || m.variant.filters[topic] != (Filter{}) {
			ids = append(ids, m.clientID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), g.difference
}

// FilterOf returns what the member on a connection wants of a topic, if it has said so.
func (t *Table) FilterOf(c Conn, group, topic string) (f Filter, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if g := t.consumers[group]; g != nil {
		if m := g.members[c.ID()]; m != nil && m.variant != nil {
			f, ok = m.variant.filters[topic]
		}
	}
	return f, ok
}

// Problems returns the groups whose members subscribe differently.
func (t *Table) Problems() []health.Problem {
	t.mu.RLock()
	defer t.mu.RUnlock()
	var found health.List
	for name, g := range t.consumers {
		if g.difference != "" {
			found.Addf(subscriptionsDiffer, name, "group %s: %s", name, g.difference)
		}
	}
	slices.SortFunc(found, func(a, b health.Problem) int { return cmp.Compare(a.Subject, b.Subject) })
	return found
}
