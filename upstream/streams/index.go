package streams

import (
	"github.com/sluicemq/sluice/internal/text/glob"
	"github.com/sluicemq/sluice/protocol/message"
)

// An Index finds policies by topic and by name, at a cost that does not grow with their number.
type Index struct {
	policies []Policy
	names    map[string]bool
	patterns glob.List
	owners   []int // for each of the patterns, its position in policies
}

// Index returns the index of the configured and the built-in streams.
func (s Settings) Index() *Index {
	x := &Index{names: map[string]bool{}}
	x.add(&gapPolicy)
	for i := range s.Policies {
		x.add(&s.Policies[i])
	}
	if x.policies[len(x.policies)-1].Name != DefaultStream {
		x.add(&Policy{Name: DefaultStream})
	}
	return x
}

// add appends a policy. It has the topics that match its patterns, and the retry topics of the groups in RetainFor.
func (x *Index) add(p *Policy) {
	for _, pattern := range p.Topics {
		x.addPattern(pattern)
	}
	for _, group := range p.RetainFor {
		x.addPattern(message.RetryPrefix + group)
	}
	x.policies = append(x.policies, *p)
	x.names[p.Name] = true
}

func (x *Index) addPattern(pattern string) {
	x.patterns.Add(pattern)
	x.owners = append(x.owners, len(x.policies))
}

// Of returns the policy of a topic, without defaults.
func (x *Index) Of(topic string) Policy { return x.policies[x.position(topic)] }

// Has reports whether a stream has the name.
func (x *Index) Has(name string) bool { return x.names[name] }

// position returns where the first policy that has a topic is in x.policies. The last one is the default.
func (x *Index) position(topic string) int {
	if _, i := x.patterns.First(topic); i >= 0 {
		return x.owners[i]
	}
	return len(x.policies) - 1
}
