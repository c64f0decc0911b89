package node

import (
	"context"

	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/observe/health"
)

// refreshIdentity reads the identity of a host that is not serving, and returns why it must not serve with that.
func (s *replicatedSidecar) refreshIdentity() error {
	c := s.config.Load()
	if s.node.identity.Member() == nil || !agent.IsEnrolled(c) {
		return s.restartIfEnrolled(c)
	}
	return s.node.identity.Refresh(c)
}

// restartIfEnrolled restarts a host that learns only from the copied identity that its upstream is a core. Its token
// was in a variable, without which the configuration has the default upstream.
func (s *replicatedSidecar) restartIfEnrolled(c *configs.Config) error {
	if !s.beganUnjoined || !s.node.identity.HasJoined(c) {
		return nil
	}
	if next, err := s.node.options.Loader.Load(); err == nil && agent.IsEnrolled(next) {
		s.node.identity.Restart()
		return enroll.ErrNewIdentity
	}
	return nil
}

// followIdentity reads the identity now, and whenever the master has changed it.
func (s *replicatedSidecar) followIdentity(ctx context.Context) {
	s.identityChanged.Notify()
	for s.identityChanged.Wait(ctx) {
		if err := s.refreshIdentity(); err != nil {
			s.node.log.Warn("this host cannot serve yet", "err", err)
		}
	}
}

// identityProblems leaves a pair's problems to its master, unless this host has caught up and still has no identity.
func (n *Node) identityProblems(c *configs.Config) []health.Problem {
	problems := n.identity.Member().Problems()
	if len(problems) == 0 || !replicates(c, configs.RoleSidecar) || n.Sidecar() != nil {
		return problems
	}
	if n.replication.replica.Status().InSync && !n.identity.HasJoined(c) {
		return problems
	}
	return nil
}
