package configs

import (
	"slices"
	"strings"
)

const (
	upstreamsKey    = "sidecar.upstreams"
	inputsKey       = "sidecar.inputs"
	routesKey       = "sidecar.routes"
	defaultUpstream = "core"
)

// inferredOrigin is the origin of a default that follows from other keys.
var inferredOrigin = Origin{Source: FromDefault, Name: "follows from other keys"}

// inferKinds gives each upstream without a kind the one that follows from its other keys. It runs before the
// defaults are filled in, which depend on the kind.
func (b *layers) inferKinds() {
	for _, role := range storeRoles {
		b.inferKindsOf(role)
	}
}

func (b *layers) inferKindsOf(role string) {
	section, _ := b.tree[role].(map[string]any)
	upstreams, _ := section["upstreams"].(map[string]any)
	for name, element := range upstreams {
		values, _ := element.(map[string]any)
		key := Forwarding{Role: role}.UpstreamKey(name)
		given := func(name string) bool { return b.origins[join(key, name)].Source != FromDefault }
		if given("kind") && values["kind"] != "" {
			continue
		}
		url, _ := values["url"].(string)
		if url == "" && values["kind"] == KindRocketMQ { // the default upstream, at its default address
			continue
		}
		if kind := inferKind(url, given); kind != "" && kind != values["kind"] {
			values["kind"], b.origins[join(key, "kind")] = kind, inferredOrigin
		}
	}
}

// inferKind returns the kind of an upstream with a URL and the given keys, or "" if they leave a doubt.
func inferKind(url string, given func(name string) bool) string {
	scheme, _, hasScheme := strings.Cut(strings.ToLower(strings.TrimSpace(url)), "://")
	possible := sortedKeys(upstreamKinds)
	for _, kind := range possible {
		if hasScheme && slices.Contains(upstreamKinds[kind].schemes, scheme) {
			return kind
		}
	}
	for _, n := range upstreamSchema().keys {
		if given(n.name) {
			possible = slices.DeleteFunc(possible, func(kind string) bool { return !n.appliesTo(kind) })
		}
	}
	switch {
	case len(possible) == 1:
		return possible[0]
	case url == "" && (given("namesrv") || slices.Contains(possible, KindRocketMQ)):
		return KindRocketMQ // the only kind that has other sources of an address
	}
	return ""
}

// hasDefaultRoute reports whether the configuration was loaded without routes.
func (c *Config) hasDefaultRoute() bool {
	return !c.given(routesKey) && len(c.Sidecar.Lanes) == 1 && c.Sidecar.Lanes[0].Upstream == defaultUpstream
}

// followsSoleUpstream reports whether all topics go to an upstream because it is the only one.
func (c *Config) followsSoleUpstream() bool {
	return !c.given(routesKey) && len(c.Sidecar.Upstreams) == 1
}

// routeToSoleUpstream points the default route at the only upstream.
func (c *Config) routeToSoleUpstream() {
	if !c.followsSoleUpstream() {
		return
	}
	if name := sortedKeys(c.Sidecar.Upstreams)[0]; name != defaultUpstream {
		c.Sidecar.Lanes[0].Upstream, c.origins[routesKey+"[0].upstream"] = name, inferredOrigin
	}
}
