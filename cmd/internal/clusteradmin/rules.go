package clusteradmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

const subjectPrefix = "User:"

// ErrRuleConflict is returned for a grant that cannot be added to the rule that its resource already has.
var ErrRuleConflict = errors.New("already has a rule with another decision or other sources")

// A Rule allows or denies a user some actions on a resource. If servers disagree about it, each version is one Rule.
type Rule struct {
	User     string   `json:"user"`
	Resource string   `json:"resource"`
	Actions  []string `json:"actions"`
	Decision string   `json:"decision"` // Allow or Deny
	Sources  []string `json:"sources"`  // empty for any address
	Policy   string   `json:"policy"`   // Custom, or Default for a rule that applies only if no custom one matches
	Servers  []string `json:"servers"`
}

const customPolicy = "Custom"

func (s server) rulesIn(acl protocol.ACLInfo) (rules []Rule) {
	for _, policy := range acl.Policies {
		for _, e := range policy.Entries {
			sources, err := ParseSources(e.SourceIPs)
			if err != nil { // shown as the server has them
				sources = e.SourceIPs
			}
			rules = append(rules, Rule{
				User: strings.TrimPrefix(acl.Subject, subjectPrefix), Resource: e.Resource, Actions: normalActions(e.Actions),
				Decision: e.Decision, Sources: sources, Policy: cmp.Or(policy.PolicyType, customPolicy), Servers: []string{s.name},
			})
		}
	}
	return rules
}

// rules returns the rules of one user, or of all if user is empty.
func (s server) rules(ctx context.Context, user string) (rules []Rule, err error) {
	acls, err := get[[]protocol.ACLInfo](ctx, s, protocol.AuthListACL, &protocol.ListACLsRequest{SubjectFilter: user})
	for _, acl := range acls {
		if user == "" || acl.Subject == subjectPrefix+user { // the filter matches parts of names
			rules = append(rules, s.rulesIn(acl)...)
		}
	}
	return rules, err
}

// Rules returns the rules of one user, or of all if user is empty, by user and resource.
func (a *Admin) Rules(ctx context.Context, user string) ([]Rule, error) {
	lists, err := collect(a.servers, func(s server) ([]Rule, error) {
		rules, err := s.rules(ctx, user)
		return rules, s.failed(err)
	})
	rules := mergeServers(slices.Concat(lists...), func(r *Rule) (string, *[]string) {
		return fmt.Sprintf("%q %q %q %q %q %q", r.User, r.Resource, r.Actions, r.Decision, r.Sources, r.Policy), &r.Servers
	})
	slices.SortStableFunc(rules, func(a, b Rule) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Resource, b.Resource))
	})
	return rules, err
}

// A Grant adds actions to a user's rules. Its lists come from ParseResource, ParseActions and ParseSources.
type Grant struct {
	User                        string
	Resources, Actions, Sources []string
	Deny                        bool
	Replace                     bool // replace the rules that the resources have, instead of adding to them
	implied                     bool // a conflicting rule stays, and is no error
}

// ImpliedGrant returns the rules that an application needs beside those for its topics: to send traces, and for a
// consumer to reply to requests.
func (a *Admin) ImpliedGrant(user string, consumes bool) Grant {
	g := Grant{User: user, Resources: []string{"Topic:" + message.TopicTrace}, Actions: []string{"Pub"}, implied: true}
	if consumes {
		for _, cluster := range a.clusters {
			g.Resources = append(g.Resources, "Topic:"+cluster+message.ReplyTopicSuffix)
		}
	}
	return g
}

// Grant applies g. A server keeps one rule for each user and resource. It also gets the rules that it already
// has, so that it repeats its warnings.
func (a *Admin) Grant(ctx context.Context, g Grant) ([]Change, error) {
	return a.change(nil, func(s server) (bool, error) {
		if exists, err := s.hasUser(ctx, g.User); !exists {
			return false, cmp.Or(err, errNoUser(g.User))
		}
		return s.grant(ctx, g)
	})
}

func (s server) grant(ctx context.Context, g Grant) (changed bool, err error) {
	old, err := s.rules(ctx, g.User)
	if err != nil {
		return false, err
	}
	entries, changes, err := g.entries(old)
	if err != nil || len(entries) == 0 {
		return false, err
	}
	acl := protocol.ACLInfo{Subject: subjectPrefix + g.User, Policies: []protocol.PolicyInfo{{PolicyType: customPolicy, Entries: entries}}}
	return changes, put(ctx, s, protocol.AuthCreateACL, &protocol.ACLRequest{Subject: acl.Subject}, acl)
}

// entries returns the rules of the grant's resources after it, and whether any differs from the user's old ones.
func (g Grant) entries(old []Rule) (entries []protocol.PolicyEntryInfo, changes bool, err error) {
	for _, resource := range g.Resources {
		e := protocol.PolicyEntryInfo{Resource: resource, Actions: g.Actions, SourceIPs: g.Sources, Decision: "Allow"}
		if g.Deny {
			e.Decision = "Deny"
		}
		if i := slices.IndexFunc(old, func(r Rule) bool { return r.Resource == resource && r.Policy == customPolicy }); i >= 0 {
			compatible := old[i].Decision == e.Decision && slices.Equal(old[i].Sources, e.SourceIPs)
			if g.implied && !compatible {
				continue
			}
			if !g.Replace {
				if !compatible {
					return nil, false, fmt.Errorf("%s %w", resource, ErrRuleConflict)
				}
				e.Actions = normalActions(slices.Concat(old[i].Actions, e.Actions))
			}
			changes = changes || !compatible || !slices.Equal(old[i].Actions, e.Actions)
		} else {
			changes = true
		}
		entries = append(entries, e)
	}
	return entries, changes, nil
}

// RulesFor returns a user's rules for the given resources, or for all if there are none. It returns an error
// unless each resource has a rule on some server.
func (a *Admin) RulesFor(ctx context.Context, user string, resources []string) ([]Rule, error) {
	rules, unreachable := a.Rules(ctx, user)
	for _, resource := range resources {
		if !slices.ContainsFunc(rules, func(r Rule) bool { return r.Resource == resource }) {
			return nil, errors.Join(fmt.Errorf("user %q has no rule for %s", user, resource), unreachable)
		}
	}
	if len(rules) == 0 {
		return nil, errors.Join(fmt.Errorf("user %q has no rules", user), unreachable)
	}
	return onlyResources(rules, resources), nil
}

func onlyResources(rules []Rule, resources []string) []Rule {
	return slices.DeleteFunc(rules, func(r Rule) bool { return len(resources) > 0 && !slices.Contains(resources, r.Resource) })
}

// Revoke deletes a user's rules for the given resources, or for all if there are none.
func (a *Admin) Revoke(ctx context.Context, user string, resources []string) ([]Change, error) {
	return a.change(nil, func(s server) (bool, error) {
		rules, err := s.rules(ctx, user)
		if err != nil {
			return false, err
		}
		rules = onlyResources(rules, resources)
		for _, r := range rules {
			header := protocol.DeleteACLRequest{Subject: subjectPrefix + user, PolicyType: r.Policy, Resource: r.Resource}
			if err := s.do(ctx, protocol.AuthDeleteACL, &header); err != nil {
				return false, err
			}
		}
		return len(rules) > 0, nil
	})
}
