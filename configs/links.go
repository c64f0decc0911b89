package configs

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/upstream/lanerule"
)

// A LinkProfile is another rate, budget and linger of an upstream, for another kind of link. 0 sets no limit.
type LinkProfile struct {
	// Profile name. Required.
	Name string `koanf:"name"`
	// Bytes per second. 0 means no limit, except for the pace of an MQTT backlog.
	Rate Size `koanf:"rate"`
	// Bytes per day. 0 means no limit.
	DailyBudget Size `koanf:"daily_budget"`
	// Like the upstream's own `linger`, and with the same default. Its value is not inherited.
	Linger Duration `koanf:"linger" range:"0s,1m"`
}

// lingerByDefault gives the default linger of a core to an upstream and its profiles.
func (c *Config) lingerByDefault(key string, u *Upstream) {
	fill := func(key string, linger *Duration) {
		if !c.given(key) {
			*linger = Duration(lanerule.CoreLinger)
			c.origins[key] = inferredOrigin
		}
	}
	fill(key+".linger", &u.Linger)
	for i := range u.Profiles {
		fill(fmt.Sprintf("%s.profiles[%d].linger", key, i), &u.Profiles[i].Linger)
	}
}

// link checks what lanes make of an upstream.
func (k *checker) link(key string, u Upstream) {
	names := []string{lanerule.DefaultProfile}
	for i, p := range u.Profiles {
		key := fmt.Sprintf("%s.profiles[%d].name", key, i)
		if k.word(key, p.Name); slices.Contains(names, p.Name) {
			k.failf(key, "a profile named %q already exists; %s is the upstream's own rate and daily_budget", p.Name, lanerule.DefaultProfile)
		}
		names = append(names, p.Name)
	}
	if !slices.Contains(names, u.Profile) {
		k.failf(key+".profile", "no profile is named %q; want one of %s", u.Profile, strings.Join(names, ", "))
	}
	if u.FreshShare < 0 || u.FreshShare > 90 {
		k.failf(key+".fresh_share", "want 0 to 90 percent, have %d", u.FreshShare)
	}
	k.positive(key+".failover_after", u.FailoverAfter)
	if u.StallAfter < u.Timeout && k.customized(key+".stall_after", int64(u.StallAfter)) {
		k.clash(key+".stall_after", key+".timeout", "%s is less than timeout, %s", u.StallAfter, u.Timeout)
	}
}

// shape checks a lane's filter and templates.
func (k *checker) shape(key string, lane Lane) {
	_, err := lane.Compile()
	if invalid, ok := errors.AsType[*lanerule.FieldError](err); ok {
		k.failf(join(key, invalid.Field), "%s", invalid.Err)
	} else if err != nil {
		k.failf(key, "%s", err)
	}
}

func (k *checker) failover(key string, s Forwarding, lane Lane) {
	for i, name := range lane.Failover {
		var own []string // what goes there anyway
		for _, other := range s.Routes {
			if other.Upstream == name {
				own = append(own, other.Topics...)
			}
		}
		switch _, known := s.Upstreams[name]; {
		case !known:
			k.failf(key, "%s", unknownUpstream(name, sortedKeys(s.Upstreams)))
		case name == lane.Upstream || slices.Contains(lane.Failover[:i], name):
			k.failf(key, "%s is named twice in this route", name)
		case !slices.ContainsFunc(lane.Topics, func(pattern string) bool { return covered(pattern, own) == "" }):
			k.failf(key, "%s has no effect: another route already sends these topics to it", name)
		}
	}
}
