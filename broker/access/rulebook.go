package access

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
)

// A ruleSet has at most one rule for each pattern. It never changes.
type ruleSet struct {
	rules   []rule // in the order in which their patterns were first granted
	index   map[pattern]int
	lengths []int // of the prefixes, ascending
}

// newRuleSet indexes rules. Of those with the same pattern, the last counts.
func newRuleSet(rules []rule) (s ruleSet) {
	if len(rules) > 0 {
		s.index = make(map[pattern]int, len(rules))
	}
	for _, r := range rules {
		if i, ok := s.index[r.pattern]; ok {
			s.rules[i] = r
			continue
		}
		s.index[r.pattern], s.rules = len(s.rules), append(s.rules, r)
		if i, found := slices.BinarySearch(s.lengths, len(r.name)); r.prefix && !found {
			s.lengths = slices.Insert(s.lengths, i, len(r.name))
		}
	}
	return s
}

// closest returns the most specific rule that applies, or nil: the one for the name, for its longest prefix, or
// for everything. It makes at most one lookup for each byte of the name, however many rules there are.
func (s *ruleSet) closest(on rights.Resource, name []byte, actions rights.Actions, from netip.Addr) *rule {
	if i, ok := s.index[pattern{on, string(name), false}]; ok && s.rules[i].applies(actions, from) {
		return &s.rules[i]
	}
	fitting, _ := slices.BinarySearch(s.lengths, len(name)+1)
	for _, n := range slices.Backward(s.lengths[:fitting]) {
		if i, ok := s.index[pattern{on, string(name[:n]), true}]; ok && s.rules[i].applies(actions, from) {
			return &s.rules[i]
		}
	}
	if i, ok := s.index[pattern{}]; ok && s.rules[i].applies(actions, from) {
		return &s.rules[i]
	}
	return nil
}

// A rulebook has all rules of one user. It never changes.
type rulebook struct{ custom, fallback ruleSet }

// allows returns the verdict of the closest custom rule, or else of the closest fallback. Without either it denies.
func (b *rulebook) allows(on rights.Resource, name []byte, actions rights.Actions, from netip.Addr) bool {
	r := b.custom.closest(on, name, actions, from)
	if r == nil {
		r = b.fallback.closest(on, name, actions, from)
	}
	return r != nil && !r.deny
}

// wider returns the rule for an action that decides on p if p's own custom rule does not, or nil.
func (b *rulebook) wider(p pattern, action rights.Actions) *rule {
	for _, s := range []*ruleSet{&b.custom, &b.fallback} {
		candidates := []pattern{p}
		for _, n := range slices.Backward(s.lengths) {
			if n <= len(p.name) {
				candidates = append(candidates, pattern{p.on, p.name[:n], true})
			}
		}
		for _, c := range append(candidates, pattern{}) {
			if i, ok := s.index[c]; ok && s.rules[i].actions&action != 0 && (c != p || s == &b.fallback) {
				return &s.rules[i]
			}
		}
	}
	return nil
}

// has reports whether there is a rule for a pattern.
func (b *rulebook) has(p pattern) bool {
	_, custom := b.custom.index[p]
	_, fallback := b.fallback.index[p]
	return custom || fallback
}

// parsePolicies reads the policies of a request or of the table.
func parsePolicies(policies []protocol.PolicyInfo) (rulebook, error) {
	var custom, fallback []rule
	for _, p := range policies {
		rules := &custom
		switch {
		case strings.EqualFold(p.PolicyType, "Default"):
			rules = &fallback
		case p.PolicyType != "" && !strings.EqualFold(p.PolicyType, "Custom"):
			return rulebook{}, fmt.Errorf("policy type %.64q: want Custom or Default", p.PolicyType)
		}
		for _, e := range p.Entries {
			r, err := parseRule(e)
			if err != nil {
				return rulebook{}, err
			}
			*rules = append(*rules, r)
		}
	}
	return rulebook{newRuleSet(custom), newRuleSet(fallback)}, nil
}

// with returns b with the rules of more in it.
func (b rulebook) with(more rulebook) rulebook {
	return rulebook{
		newRuleSet(slices.Concat(b.custom.rules, more.custom.rules)),
		newRuleSet(slices.Concat(b.fallback.rules, more.fallback.rules)),
	}
}

// without returns b without the rule for one pattern.
func (b rulebook) without(p pattern, fallback bool) rulebook {
	set := &b.custom
	if fallback {
		set = &b.fallback
	}
	*set = newRuleSet(slices.DeleteFunc(slices.Clone(set.rules), func(r rule) bool { return r.pattern == p }))
	return b
}

func (b *rulebook) len() int { return len(b.custom.rules) + len(b.fallback.rules) }

func (b *rulebook) empty() bool { return b.len() == 0 }

// policies returns the rules whose resource contains filter, as requests and the table have them.
func (b *rulebook) policies(filter string) []protocol.PolicyInfo {
	var all []protocol.PolicyInfo
	for i, rules := range [][]rule{b.custom.rules, b.fallback.rules} {
		p := protocol.PolicyInfo{PolicyType: [...]string{"Custom", "Default"}[i]}
		for j := range rules {
			if strings.Contains(rules[j].String(), filter) {
				p.Entries = append(p.Entries, rules[j].info())
			}
		}
		if len(p.Entries) > 0 {
			all = append(all, p)
		}
	}
	return all
}
