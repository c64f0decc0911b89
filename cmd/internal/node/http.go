package node

import (
	"context"
	"net"

	"github.com/sluicemq/sluice/cmd/internal/corehttp"
	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/web"
	"github.com/sluicemq/sluice/sockets"
)

// openHTTP binds the listener of the core's HTTP API, if the node has one. It serves in every role of a replica.
func (n *Node) openHTTP(c *configs.Config, inputs *sockets.Set) error {
	if c.HTTP.Listen == "" || !c.Has(configs.RoleBroker) {
		return nil
	}
	tlsConfig, err := n.certs.ServerConfig(c.HTTP.TLS)
	if c.HTTP.InheritsTLS() {
		tlsConfig, err = n.coreTLS(c.Broker.TLS)
	}
	if err != nil {
		return err
	}
	log := n.log.With("listener", BrokerHTTP)
	brokers := corehttp.New(corehttp.Options{
		Engine: brokerEngine{n}, Cluster: c.Broker.Cluster, NameServers: n.nameServers(c),
		Network: n.clusterNetwork(c, n.options.Network), Signer: n.auth.signer, Logger: log,
	})
	settings := ingest.Settings{web.Name: {OtherHosts: n.hostRules.of("http")}}
	path, err := ingest.New(ingest.Options{Store: brokers.Store, Access: n.auth.control, Settings: settings, Logger: log})
	if err != nil {
		return err
	}
	listener, err := inputs.Listen(c.HTTP.Listen)
	if err != nil {
		return err
	}
	door := web.New(web.Options{
		Path: path, Core: brokers, Sessions: brokers.Sessions, Listeners: []net.Listener{listener}, TLS: tlsConfig, AllowedHosts: c.HTTP.AllowedHosts,
		MaxBody: max(corehttp.MaxBody, int64(c.Broker.MaxMessage)), MaxMessage: int(c.Broker.MaxMessage), Budget: n.budget.GRPC,
		Health: &n.routes, Ready: monitor.ReadinessHandler(brokers.Ready), Logger: log,
	})
	n.monitor.Health.Add(health.Process, door)
	n.closers = append(n.closers, listener.Close)
	n.supervisor.add(string(BrokerHTTP), func(ctx context.Context) error { return brokers.Run(ctx, door.Run) })
	n.addListener(BrokerHTTP, listener.Addr().String())
	return nil
}
