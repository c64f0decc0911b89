package configs

import (
	"fmt"

	"github.com/sluicemq/sluice/internal/net/listen"
)

// ServesOnlyOwnHost reports whether the listener of a section has neither a login nor the key anonymous.
func (c *Config) ServesOnlyOwnHost(section string) bool {
	return !c.hasLogin(section) && !*listen.Value[bool](c, section+".anonymous")
}

// serveAnonymous makes true the default of each key anonymous, as Apache's servers would have it.
func (c *Config) serveAnonymous() {
	for _, l := range listen.Table {
		key := l.Section + ".anonymous"
		if l.Anonymous && !c.given(key) {
			*listen.Value[bool](c, key) = true
			c.origins[key] = Origin{Source: FromDefault, Name: "default with a broker.conf"}
		}
	}
}

// hasLogin reports whether the listener of a section asks its clients for a password or a certificate.
func (c *Config) hasLogin(section string) bool {
	inputs := &c.Sidecar.Doors
	var hasUsers bool
	switch section {
	case "grpc":
		return c.hasLogin(c.grpcSection())
	case "http":
		if c.HTTP.InheritsTLS() {
			return c.hasLogin(RoleBroker)
		}
	case inputsKey + ".rocketmq":
		hasUsers = len(inputs.RocketMQ.Users) > 0
	case inputsKey + ".http":
		hasUsers = len(inputs.HTTP.Users) > 0
	case inputsKey + ".mqtt":
		hasUsers = len(inputs.MQTT.Users) > 0 || inputs.MQTT.PasswordFile != ""
	}
	return hasUsers || c.Access.Authentication || listen.Value[TLS](c, section+".tls").ClientCA != ""
}

// KeyRequiringTLS returns the key by which the listener of a section rejects plain text from other hosts only, or "".
func (c *Config) KeyRequiringTLS(section string) string {
	if section == "grpc" {
		section = c.grpcSection()
	}
	t := listen.Value[TLS](c, section+".tls")
	if !t.Required || t.Cert != "" {
		return ""
	}
	return section + ".tls.required"
}

// UsesAuthority reports whether the process makes certificates for its RocketMQ ports from gateway.authority.
func (c *Config) UsesAuthority() bool {
	return c.Gateway.Authority != "" && (c.Has(RoleNamesrv) || c.Has(RoleBroker))
}

// warnOfPlainText adds a note for each port of a core with an authority that takes plain text from other hosts by default.
func (c *Config) warnOfPlainText() {
	for _, role := range []string{RoleNamesrv, RoleBroker} {
		key := role + ".tls.required"
		isPublic := isRemote(*listen.Value[string](c, role+".listen"))
		if c.UsesAuthority() && c.Has(role) && isPublic && !c.given(key) && !listen.Value[TLS](c, role+".tls").RejectsPlainText() {
			c.notes = append(c.notes, c.ProblemAt(role+".listen", "other hosts may use plain text; once all of them use TLS, set "+key+": true").String())
		}
	}
}

// ClosedListeners returns a problem for each listener that other hosts can reach, but that does not serve them.
// The configuration is valid all the same, so that an edge that was upgraded without a check goes on forwarding.
func (c *Config) ClosedListeners() (closed Problems) {
	replicated, _, _ := c.Replicated()
	for _, l := range listen.Enabled(c, replicated) {
		// The admin listener has a use without a login: it serves probes and metrics.
		if !l.Anonymous || l.Section == "admin" || l.Network.IsUnix() || isLoopback(l.Address) || !c.ServesOnlyOwnHost(l.Section) {
			continue
		}
		login := "access.authentication"
		if newSchema().lookup(l.Section+".users") != nil {
			login = l.Section + ".users"
		}
		closed = append(closed, c.ProblemAt(l.Key(), fmt.Sprintf(
			"%s is beyond loopback and has no login, so other hosts are refused; set %s, or %s.anonymous: true to serve everyone",
			l.Address, login, l.Section)))
	}
	return closed
}
