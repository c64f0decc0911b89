package node

import (
	"errors"
	"strings"

	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

// openGateway binds the gateway's listener, if the node has one. It is a dependency, so edges get the last
// responses of the node's broker.
func (n *Node) openGateway(c *configs.Config) error {
	if c.Gateway.Listen == "" || !c.Has(configs.RoleNamesrv) && !c.Has(configs.RoleBroker) {
		return nil
	}
	tlsConfig, err := n.certs.ServerConfig(c.Gateway.TLS)
	if err != nil {
		return err
	}
	o := gateway.Options{
		Listen: c.Gateway.Listen, TLS: tlsConfig, NameServers: c.Broker.Namesrv, Cluster: c.Broker.Cluster, Budget: n.budget.Core, Local: n.localServer,
		OtherHosts: n.hostRules.of("gateway"), Signer: n.auth.signer, Network: n.clusterNetwork(c, n.trackedNetwork()), Logger: n.log.With("listener", Gateway),
	}
	if c.Has(configs.RoleNamesrv) { // it fails only together with the gateway
		o.NameServers, o.Cluster = []string{n.Addr(Namesrv)}, ""
	}
	o.AllNameServers = o.NameServers
	if c.Has(configs.RoleBroker) {
		o.AllNameServers = n.nameServers(c)
	}
	if c.Gateway.Authority != "" {
		if o.Authority, err = certs.LoadAuthority(c.Gateway.Authority); err != nil {
			return err
		}
		o.Hosts = hostsOf(c.Gateway.Addresses())
	}
	server, err := gateway.NewServer(o)
	if err != nil {
		return err
	}
	n.monitor.Health.Add(health.Process, server)
	if o.Authority != nil {
		n.authority.SetGateway(server)
	}
	n.supervisor.addDependency(string(Gateway), server.Run)
	n.monitor.Sources.Gateway = server.Stats
	n.addListener(Gateway, server.Addr().String())
	return nil
}

// localServer implements gateway.Options.Local.
func (n *Node) localServer(address string) gateway.LocalServer {
	if n.namesrv != nil && address == n.Addr(Namesrv) {
		return n.namesrv
	}
	engine := n.broker.Load().Engine
	if engine != nil && engine.Advertised() == address {
		return engine
	}
	return nil
}

var errMemberNeedsRestart = errors.New("joining a core sets the edge id, so it needs a restart")

// throughGateways changes the options of a sender so that it reaches its cluster through gateways.
func (n *Node) throughGateways(o *rocketmq.Options, u configs.Upstream) error {
	member := n.identity.Member()
	if member != nil && strings.HasSuffix(u.URL, enroll.UnknownAddress) && len(member.Addresses()) > 0 {
		u.URL = gateway.EnrolledURLs(member.Addresses())
	}
	urls, err := gateway.ParseURLs(u.URL)
	if err != nil {
		return err
	}
	if urls[0].Enrolled && member == nil {
		return errMemberNeedsRestart
	}
	for _, u := range urls {
		o.NameServers = append(o.NameServers, u.Address)
	}
	tlsConfig := o.TLS
	o.TLS = nil // it ends at the gateway
	o.Network = link.New(link.Options{
		Network: o.Network,
		Tunnel: func(below sockets.Network) sockets.Network {
			if urls[0].Enrolled {
				return gateway.NewEnrolledNetwork(below, urls, member, agent.JoinToken(u))
			}
			return gateway.NewNetwork(below, urls, tlsConfig)
		},
	})
	return nil
}
