package configs

import (
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/gateway"
)

const (
	brokerUpstreamsKey = "broker.upstreams"
	brokerRoutesKey    = "broker.routes"
)

// A Forwarding has the keys by which a sidecar or a broker sends its topics to upstreams.
type Forwarding struct {
	Role        string // RoleSidecar or RoleBroker, which is also the section of the keys
	Upstreams   map[string]Upstream
	Routes      []Lane
	DeadLetters DeadLetters
}

// Forwarding returns the keys by which the process forwards: the sidecar's if it has that role, else the broker's.
// Without either role they are empty.
func (c *Config) Forwarding() Forwarding {
	for _, f := range c.forwardings() {
		if c.Has(f.Role) {
			return f
		}
	}
	return Forwarding{Role: RoleBroker}
}

// forwardings returns the keys of both roles, whether the process has them or not.
func (c *Config) forwardings() []Forwarding {
	s, b := &c.Sidecar, &c.Broker
	return []Forwarding{{RoleSidecar, s.Upstreams, s.Lanes, s.DeadLetters}, {RoleBroker, b.Upstreams, b.Routes, b.DeadLetters}}
}

// UpstreamKey returns the full key of an upstream.
func (f Forwarding) UpstreamKey(name string) string { return f.Role + ".upstreams." + name }

// RoutesKey returns the full key of the routes.
func (f Forwarding) RoutesKey() string { return f.Role + ".routes" }

// Keys returns the full keys of the three sections.
func (f Forwarding) Keys() []string {
	return []string{f.Role + ".upstreams", f.RoutesKey(), f.Role + ".dead_letters"}
}

// asInSidecar returns the sidecar's key for one of a broker's forwarding, and any other key unchanged.
func asInSidecar(key string) string {
	if slices.ContainsFunc(Forwarding{Role: RoleBroker}.Keys(), func(section string) bool { return key == section || below(key, section) }) {
		return RoleSidecar + strings.TrimPrefix(key, RoleBroker)
	}
	return key
}

func (k *checker) forwarding() {
	for _, f := range k.c.forwardings() {
		for _, name := range sortedKeys(f.Upstreams) {
			if key, u := f.UpstreamKey(name), f.Upstreams[name]; f.Role == RoleSidecar || k.brokerUpstream(key, u) {
				k.upstream(key, u)
			}
		}
		k.lanes(f)
		k.deadLetters(f)
	}
	k.brokerRoutes()
}

// brokerUpstream reports whether a broker can use an upstream that a sidecar could.
func (k *checker) brokerUpstream(key string, u Upstream) bool {
	own := func(address string) bool { return slices.Contains(k.c.Broker.Namesrv, address) }
	switch {
	case u.Kind != KindRocketMQ:
		return true
	case u.Token != "" || gateway.IsEnrolled(u.URL):
		k.failf(key, "a broker cannot join another core as an edge; give it namesrv or a wss:// url, with a user of that core")
	case u.URL == "" && len(u.Namesrv) == 0:
		k.failf(key, "has no address; give it a url or a namesrv")
	case slices.ContainsFunc(u.Namesrv, own):
		k.failf(key+".namesrv", "is this broker's own name server, so its messages would come back to it")
	default:
		return true
	}
	return false
}

func (k *checker) brokerRoutes() {
	b := &k.c.Broker
	if len(b.Upstreams) == 0 || !k.c.Has(RoleBroker) {
		return
	}
	if k.c.Has(RoleSidecar) {
		k.clash(brokerUpstreamsKey, "roles", "a process forwards from one store, and this one also has the role sidecar; run the sidecar as a process of its own")
	}
	if len(b.Routes) == 0 && !k.c.given(brokerRoutesKey) {
		k.clash(brokerRoutesKey, brokerUpstreamsKey, `must be given for several upstreams, as in routes: [{topics: ["*"], upstream: %s}]`, sortedKeys(b.Upstreams)[0])
	}
	if b.Replication.Protocol == ProtocolRocketMQ {
		k.clash(brokerUpstreamsKey, "broker.replication.protocol", "Apache's protocol does not replicate what routes have sent, so a promotion would send all messages again")
	}
}

// completeBrokerRoutes sends all topics to a broker's sole upstream, and leaves out a sidecar that nobody has asked for.
func (c *Config) completeBrokerRoutes() {
	b := &c.Broker
	if c.brokerFollowsSoleUpstream() {
		b.Routes = []Lane{{Topics: []string{"*"}, Upstream: sortedKeys(b.Upstreams)[0]}}
		for _, key := range []string{"", "[0].topics", "[0].upstream"} {
			c.origins[brokerRoutesKey+key] = inferredOrigin
		}
	}
	if sidecar, _ := c.firstBelow(RoleSidecar); len(b.Upstreams) > 0 && !c.given("roles") && sidecar.Source == FromDefault && c.Has(RoleSidecar) {
		c.Roles, c.origins["roles"] = []string{RoleNamesrv, RoleBroker}, inferredOrigin
	}
}

func (c *Config) brokerFollowsSoleUpstream() bool {
	return !c.given(brokerRoutesKey) && len(c.Broker.Upstreams) == 1
}
