package node

import (
	"sync/atomic"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/net/listen"
	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/text/keynames"
)

// anonymousRefused is reported when a listener beyond loopback has neither a login nor the key `anonymous`, and so serves only its own host.
var anonymousRefused = health.Kind{Code: "anonymous-refused", Severity: health.Degraded,
	Fix: "Set one of the two keys, and run 'sluice reload'. If no other host needs the listener, move it to 127.0.0.1."}

// hostRules say what each listener asks of other hosts. They are safe for concurrent use.
type hostRules struct {
	bySection map[string]*otherhosts.Rule // it does not change
	problems  atomic.Pointer[health.List]
}

func newHostRules(c *configs.Config) *hostRules {
	r := &hostRules{bySection: map[string]*otherhosts.Rule{}}
	for _, l := range listen.Table {
		if l.Anonymous {
			r.bySection[l.Section] = otherhosts.NewRule(l.Section, c.KeyRequiringTLS(l.Section))
		}
	}
	r.apply(c)
	return r
}

// of returns the rule of the listener that a section configures, or nil if that is exempt.
func (r *hostRules) of(section string) *otherhosts.Rule { return r.bySection[section] }

// closeFor closes the listeners that have no login in c, and opens none.
func (r *hostRules) closeFor(c *configs.Config) {
	for section, rule := range r.bySection {
		if c.ServesOnlyOwnHost(section) {
			rule.SetClosed(true)
		}
	}
}

// apply puts c into force.
func (r *hostRules) apply(c *configs.Config) {
	for section, rule := range r.bySection {
		rule.SetClosed(c.ServesOnlyOwnHost(section))
	}
	var problems health.List
	for _, p := range c.ClosedListeners() {
		key := keynames.Current(p.Key)
		problems.Addf(anonymousRefused, key, "%s %s", key, p.Text)
	}
	r.problems.Store(&problems)
}

// Problems implements health.Part.
func (r *hostRules) Problems() []health.Problem { return *r.problems.Load() }
