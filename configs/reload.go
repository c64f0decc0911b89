package configs

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/internal/text/keynames"
)

// Reload says how a running process takes a new configuration.
type Reload struct {
	// Reload when the configuration file changes.
	Watch bool `koanf:"watch" default:"true"`
	// Health window. A reload is rolled back if something that worked before it fails at the end of this time. 0 disables
	// rollback.
	Window Duration `koanf:"window" default:"30s"`
}

// A reloadRule says how a new value of a key takes effect. A key may change in a running process
// only if the part that uses it applies the value without losing in-flight work.
type reloadRule string

const (
	reloadRestart   reloadRule = "restart"
	reloadLive      reloadRule = "live"
	reloadReconnect reloadRule = "reconnect" // live, over a new connection to the upstream
)

// A RefusedError is a reload that would change what cannot change while running. Nothing of
// the new configuration has been applied.
type RefusedError struct {
	Key       string // the first such key
	Kept      string // the running value, as shown
	Asked     string // the refused value, as shown; "" when the key is gone
	Origin    Origin // of the refused value
	AlsoFixed int    // how many further keys would have been refused
}

// Error names the key, both values and the way out.
func (e *RefusedError) Error() string {
	asked := e.Asked
	if asked == "" {
		asked = "nothing"
	}
	more := ""
	if e.AlsoFixed > 0 {
		more = fmt.Sprintf(" (and %d more keys)", e.AlsoFixed)
	}
	return fmt.Sprintf("%s: %s: cannot change from %s to %s while running%s; restart to apply", e.Origin, keynames.Current(e.Key), e.Kept, asked, more)
}

// CheckReload tells whether a running process may take the new configuration: nil, a
// RefusedError, or Problems with what is left out.
func CheckReload(old, new *Config) error {
	changes := Diff(old, new)
	// A truncated file must neither disable access control nor redirect messages.
	var omitted Problems
	newSchema().walk("", func(key string, n *node) {
		if n.explicit == "" || !changes.Touch(key) || new.given(key) {
			return
		}
		if key == routesKey && old.followsSoleUpstream() && new.followsSoleUpstream() {
			return
		}
		if key == brokerRoutesKey && (len(old.Broker.Upstreams)*len(new.Broker.Upstreams) == 0 || old.brokerFollowsSoleUpstream() && new.brokerFollowsSoleUpstream()) {
			return
		}
		if first, _ := new.firstBelow(key); first.Source == FromDefault {
			omitted = append(omitted, new.ProblemAt(key, "is in use but missing from the new configuration, and a reload does not reset it; "+n.explicit))
		}
	})
	if len(omitted) > 0 {
		return omitted
	}
	fixed := slices.DeleteFunc(changes, func(c Change) bool { return !c.Restart })
	if len(fixed) == 0 {
		return nil
	}
	first := fixed[0]
	return &RefusedError{Key: first.Key, Kept: cmp.Or(first.Old, "nothing"), Asked: first.New, Origin: new.nearestOrigin(first.indexedKey), AlsoFixed: len(fixed) - 1}
}

// Reconnects reports whether the changes require a new connection to the named upstream.
func (cs Changes) Reconnects(upstream string) bool {
	return slices.ContainsFunc(cs, func(c Change) bool {
		return (below(c.Key, join(upstreamsKey, upstream)) || below(c.Key, join(brokerUpstreamsKey, upstream))) && reloadRuleOf(c.Key) != reloadLive
	})
}

func mayChange(key string) bool { return reloadRuleOf(key) != reloadRestart }

func reloadRuleOf(key string) reloadRule {
	if n := newSchema().lookup(key); n != nil {
		return n.reload
	}
	return reloadRestart
}
