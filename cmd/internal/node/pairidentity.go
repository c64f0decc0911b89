package node

import (
	"context"
	"errors"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/overlay"
)

// Only the master of a pair contacts the core. It has a new member in each epoch, whose saves wait for the in-sync
// slaves. At other times, a host has a copy in memory, for its status and for elections.

// leadIdentity opens the identity on a master's store.
func (s *replicatedSidecar) leadIdentity(c *configs.Config, store segment.FS) error {
	if s.node.member.Load() == nil {
		return nil
	}
	o := memberOptions(c, configuredToken(c), s.node.log)
	o.FS, o.Master = store, true
	return s.node.useMember(o)
}

// refreshIdentity reads the identity of a host that is not serving, and returns why it must not serve with that.
func (s *replicatedSidecar) refreshIdentity() error {
	c := s.config.Load()
	if s.node.member.Load() == nil || !IsEnrolled(c) {
		return s.restartIfEnrolled(c)
	}
	o := memberOptions(c, configuredToken(c), nil)
	o.FS = overlay.New()
	if err := s.node.useMember(o); err != nil {
		return err
	}
	if s.node.member.Load().Missing() {
		return errors.New("the upstream has no token, and no peer has supplied the identity; " + enroll.MountAdvice(c.Data))
	}
	return nil
}

// restartIfEnrolled restarts a host that learns only from the copied identity that its upstream is a core. Its token
// was in a variable, without which the configuration has the default upstream.
func (s *replicatedSidecar) restartIfEnrolled(c *configs.Config) error {
	if !s.beganUnjoined || !hasJoined(c) {
		return nil
	}
	if next, err := s.node.options.Loader.Load(); err == nil && IsEnrolled(next) {
		s.node.newIdentity.Notify()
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
	problems := n.member.Load().Problems()
	if len(problems) == 0 || !replicates(c, configs.RoleSidecar) || n.Sidecar() != nil {
		return problems
	}
	if n.replication.replica.Status().InSync && !hasJoined(c) {
		return problems
	}
	return nil
}
