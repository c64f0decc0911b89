package node

import (
	"context"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/transaction"
	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/metrics"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream"
)

func (n *Node) openBroker(c *configs.Config) error {
	n.addCollector(func(s metrics.Series) {
		if b := n.Broker(); b != nil {
			b.Edges().Collect(s)
		}
	})
	if !c.Has(configs.RoleSidecar) {
		for _, path := range routerCalls {
			n.routes.HandleFunc(path, n.controlRouter)
		}
	}
	if replicates(c, configs.RoleBroker) {
		return n.openReplicatedBroker(c)
	}
	o, err := n.brokerOptions(c)
	if err != nil {
		return err
	}
	if o.ID > 0 {
		n.log.Warn("clients send to the broker with id 0 only, and its messages are not replicated to this broker",
			"role", configs.RoleBroker, "broker", o.Name, "id", o.ID)
	}
	store, err := n.store(c, configs.RoleBroker)
	if err != nil {
		return err
	}
	service, err := n.newBrokerService(c, o, store)
	if err != nil {
		return err
	}
	n.broker.Fallback = n.broker.Load()
	n.closers = append(n.closers, func() error { n.Broker().Close(); return nil })
	n.watchBroker(c, nil)
	n.supervisor.add(configs.RoleBroker, service.Run)
	n.addListener(Broker, n.Broker().Addr().String())
	return nil
}

// watchBroker adds the broker role to the status. replication is nil unless its store is replicated.
func (n *Node) watchBroker(c *configs.Config, replication func() replica.Status) {
	n.monitor.Sources.Broker = monitor.NewBrokerSource(c.Broker.Name, &n.broker, &n.monitor.Health, n.budget.Core.Usage, replication)
}

// newBrokerService builds a broker and puts it into its slot: once without replication, and else at each promotion.
func (n *Node) newBrokerService(c *configs.Config, o broker.Options, store *spool.Spool) (replica.Service, error) {
	part := serving.Broker{Spool: store}
	routes := !c.Has(configs.RoleSidecar)
	if routes {
		o.DeleteTopic = func(topic string, remove func() error) error { return part.Router.DeleteTopic(topic, remove) }
		o.AdmitForwarded = func(topic string) error { return part.Router.AdmitForwarded(topic) }
		o.CallRoutes = agent.TransportTo(http.HandlerFunc(n.controlRouter))
	}
	b, err := broker.New(o, store)
	if err != nil {
		return nil, err
	}
	part.Engine, part.Master = b, b
	if routes {
		if part.Router, err = n.newRouter(c, &o, part); err != nil {
			b.Close()
			return nil, err
		}
	}
	return wrappedService{b, n.holdBroker(part)}, nil
}

func (n *Node) newRouter(c *configs.Config, o *broker.Options, b serving.Broker) (*upstream.BrokerRouter, error) {
	settings, err := n.routeSettings(c)
	if err != nil {
		return nil, err
	}
	return upstream.NewBrokerRouter(settings, o, b.Master, b.Spool)
}

// holdBroker puts a broker or its standby into the slot and the health registry, and returns the function that runs it.
func (n *Node) holdBroker(b serving.Broker) func(context.Context) error {
	parts := []health.Part{b.Spool, b.Engine}
	if b.Router != nil {
		parts = append(parts, b.Router)
	}
	unregister := n.monitor.Health.Add(monitor.RoleBroker, parts...)
	return n.broker.Hold(b, func(ctx context.Context) error {
		defer unregister()
		group, ctx := errgroup.WithContext(ctx)
		group.Go(func() error { return b.Engine.Run(ctx) })
		if b.Router != nil {
			group.Go(func() error { return b.Router.Run(ctx) })
		}
		return group.Wait()
	})
}

func (n *Node) brokerOptions(c *configs.Config) (broker.Options, error) {
	b := &c.Broker
	tlsConfig, err := n.coreTLS(b.TLS)
	if err != nil {
		return broker.Options{}, err
	}
	levels, err := message.ParseDelayLevels(b.DelayLevels)
	if err != nil {
		return broker.Options{}, err
	}
	return broker.Options{
		Listen: b.Listen, VIPChannel: brokerOpensVIP(c), Advertise: n.routeAddress(b.Advertise, b.TLS),
		Cluster: b.Cluster, Name: b.Name, ID: b.ID, NameServers: n.nameServers(c),
		Dir: StoreDir(c, configs.RoleBroker), FS: n.options.FS, Access: n.auth.control, Signer: n.auth.signer,
		AutoCreateTopics: b.AutoCreateTopic, DefaultQueues: int(b.DefaultQueues), TagsOnly: !b.PropertyFilter,
		DelayLevels: levels, MaxDelay: time.Duration(b.MaxDelay), NoRecall: !b.Recall, Deduplicate: b.Deduplicate,
		LightQueues: b.LightQueues, SlaveReads: b.SlaveReads, TraceTopic: b.TraceTopic, StoreReplies: b.StoreReplies,
		Transactions: transaction.Limits{
			Timeout: time.Duration(b.Transactions.Timeout), CheckInterval: time.Duration(b.Transactions.CheckInterval),
			MaxChecks: int(b.Transactions.MaxChecks),
		},
		MaxMessageBytes: int(b.MaxMessage), FlushSync: b.Flush == configs.FlushSync, TLS: tlsConfig, TLSOnly: b.TLS.RejectsPlainText(),
		OtherHosts: n.hostRules.of(configs.RoleBroker),
		Network:    n.clusterNetwork(c, n.options.Network), Budget: n.budget.Core, Logger: n.log.With("role", configs.RoleBroker),
	}, nil
}
