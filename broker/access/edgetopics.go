package access

import (
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/rights"
)

// An edgeRole has the access rules of one enrolled edge. Only its denials change.
type edgeRole struct {
	control       *Control
	edge          string
	send, receive []string // as an operator writes them
	pub, sub      ruleSet
	denials       denials
}

// edgeRoles has the latest role of each edge that has connected. The zero value is ready.
type edgeRoles struct {
	mu     sync.Mutex
	byEdge map[string]*edgeRole
}

// roleOf returns the current role of an edge. It allocates only if the topics have changed.
func (c *Control) roleOf(id *enroll.Identity) *edgeRole {
	c.roles.mu.Lock()
	defer c.roles.mu.Unlock()
	row := c.edges.Load().View().Get(id.Edge).withoutHosts()
	send, receive := row.Send.or(id.Send), row.Receive.or(id.Receive)
	r := c.roles.byEdge[id.Edge]
	if r == nil || !slices.Equal(r.send, send) || !slices.Equal(r.receive, receive) {
		if c.roles.byEdge == nil {
			c.roles.byEdge = map[string]*edgeRole{}
		}
		r = newRole(c, id.Edge, send, receive)
		c.roles.byEdge[id.Edge] = r
	}
	return r
}

// latest returns the role of an edge's last request, or nil.
func (all *edgeRoles) latest(edge string) *edgeRole {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byEdge[edge]
}

// A topicList is what an update has set. It may be empty, so a nil pointer stands for no update.
type topicList []string

// or returns the list if there is one, and else topics.
func (l *topicList) or(topics []string) []string {
	if l == nil {
		return topics
	}
	return *l
}

// replacedBy returns topics, or l if topics is nil.
func (l *topicList) replacedBy(topics []string) *topicList {
	if topics == nil {
		return l
	}
	return new(topicList(topics))
}

func newRole(c *Control, edge string, send, receive []string) *edgeRole {
	return &edgeRole{
		control: c, edge: edge, send: send, receive: receive,
		pub: topicRules(slices.Concat(send, []string{gapTopic, message.TopicTrace})), sub: topicRules(receive),
	}
}

func topicRule(text string) rule {
	text, deny := strings.CutPrefix(text, enroll.Except)
	name, prefix := strings.CutSuffix(text, "*")
	return rule{pattern: pattern{rights.Topic, name, prefix}, actions: rights.All, deny: deny}
}

func topicRules(topics []string) ruleSet {
	var rules []rule
	for _, text := range topics {
		rules = append(rules, topicRule(text))
	}
	return newRuleSet(rules)
}

// Allows reports whether a list of an edge's topics, as in a token, covers a topic.
func Allows(topics []string, topic string) bool {
	rules := topicRules(topics)
	return rules.grant(topic) != nil
}

// HasReceivers reports whether an enrolled edge may receive a topic. The channel is closed when the enrollments change.
func (c *Control) HasReceivers(topic string) (found bool, changed <-chan struct{}) {
	changed = c.digest.changes()
	for edge := range c.edges.Load().View().All() {
		if c.MayReceive(edge, topic) {
			return true, changed
		}
	}
	return false, changed
}

// MayReceive reports whether an edge is enrolled, is not revoked, and has a topic among those that it may consume.
func (c *Control) MayReceive(edge, topic string) bool {
	row := c.edges.Load().View().Get(edge)
	return slices.ContainsFunc(row.hosts(), func(host enrollment) bool {
		return !host.Revoked && Allows(row.Receive.or(strings.Fields(host.Receive)), topic)
	})
}

// grant returns the rule that allows a topic, or nil.
func (s *ruleSet) grant(topic string) *rule {
	if r := s.closest(rights.Topic, []byte(topic), rights.All, netip.Addr{}); r != nil && !r.deny {
		return r
	}
	return nil
}

// maySend needs a rule for a reserved topic that is meant for such topics: "commands-*" allows commands-7, but "*"
// and "c*" do not.
func (r *edgeRole) maySend(topic string) bool {
	by := r.pub.grant(topic)
	return by != nil && (!by.prefix || !r.isReserved(topic) || r.isReserved(by.name))
}

// mayReceive is like maySend. Another edge's own topic of commands needs a rule with its full name.
func (r *edgeRole) mayReceive(topic string) bool {
	by := r.sub.grant(topic)
	return by != nil && (!by.prefix || !r.isAnothers(topic) && (!isInternal(topic) || isInternal(by.name)))
}

// isAnothers reports whether a topic is commands-ID of another edge.
func (r *edgeRole) isAnothers(topic string) bool {
	other, ok := strings.CutPrefix(topic, enroll.CommandsOf)
	return ok && other != r.edge && r.control.isReceiver(other, topic)
}

// isReserved reports whether a wildcard does not let the edge send to a topic: edges must not command each other.
// What the edge itself receives shows which topics carry its fleet's commands.
func (r *edgeRole) isReserved(topic string) bool {
	own := r.sub.grant(topic)
	return isInternal(topic) || own != nil && own.name != "" || r.control.roster().reserved.grant(topic) != nil ||
		r.isCounterpart(topic, func(edge string) bool { return r.control.isReceiver(edge, topic) })
}

// isCounterpart reports whether a topic is one that the edge receives, with a chosen edge's id in place of its own.
func (r *edgeRole) isCounterpart(topic string, chosen func(edge string) bool) bool {
	for _, own := range r.sub.rules {
		for start := 0; start < len(own.name) && strings.HasPrefix(topic, own.name[:start]); start++ {
			rest, ok := strings.CutPrefix(own.name[start:], r.edge)
			for end := start + 1; ok && end <= len(topic); end++ {
				if (pattern{rights.Topic, rest, own.prefix}).covers(topicNamed(topic[end:])) && chosen(topic[start:end]) {
					return true
				}
			}
		}
	}
	return false
}

func topicNamed(name string) pattern { return pattern{on: rights.Topic, name: name} }

// isInternal reports whether a topic is the broker's own, or has the messages of other topics and edges.
func isInternal(topic string) bool {
	return message.IsSystemTopic(topic) || topic == gapTopic ||
		strings.HasPrefix(topic, message.RetryPrefix) || strings.HasPrefix(topic, message.DeadLetterPrefix)
}

// isReceiver reports whether a topic can have commands for an edge: it has, or has had, the right to receive it. The
// commands that wait must not go to the other edges when it loses that right.
func (c *Control) isReceiver(edge, topic string) bool {
	row := c.edges.Load().View().Get(edge)
	fits := func(text string) bool { return topicRule(text).covers(topicNamed(topic)) }
	for _, host := range row.hosts() {
		if host.reserves() || topic == enroll.CommandTopic {
			return true
		}
		for text := range strings.FieldsSeq(host.Receive) {
			if fits(text) {
				return true
			}
		}
	}
	return row != nil && slices.ContainsFunc(row.Received, fits)
}

// reserves reports whether a host has joined at a release in which a join took its topics from all wildcards, and made
// its id an address in all topics. That stays so, or other edges would gain rights by an upgrade.
func (e enrollment) reserves() bool { return e.Send == "" }
