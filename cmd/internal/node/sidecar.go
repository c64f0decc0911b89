package node

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/deadletters"
)

func (n *Node) openSidecar(c *configs.Config, inputs *sockets.Set) error {
	if err := n.openIdentity(c); err != nil {
		return err
	}
	n.agent.Attach(n.ControlHandler(), n.log)
	n.monitor.Health.Add(health.Process, n.agent)
	n.monitor.Sources.Sidecar = func() *status.Monitor { return n.sidecar.Load().Monitor }
	n.routes.HandleFunc("/", n.controlSidecar) // the node has its own status, metrics and probes
	if replicates(c, configs.RoleSidecar) {
		return n.openReplicatedSidecar(c, inputs)
	}
	o, err := n.sidecarOptions(c, inputs)
	if err != nil {
		return err
	}
	o.RocketMQ.VIPListen = n.sidecarVIP(c)
	store, err := n.store(c, configs.RoleSidecar)
	if err != nil {
		return err
	}
	service, err := n.newSidecarService(o, store)
	if err != nil {
		return err
	}
	n.sidecar.Fallback = n.sidecar.Load()
	n.supervisor.add(configs.RoleSidecar, service.Run)
	n.addInputListeners(n.Sidecar(), c)
	return nil
}

// newSidecarService builds a sidecar and puts it into its slot: once without replication, and else at each promotion.
func (n *Node) newSidecarService(o sidecar.Options, store *spool.Spool) (replica.Service, error) {
	overlays, err := n.agent.OpenOverlays(store.State().On(o.FS))
	if err != nil {
		return nil, err
	}
	s, err := sidecar.New(o, store)
	if err != nil {
		return nil, err
	}
	routes := new(http.ServeMux)
	s.Mount(routes)
	part := serving.Sidecar{Master: s, Monitor: s.Monitor(), HTTPInput: s.HTTPInput(), Control: routes}
	overlays.Attach(s)
	return wrappedService{s, n.sidecar.Hold(part, func(ctx context.Context) error {
		group, ctx := errgroup.WithContext(ctx)
		group.Go(func() error { overlays.Run(ctx); return nil })
		group.Go(func() error { return s.Run(ctx) })
		return group.Wait()
	})}, nil
}

func (n *Node) sidecarOptions(c *configs.Config, inputs *sockets.Set) (sidecar.Options, error) {
	s := &c.Sidecar
	routes, err := n.routeSettings(c)
	if err != nil {
		return sidecar.Options{}, err
	}
	settings, err := n.sidecarSettings(c, routes)
	if err != nil {
		return sidecar.Options{}, err
	}
	o := sidecar.Options{
		Dir: StoreDir(c, configs.RoleSidecar), FS: n.options.FS, EdgeID: s.EdgeID,
		DefaultQueues: int(s.DefaultQueues), MaxMessage: int(s.MaxMessage), Deduplicate: s.Deduplicate,
		Settings: settings.Settings, Ingest: settings.Ingest, Downlinks: settings.Downlinks,
		Sockets: inputs, Budget: n.budget.Sidecar, Access: n.auth.control, Logger: n.log.With("role", configs.RoleSidecar),
		Health: &n.monitor.Health,
	}
	if member := n.identity.Member(); member != nil {
		o.EdgeID = member.Edge()
	}
	if o.DelayLevels, err = message.ParseDelayLevels(s.DelayLevels); err == nil {
		err = n.setInputOptions(&o, &s.Doors)
	}
	return o, err
}

// sidecarSettings returns the options that a reload can change.
func (n *Node) sidecarSettings(c *configs.Config, routes upstream.Settings) (s sidecar.Settings, err error) {
	s.Settings = routes
	s.Streams, s.MQTT, s.Downlinks = c.Sidecar.StreamSettings(), mqttOptions(&c.Sidecar.Doors.MQTT).Settings, downlinkSettings(c)
	s.Ingest, err = ingestSettings(c, n.hostRules)
	return s, err
}

func deadLetterSettings(c *configs.Config) deadletters.Settings {
	d := c.Forwarding().DeadLetters
	return deadletters.Settings{MaxBytes: int64(d.MaxBytes), MaxMessages: int(d.MaxMessages), NoticeTopic: d.ForwardTopic}
}

func downlinkSettings(c *configs.Config) downlink.Settings {
	all := downlink.Settings{}
	for name, d := range c.Sidecar.Downlinks {
		all[name] = downlink.Subscription{
			Upstream: d.Upstream, From: d.From, To: c.Sidecar.DownlinkTopic(name), Tags: d.Tags, Group: d.Group, TTL: time.Duration(d.TTL),
			AddPrefix: d.AddPrefix, RemovePrefix: d.RemovePrefix,
			Stream: cmp.Or(d.Stream, c.Sidecar.Upstreams[d.Upstream].Stream),
			// Only the downlink of sidecar.commands has a topic that nobody has written.
			FromEnrollment: c.Sidecar.Commands && c.Origin("sidecar.downlinks."+name+".from").Source == configs.FromDefault,
		}
	}
	return all
}
