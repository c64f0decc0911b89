package node

import (
	"crypto/tls"
	"net"
	"slices"

	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/observe/health"
)

// openAuthority loads gateway.authority for the gateway, the name server and the broker.
func (n *Node) openAuthority(c *configs.Config) error {
	if c.Gateway.Authority == "" || !c.Has(configs.RoleNamesrv) && !c.Has(configs.RoleBroker) {
		return nil
	}
	hosts := hostsOf(slices.Concat(c.Gateway.Addresses(), c.Broker.Namesrv, []string{
		c.Namesrv.Listen, c.Broker.Listen, c.GRPC.Listen, c.HTTP.Listen, c.Broker.Advertise, n.routeAddress(c.Broker.Advertise, c.Broker.TLS), "localhost:", "127.0.0.1:",
	}))
	f, err := certs.OpenAuthorityFile(c.Gateway.Authority, hosts, n.log)
	switch {
	case err == nil:
		n.authority = f
		n.monitor.Health.Add(health.Process, f)
	case c.Gateway.Listen == "": // a host without a gateway may share the configuration and lack the file
		n.log.Warn("cannot make a certificate for applications; starting without it", "err", err)
		return nil
	}
	return err
}

// hostsOf returns the hosts of those addresses that a client can dial.
func hostsOf(addresses []string) (hosts []string) {
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address)
		if host != "" && !net.ParseIP(host).IsUnspecified() && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// coreTLS returns the TLS configuration of a name server or broker, or nil. The authority replaces a missing certificate.
func (n *Node) coreTLS(section configs.TLS) (*tls.Config, error) {
	if section.Cert != "" || n.authority == nil {
		return n.certs.ServerConfig(section)
	}
	return n.authority.ServerConfig(), nil
}

// publicAddress returns the address at which other hosts reach a listener of the node.
func publicAddress(c *configs.Config, listen string) string {
	hosts := hostsOf(append([]string{listen, c.Broker.Advertise}, c.Gateway.Addresses()...))
	if listen == "" || len(hosts) == 0 {
		return loopbackIfWildcard(listen)
	}
	return net.JoinHostPort(hosts[0], portOf(listen))
}
