package configs

import (
	"reflect"
	"slices"
	"strings"
)

// Mistakes returns those Notes that show a valid configuration to do less than it says: sections that have no effect,
// and filters that look mistyped.
func (c *Config) Mistakes() []Problem { return c.mistakes }

func (c *Config) mistake(key, text string) {
	p := c.ProblemAt(key, text)
	c.mistakes, c.notes = append(c.mistakes, p), append(c.notes, p.String())
}

// warnOfUnusedSections reports the sections that someone has written, and that the process would ignore.
func (c *Config) warnOfUnusedSections(brokerConf bool) {
	if c.Cluster.Declared() && !c.Has(RoleBroker) && !c.Has(RoleSidecar) {
		return // a witness shares the members' file
	}
	for _, role := range newSchema().key("roles").choices() {
		if !c.Has(role) {
			c.warnIfWritten(role, "roles", "roles does not include "+role)
		}
	}
	for _, role := range storeRoles {
		key := role + ".replication"
		if c.Has(role) && !c.replication(role).enabled() && !c.given(key+".role") && !brokerConf { // a broker.conf has its own notes
			c.warnIfWritten(key, key+".role", "it has no role")
		}
	}
	for _, listener := range []string{"admin", "gateway"} {
		if !c.given(listener + ".listen") {
			c.warnIfWritten(listener, listener+".listen", "it has no listen address")
		}
	}
	if c.Has(RoleSidecar) {
		c.warnOfDisabledInputs()
	}
	c.warnOfUnusedUpstreams(c.Forwarding())
}

// warnIfWritten reports a section that the key cause leaves without effect. It is no mistake if cause comes from a
// stronger source, as when a flag selects one role of a shared file, or if the section only spells out the defaults.
func (c *Config) warnIfWritten(section, cause, reason string) {
	first, _ := c.firstBelow(section)
	if first.Source == FromDefault || first.Source < c.Origin(cause).Source {
		return
	}
	var all, written int
	c.each(func(key string, _ *node, _ reflect.Value) {
		if below(key, section) && !c.usedElsewhere(key) {
			all++
			if c.given(key) {
				written++
			}
		}
	})
	if written == 0 || written > all/2 && c.hasDefaults(section) {
		return
	}
	c.mistake(section, "has no effect, because "+reason)
}

// usedElsewhere reports whether the process or a command reads a key although its section is not in use.
func (c *Config) usedElsewhere(key string) bool {
	switch key {
	case "broker.namesrv", "broker.cluster":
		return c.Gateway.Listen != ""
	case "namesrv.tls.required", "broker.tls.required": // the hosts of a core share the file of sluice init
		return c.UsesAuthority()
	case "controller.peers":
		_, r, _ := c.Replicated()
		return r.Role == ReplicationAuto
	case "gateway.authority", "gateway.advertise": // for tokens
		return c.Gateway.Authority != ""
	}
	return false
}

// hasDefaults reports whether all values in a section equal their defaults.
func (c *Config) hasDefaults(section string) bool {
	defaults, err := Loader{}.Load()
	return err == nil && !Diff(defaults, c).Touch(section)
}

// warnOfDisabledInputs reports an input that is named without any of the keys that enable it.
func (c *Config) warnOfDisabledInputs() {
	enablingKeys := map[string][]string{"mqtt": {"listen"}, "syslog": {"udp", "tcp", "unix"}, "tail": {"files"}}
	for _, input := range sortedKeys(enablingKeys) {
		key, names := join(inputsKey, input), enablingKeys[input]
		reason := "it lacks " + strings.Join(names, " or ")
		switch {
		case slices.ContainsFunc(names, func(name string) bool { return c.given(join(key, name)) }):
		case c.given(key): // as an empty section
			c.mistake(key, "has no effect, because "+reason)
		default:
			c.warnIfWritten(key, join(key, names[0]), reason)
		}
	}
}

func (c *Config) warnOfUnusedUpstreams(f Forwarding) {
	var used []string
	for _, route := range f.Routes {
		used = append(append(used, route.Upstream), route.Failover...)
	}
	for _, d := range c.Sidecar.Downlinks {
		used = append(used, d.Upstream)
	}
	for _, name := range sortedKeys(f.Upstreams) {
		key := f.UpstreamKey(name)
		source := c.nearestOrigin(key).Source
		if slices.Contains(used, name) || source == FromDefault || source < c.Origin(f.RoutesKey()).Source {
			continue
		}
		advice := "add it to " + f.RoutesKey()
		if f.Role == RoleSidecar && c.hasDefaultRoute() {
			advice = "without " + routesKey + ", all topics go to the upstream " + defaultUpstream
		}
		c.mistake(key, "has no effect, because no route or downlink uses it; "+advice)
	}
}
