package configs

import "net"

// registerWithOwnNamesrv points a broker without broker.namesrv at the name server of its process. Port 0 is left to
// the process, which knows the bound one.
func (c *Config) registerWithOwnNamesrv() {
	if !c.UsesOwnNamesrv() || !c.given("namesrv.listen") {
		return
	}
	host, port, err := net.SplitHostPort(c.Namesrv.Listen)
	if err != nil || port == "0" || badHost(host) {
		return // Validate reports a bad address once
	}
	if unspecified(host) {
		host = "127.0.0.1"
	}
	c.Broker.Namesrv, c.origins["broker.namesrv"] = []string{net.JoinHostPort(host, port)}, inferredOrigin
}

// UsesOwnNamesrv reports whether the broker registers with the name server of its process because no key names others.
func (c *Config) UsesOwnNamesrv() bool {
	return c.Has(RoleBroker) && c.Has(RoleNamesrv) && !c.given("broker.namesrv") && !c.Cluster.Declared()
}
