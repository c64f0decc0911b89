package node

import (
	"crypto/tls"
	"fmt"
	"net"
	"slices"

	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/remoting"
)

// openAuthority loads gateway.authority for the gateway, the name server and the broker.
func (n *Node) openAuthority(c *configs.Config) error {
	if !c.UsesAuthority() {
		return nil
	}
	hosts := hostsOf(slices.Concat(c.Gateway.Addresses(), c.Broker.Namesrv, []string{
		c.Namesrv.Listen, c.Broker.Listen, c.GRPC.Listen, c.HTTP.Listen, c.Broker.Advertise, n.routeAddress(c.Broker.Advertise, c.Broker.TLS), "localhost:", "127.0.0.1:",
	}))
	f, err := certs.OpenAuthorityFile(c.Gateway.Authority, hosts, n.log)
	if err != nil {
		return fmt.Errorf("gateway.authority: %w", err)
	}
	n.authority = f
	n.monitor.Health.Add(health.Process, f)
	return nil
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

// coreTLS returns the TLS configuration of a core's RocketMQ port, or nil. The authority replaces a missing certificate.
func (n *Node) coreTLS(section configs.TLS) (*tls.Config, error) {
	own, err := n.certs.ServerConfig(section)
	if err != nil || n.authority == nil {
		return own, err
	}
	return n.authority.ServerConfig(own), nil
}

// coreServer returns the options for the port of a name server or a controller.
func (n *Node) coreServer(role string, section configs.TLS, config *tls.Config) remoting.ServerOptions {
	return remoting.ServerOptions{
		TLS: config, TLSOnly: section.RejectsPlainText(), OtherHosts: n.hostRules.of(role), Network: n.trackedNetwork(), Budget: n.budget.Core,
	}
}

// publicAddress returns the address at which other hosts reach a listener of the node.
func publicAddress(c *configs.Config, listen string) string {
	hosts := hostsOf(append([]string{listen, c.Broker.Advertise}, c.Gateway.Addresses()...))
	if listen == "" || len(hosts) == 0 {
		return loopbackIfWildcard(listen)
	}
	return net.JoinHostPort(hosts[0], portOf(listen))
}
