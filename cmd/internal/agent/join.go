package agent

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/edge"
)

// OpenMember opens the identity of the sidecar whose store is in storeDir, for a command. The token may be nil.
func OpenMember(c *configs.Config, storeDir string, token *enroll.Token, log *slog.Logger) (*enroll.Member, error) {
	return enroll.OpenMember(memberOptions(c, storeDir, token, log))
}

func memberOptions(c *configs.Config, storeDir string, token *enroll.Token, log *slog.Logger) enroll.MemberOptions {
	return enroll.MemberOptions{
		Dir: filepath.Join(c.Data, enroll.DirName), Token: token, Edge: c.Sidecar.EdgeID, Logger: log,
		Store: storeDir, Addresses: enrolledAddresses(c), Empty: !hasSpool(storeDir),
		DefaultEdge: func(former string) string {
			return edge.DefaultID(segment.OS(), storeDir, former)
		},
	}
}

// Join requests a member's certificate from the gateways that a token names.
func Join(ctx context.Context, member *enroll.Member, token *enroll.Token) error {
	urls, err := gateway.ParseURLs(gateway.EnrolledURLs(token.Addresses))
	if err != nil {
		return err
	}
	return gateway.NewEnrolledNetwork(link.New(link.Options{}), urls, member, token).Join(ctx)
}

// IsEnrolled reports whether a sidecar has an upstream that it joins, or has joined.
func IsEnrolled(c *configs.Config) bool { return len(enrolledAddresses(c)) > 0 }

// IsCore reports whether an upstream is the core that enrolls the edge. The core's certificate proves that.
func IsCore(u configs.Upstream) bool {
	return u.Kind == configs.KindRocketMQ && gateway.IsEnrolled(u.URL)
}

// enrolledAddresses returns the gateways of the first upstream that is a core.
func enrolledAddresses(c *configs.Config) (addresses []string) {
	for _, name := range slices.Sorted(maps.Keys(c.Sidecar.Upstreams)) {
		if u := c.Sidecar.Upstreams[name]; c.Has(configs.RoleSidecar) && IsCore(u) {
			urls, _ := gateway.ParseURLs(u.URL)
			for _, url := range urls {
				addresses = append(addresses, url.Address)
			}
			break
		}
	}
	return addresses
}

// ConfiguredToken returns the first token of the upstreams, or nil.
func ConfiguredToken(c *configs.Config) (token *enroll.Token) {
	for _, name := range slices.Sorted(maps.Keys(c.Sidecar.Upstreams)) {
		token = cmp.Or(token, JoinToken(c.Sidecar.Upstreams[name]))
	}
	return token
}

// JoinToken returns the token of an upstream, or nil. The loader has validated it.
func JoinToken(u configs.Upstream) *enroll.Token {
	if u.Kind != configs.KindRocketMQ {
		return nil
	}
	token, _ := enroll.ParseToken(u.Token)
	return token
}
