package lanes

import (
	"bytes"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
)

// PropertyLocal marks a record that is only for local consumers. No lane forwards or counts it.
const PropertyLocal = "SLUICE_LOCAL"

// Forwarded says whether a topic's messages go upstream at all: system, retry and dead-letter
// topics are local matters, except for traces.
func Forwarded(topic string) bool {
	return (!message.IsSystemTopic(topic) || topic == message.TopicTrace) && !strings.HasPrefix(topic, message.RetryPrefix) &&
		!strings.HasPrefix(topic, message.DeadLetterPrefix)
}

func localOnly(properties []byte) bool {
	_, ok := message.Property(properties, PropertyLocal)
	return ok
}

// A rule is a Rule with its texts parsed.
type rule struct {
	lanerule.Rule
	lanerule.Compiled

	formerNames []string // of the upstream, which messages from its downlinks may still carry
	brokerID    string   // see Broker.ID
}

func compileRule(r lanerule.Rule) (*rule, error) {
	compiled, err := r.Compile()
	return &rule{Rule: r, Compiled: compiled}, err
}

// wants tells whether a message is to be forwarded.
func (r *rule) wants(m *message.Message) bool { return r.wantsContent(m.Properties, bodyfield.Of(m)) }

func (r *rule) wantsContent(properties []byte, body bodyfield.Body) bool {
	return r.admits(properties) && r.Selects(properties, body)
}

// mayWant is wants for a message whose body is not known.
func (r *rule) mayWant(properties []byte) bool {
	return r.admits(properties) && r.MaySelect(properties)
}

// admits reports whether a message may go to the rule's upstreams at all.
func (r *rule) admits(properties []byte) bool {
	if !bytes.Contains(properties, []byte("SLUICE_")) {
		return true
	}
	from, down := message.Property(properties, origin.PropertyFrom)
	cameFromThere := down && (string(from) == r.Upstream || slices.Contains(r.Failover, string(from)) || slices.Contains(r.formerNames, string(from)))
	return !localOnly(properties) && !hasReturned(properties, r.brokerID) && !cameFromThere
}

type rules []*rule

// of returns the rules that count for a topic, one for each upstream.
func (rs rules) of(topic string) (found rules) {
	if !Forwarded(topic) {
		return nil
	}
	for _, r := range rs {
		switch {
		case found.to(r.Upstream) != nil, r.brokerID != "" && StaysInBroker(topic):
		case forward.Implicit(topic):
			found = append(found, &rule{Rule: lanerule.Rule{Upstream: r.Upstream, Failover: r.Failover}, brokerID: r.brokerID})
		case r.Matches(topic):
			found = append(found, r)
		}
	}
	return found
}

func (rs rules) to(upstream string) *rule {
	for _, r := range rs {
		if r.Upstream == upstream {
			return r
		}
	}
	return nil
}

// join tells whether there is a lane from a topic to an upstream.
func (rs rules) join(upstream, topic string) bool { return rs.of(topic).to(upstream) != nil }
