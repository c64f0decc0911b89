package access

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
)

// A pattern is what a rule is about: everything, all resources of a kind, those whose names
// begin with a text, or one.
type pattern struct {
	on     rights.Resource // 0: of any kind
	name   string
	prefix bool // name is how names begin; "" fits all
}

// covers reports whether p fits everything that q fits.
func (p pattern) covers(q pattern) bool {
	return p.on == 0 || p == q || p.on == q.on && p.prefix && strings.HasPrefix(q.name, p.name)
}

// String is the pattern as rules are written.
func (p pattern) String() string {
	switch {
	case p.on == 0:
		return "*"
	case p.prefix:
		return p.on.String() + ":" + p.name + "*"
	}
	return p.on.String() + ":" + p.name
}

// maxSources bounds the addresses and networks of one rule: each request may be compared with all.
const maxSources = 1024

// maxName bounds the names of users and in rules, in bytes.
const maxName = 255

// parsePattern reads "*", "Topic:*", "Topic:orders*" and "Topic:orders", kinds in any case.
func parsePattern(text string) (pattern, error) {
	if text == "*" {
		return pattern{}, nil
	}
	kind, name, found := strings.Cut(text, ":")
	for _, on := range []rights.Resource{rights.Cluster, rights.Topic, rights.Group} {
		if !found || !strings.EqualFold(kind, on.String()) {
			continue
		}
		name, prefix := strings.CutSuffix(name, "*")
		if name == "" && !prefix || strings.Contains(name, "*") || checkText(name) != nil {
			return pattern{}, fmt.Errorf("resource %.64q: want a name, with * at its end or not at all", text)
		}
		return pattern{on, name, prefix}, nil
	}
	return pattern{}, fmt.Errorf("resource %.64q: want *, Topic:name, Group:name or Cluster:name", text)
}

// checkText refuses names that would not come through a header or a line of a log.
func checkText(name string) error {
	if len(name) > maxName {
		return fmt.Errorf("the name %.64q… has %d bytes, at most %d are allowed", name, len(name), maxName)
	}
	if i := strings.IndexFunc(name, func(r rune) bool { return r < ' ' || r == 0x7F || r == '\uFFFD' }); i >= 0 {
		return fmt.Errorf("the name %.64q has a character that is not allowed", name)
	}
	return nil
}

// actionNames are Apache's, in the order of their bits.
var actionNames = [...]string{"Pub", "Sub", "Create", "Update", "Delete", "Get", "List"}

func parseActions(names []string) (rights.Actions, error) {
	var all rights.Actions
	for _, name := range names {
		i := slices.IndexFunc(actionNames[:], func(known string) bool { return strings.EqualFold(name, known) })
		switch {
		case strings.EqualFold(name, "All"):
			all |= rights.All
		case i < 0:
			return 0, fmt.Errorf("action %.64q: want All or some of %s", name, strings.Join(actionNames[:], ", "))
		default:
			all |= 1 << i
		}
	}
	if all == 0 {
		return 0, fmt.Errorf("a rule needs at least one action")
	}
	return all, nil
}

func shownActions(a rights.Actions) []string {
	if a == rights.All {
		return []string{"All"}
	}
	var names []string
	for i, name := range actionNames {
		if a&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// A rule allows or denies actions on what fits its pattern, for requests from some addresses.
type rule struct {
	pattern
	actions rights.Actions
	sources []netip.Prefix // none: from everywhere
	deny    bool
}

func parseRule(e protocol.PolicyEntryInfo) (r rule, err error) {
	if r.pattern, err = parsePattern(e.Resource); err != nil {
		return r, err
	}
	if r.actions, err = parseActions(e.Actions); err != nil {
		return r, err
	}
	if len(e.SourceIPs) > maxSources {
		return r, fmt.Errorf("a rule for %d sources, but the limit is %d; list networks such as 10.0.0.0/8 instead", len(e.SourceIPs), maxSources)
	}
	for _, text := range e.SourceIPs {
		source, err := parseSource(text)
		if err != nil {
			return r, err
		}
		r.sources = append(r.sources, source)
	}
	r.deny = strings.EqualFold(e.Decision, "Deny")
	if !r.deny && !strings.EqualFold(e.Decision, "Allow") {
		return r, fmt.Errorf("decision %.64q: want Allow or Deny", e.Decision)
	}
	return r, nil
}

// parseSource reads an address or a network.
func parseSource(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil && address.Zone() == "" {
		address = address.Unmap()
		return netip.PrefixFrom(address, address.BitLen()), nil
	}
	if network, err := netip.ParsePrefix(text); err == nil {
		if a := network.Addr(); a.Is4In6() && network.Bits() >= 96 { // connections have the short form
			network = netip.PrefixFrom(a.Unmap(), network.Bits()-96)
		}
		return network.Masked(), nil
	}
	return netip.Prefix{}, fmt.Errorf("source %.64q: want an address or a network such as 10.0.0.0/8", text)
}

// info is the rule as requests have it.
func (r *rule) info() protocol.PolicyEntryInfo {
	e := protocol.PolicyEntryInfo{Resource: r.String(), Actions: shownActions(r.actions), Decision: "Allow"}
	if r.deny {
		e.Decision = "Deny"
	}
	for _, source := range r.sources {
		if source.IsSingleIP() {
			e.SourceIPs = append(e.SourceIPs, source.Addr().String())
		} else {
			e.SourceIPs = append(e.SourceIPs, source.String())
		}
	}
	return e
}

// applies reports whether r decides on one of the actions for a request from an address.
func (r *rule) applies(actions rights.Actions, from netip.Addr) bool {
	return r.actions&actions != 0 &&
		(len(r.sources) == 0 || slices.ContainsFunc(r.sources, func(s netip.Prefix) bool { return s.Contains(from.WithZone("")) }))
}
