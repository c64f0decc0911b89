package streams

import (
	"cmp"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/deletion"
)

// A dropRule is the part of a policy that drops undelivered messages. Limits that are not set are deletion.Unlimited.
type dropRule struct {
	lifetime              time.Duration
	maxBytes, maxMessages int64
	sheds                 bool // a full store takes the oldest messages
}

var dropsNothing = dropRule{lifetime: deletion.Unlimited, maxBytes: deletion.Unlimited, maxMessages: deletion.Unlimited}

func (p *Policy) dropRule() dropRule {
	lifetime, _ := p.lifetime()
	rule := dropsNothing
	rule.lifetime = cmp.Or(lifetime, rule.lifetime)
	if p.WhenFull == DropOldest {
		// Without max_bytes only the store's limit applies, on which the spool agrees with its peers.
		rule.maxBytes, rule.maxMessages, rule.sheds = cmp.Or(p.MaxBytes, rule.maxBytes), cmp.Or(p.MaxMessages, rule.maxMessages), true
	}
	return rule
}

// and returns the rule that drops only what both do.
func (r dropRule) and(o dropRule) dropRule {
	return dropRule{max(r.lifetime, o.lifetime), max(r.maxBytes, o.maxBytes), max(r.maxMessages, o.maxMessages), r.sheds && o.sheds}
}

// limits returns a policy with the rule's size limits.
func (r dropRule) limits() *Policy { return &Policy{MaxBytes: r.maxBytes, MaxMessages: r.maxMessages} }

// agreed returns how far both a stream's policy and a majority of the replicas drop its messages.
func (t *Table) agreed(s *Stream) dropRule {
	own := s.Policy().dropRule()
	if t.o.Peers == nil {
		return own
	}
	peers, waiting := t.o.Peers()
	if waiting {
		return dropsNothing
	}
	rules, topics := []dropRule{own}, t.topicsHeld(s)
	l := t.layout.Load()
	draining := slices.Contains(l.streams[len(l.policies):], s)
	for _, peer := range peers {
		index := peer.Index()
		if draining && !index.Has(s.Policy().Name) { // as master it would read the same policy from the ledger
			rules = append(rules, own)
		} else {
			rules = append(rules, index.dropRule(topics))
		}
	}
	return own.and(majorityRule(rules))
}

// dropRule returns the rule that drops only what the policies do in all of the topics. A peer may assign
// them to other streams than this replica does.
func (x *Index) dropRule(topics []string) dropRule {
	rule := dropRule{sheds: true}
	if len(topics) == 0 {
		return dropsNothing
	}
	for _, topic := range topics {
		rule = rule.and(x.policies[x.position(topic)].dropRule())
	}
	return rule
}

func majorityRule(rules []dropRule) dropRule {
	var lifetimes []time.Duration
	var bytes, messages []int64
	shedding := 0
	for _, r := range rules {
		lifetimes, bytes, messages = append(lifetimes, r.lifetime), append(bytes, r.maxBytes), append(messages, r.maxMessages)
		if r.sheds {
			shedding++
		}
	}
	return dropRule{deletion.Majority(lifetimes), deletion.Majority(bytes), deletion.Majority(messages), 2*shedding > len(rules)}
}
