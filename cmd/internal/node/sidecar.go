package node

import (
	"cmp"
	"net/http"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sidecar/deadletters"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/lanes"
	"github.com/sluicemq/sluice/sockets"
)

func (n *Node) openSidecar(c *configs.Config, inputs *sockets.Set) error {
	if err := n.openMember(c); err != nil {
		return err
	}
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
	s, err := sidecar.New(o, store)
	if err != nil {
		return err
	}
	n.sidecar.Store(s)
	n.monitor.Sources.Sidecar = s.Monitor
	routes := new(http.ServeMux) // the node has its own status, metrics and probes
	s.Mount(routes)
	n.routes.Handle("/", routes)
	n.supervisor.add(configs.RoleSidecar, n.showSidecar(s))
	n.addInputListeners(s, &c.Sidecar.Doors)
	return nil
}

func (n *Node) sidecarOptions(c *configs.Config, inputs *sockets.Set) (sidecar.Options, error) {
	s := &c.Sidecar
	settings, err := n.sidecarSettings(c)
	if err != nil {
		return sidecar.Options{}, err
	}
	o := sidecar.Options{
		Dir: StoreDir(c, configs.RoleSidecar), FS: n.options.FS, EdgeID: s.EdgeID,
		DefaultQueues: int(s.DefaultQueues), MaxMessage: int(s.MaxMessage), Deduplicate: s.Deduplicate,
		Ingest: settings.Ingest, Streams: settings.Streams, Lanes: settings.Lanes, Upstreams: settings.Upstreams,
		DeadLetters: settings.DeadLetters, Downlinks: settings.Downlinks,
		Sockets: inputs, Budget: n.budget.sidecar, Access: n.auth.control, Logger: n.log.With("role", configs.RoleSidecar),
		Health: &n.monitor.Health,
	}
	if n.member != nil {
		o.EdgeID = n.member.Edge()
	}
	if o.DelayLevels, err = message.ParseDelayLevels(s.DelayLevels); err == nil {
		err = n.setInputOptions(&o, &s.Doors)
	}
	return o, err
}

// sidecarSettings returns the options that a reload can change. Its senders have not connected yet.
func (n *Node) sidecarSettings(c *configs.Config) (sidecar.Settings, error) {
	upstreams, err := n.newUpstreams(c)
	if err != nil {
		return sidecar.Settings{}, err
	}
	inputs, err := ingestSettings(c)
	if err != nil {
		return sidecar.Settings{}, err
	}
	return sidecar.Settings{
		Ingest: inputs, Streams: c.Sidecar.StreamSettings(), Lanes: laneRules(c), Upstreams: upstreams,
		MQTT: mqttOptions(&c.Sidecar.Doors.MQTT).Settings, DeadLetters: deadLetterSettings(c), Downlinks: downlinkSettings(c),
	}, nil
}

func laneRules(c *configs.Config) []lanes.Rule {
	rules := make([]lanes.Rule, len(c.Sidecar.Lanes))
	for i, lane := range c.Sidecar.Lanes {
		rules[i] = lanes.Rule(lane)
	}
	return rules
}

func deadLetterSettings(c *configs.Config) deadletters.Settings {
	d := c.Sidecar.DeadLetters
	return deadletters.Settings{MaxBytes: int64(d.MaxBytes), MaxMessages: int(d.MaxMessages), NoticeTopic: d.ForwardTopic}
}

func downlinkSettings(c *configs.Config) downlink.Settings {
	all := downlink.Settings{}
	for name, d := range c.Sidecar.Downlinks {
		all[name] = downlink.Subscription{
			Upstream: d.Upstream, From: d.From, To: d.To, Tags: d.Tags, Group: d.Group, TTL: time.Duration(d.TTL),
			Stream: cmp.Or(d.Stream, c.Sidecar.Upstreams[d.Upstream].Stream),
		}
	}
	return all
}
