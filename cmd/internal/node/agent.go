package node

import (
	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// agentProcess implements agent.Process.
type agentProcess struct{ *Node }

func (p agentProcess) SetOverlay(step reload.OverlayStep) (reload.Outcome, error) {
	return p.reloader.SetOverlay(step)
}

func (p agentProcess) ForwardingSettings(c *configs.Config) sidecar.Settings {
	upstreams := map[string]lanes.Upstream{}
	for name, u := range c.Sidecar.Upstreams {
		upstreams[name] = forwardingOptions(name, u, nil)
	}
	return sidecar.Settings{Streams: c.Sidecar.StreamSettings(), Lanes: c.Forwarding().Routes, Downlinks: downlinkSettings(c), Upstreams: upstreams}
}

func (p agentProcess) Monitor() *status.Monitor { return p.sidecar.Load().Monitor }

func (p agentProcess) Values() *redact.Values { return p.options.Loader.Values }

func (p agentProcess) RetryUpstreams() { p.retryUpstreams() }

// openIdentity loads the edge's identity, if an upstream needs one.
func (n *Node) openIdentity(c *configs.Config) error {
	n.supervisor.add("identity", n.identity.Run)
	if !agent.IsEnrolled(c) {
		return nil
	}
	if err := n.identity.Open(c, n.reportLosses); err != nil {
		return err
	}
	n.monitor.Health.Add(health.Process, health.Func(func() []health.Problem { return n.identityProblems(c) }))
	return nil
}

// reportLosses adds problems to those of the sidecar's store, and reports whether they are durable.
func (n *Node) reportLosses(problems []health.Problem) bool {
	files := n.stores[configs.RoleSidecar].State()
	for _, p := range problems {
		n.log.Error(p.Cause, "fix", p.Fix)
		files.Report(p)
	}
	return files.Save()
}
