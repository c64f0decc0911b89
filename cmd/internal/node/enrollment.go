package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/sidecar/edge"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/overlay"
)

// OpenMember returns the identity in a configuration's data directory. The token may be nil.
func OpenMember(c *configs.Config, token *enroll.Token, log *slog.Logger) (*enroll.Member, error) {
	return enroll.OpenMember(memberOptions(c, token, log))
}

func memberOptions(c *configs.Config, token *enroll.Token, log *slog.Logger) enroll.MemberOptions {
	return enroll.MemberOptions{
		Dir: filepath.Join(c.Data, enroll.DirName), Token: token, Edge: c.Sidecar.EdgeID, Logger: log,
		Store: StoreDir(c, configs.RoleSidecar), Addresses: enrolledAddresses(c), Empty: !hasSpool(c),
		DefaultEdge: func(former string) string {
			return edge.DefaultID(segment.OS(), StoreDir(c, configs.RoleSidecar), former)
		},
	}
}

// Join gets a member its certificate from the gateways of a token.
func Join(ctx context.Context, member *enroll.Member, token *enroll.Token) error {
	urls, err := gateway.ParseURLs(gateway.EnrolledURLs(token.Addresses))
	if err != nil {
		return err
	}
	return gateway.NewEnrolledNetwork(link.New(link.Options{}), urls, member, token).Join(ctx)
}

// IsEnrolled reports whether a sidecar has an upstream that it joins, or has joined.
func IsEnrolled(c *configs.Config) bool { return len(enrolledAddresses(c)) > 0 }

// enrolledAddresses returns the gateways of the first such upstream.
func enrolledAddresses(c *configs.Config) (addresses []string) {
	for _, name := range slices.Sorted(maps.Keys(c.Sidecar.Upstreams)) {
		if u := c.Sidecar.Upstreams[name]; c.Has(configs.RoleSidecar) && isCore(u) {
			urls, _ := gateway.ParseURLs(u.URL)
			for _, url := range urls {
				addresses = append(addresses, url.Address)
			}
			break
		}
	}
	return addresses
}

// openMember loads the edge's identity, if an upstream needs one.
func (n *Node) openMember(c *configs.Config) error {
	n.newIdentity = wake.NewSignal()
	n.supervisor.add("identity", func(ctx context.Context) error {
		if n.newIdentity.Wait(ctx) {
			return enroll.ErrNewIdentity
		}
		return nil
	})
	if !IsEnrolled(c) {
		return nil
	}
	o := memberOptions(c, configuredToken(c), n.log)
	if replicates(c, configs.RoleSidecar) {
		o.FS = overlay.New() // until leadIdentity
	} else {
		o.Mark, o.Report = enroll.HostMark(c.Data), n.reportLosses
	}
	if err := n.useMember(o); err != nil {
		return err
	}
	n.monitor.Health.Add(health.Process, health.Func(func() []health.Problem { return n.identityProblems(c) }))
	return nil
}

func (n *Node) useMember(o enroll.MemberOptions) error {
	o.Restart = n.newIdentity
	member, err := enroll.OpenMember(o)
	if err != nil {
		return err
	}
	member.TakeOver()
	n.member.Store(member)
	return nil
}

// configuredToken returns the first token of the upstreams, or nil.
func configuredToken(c *configs.Config) (token *enroll.Token) {
	for _, name := range slices.Sorted(maps.Keys(c.Sidecar.Upstreams)) {
		token = cmp.Or(token, joinToken(c.Sidecar.Upstreams[name]))
	}
	return token
}

// joinToken returns the token of an upstream, or nil. The configuration has checked it.
func joinToken(u configs.Upstream) *enroll.Token {
	if u.Kind != configs.KindRocketMQ {
		return nil
	}
	token, _ := enroll.ParseToken(u.Token)
	return token
}

var errMemberNeedsRestart = errors.New("joining a core sets the edge id, so it needs a restart")
