package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/enroll"
	"github.com/sluicemq/sluice/internal/gateway"
	"github.com/sluicemq/sluice/internal/health"
	"github.com/sluicemq/sluice/internal/link"
	"github.com/sluicemq/sluice/internal/textfile"
	"github.com/sluicemq/sluice/internal/wake"
	"github.com/sluicemq/sluice/sidecar/edge"
	"github.com/sluicemq/sluice/spool/segment"
)

// OpenMember returns the identity in a configuration's data directory. The token may be nil.
func OpenMember(c *configs.Config, token *enroll.Token, log *slog.Logger) (*enroll.Member, error) {
	return enroll.OpenMember(memberOptions(c, token, log))
}

func memberOptions(c *configs.Config, token *enroll.Token, log *slog.Logger) enroll.MemberOptions {
	return enroll.MemberOptions{
		Dir: filepath.Join(c.Data, enroll.DirName), Token: token, Edge: c.Sidecar.EdgeID, Logger: log,
		Addresses: enrolledAddresses(c),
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
		if u := c.Sidecar.Upstreams[name]; c.Has(configs.RoleSidecar) && u.Kind == configs.KindRocketMQ && gateway.IsEnrolled(u.URL) {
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
	if !IsEnrolled(c) {
		return nil
	}
	var err error
	if n.member, err = OpenMember(c, configuredToken(c), n.log); err != nil {
		return err
	}
	n.monitor.Health.Add(health.Process, n.member)
	if replicates(c, configs.RoleSidecar) {
		n.supervisor.add("enrollment", n.keepSlaveEnrolled)
	}
	return nil
}

// keepSlaveEnrolled has a slave join and renew as its master does, so that a fail-over finds it ready.
func (n *Node) keepSlaveEnrolled(ctx context.Context) error {
	backoff := wake.Backoff{Min: 5 * time.Second, Max: time.Hour}
	for pause := time.Duration(0); wake.Sleep(ctx, pause); {
		if n.Sidecar() == nil && n.visitCore(ctx) == nil {
			backoff.Min = backoff.Max // once enrolled, it only has to renew
		}
		pause = backoff.Next()
	}
	return nil
}

func (n *Node) visitCore(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for name, u := range n.Config().Sidecar.Upstreams {
		if urls, _ := gateway.ParseURLs(u.URL); len(urls) > 0 && urls[0].Enrolled {
			if err = gateway.NewEnrolledNetwork(link.New(link.Options{Network: n.options.Network}), urls, n.member, joinToken(u)).Visit(ctx); err != nil {
				n.log.Warn("this slave cannot connect to the core", "upstream", name, "err", err)
			}
		}
	}
	return err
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

// LoadAuthority reads the file of gateway.authority.
func LoadAuthority(file string) (*enroll.Authority, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return nil, fmt.Errorf("cannot load the authority: %w", err)
	}
	authority, err := enroll.ParseAuthority(text)
	if err != nil {
		return nil, fmt.Errorf("cannot load the authority %s: %w", file, err)
	}
	return authority, nil
}

// An authorityFile keeps a gateway's authority the same as its file, and reports when it cannot.
type authorityFile struct {
	path    string
	server  *gateway.Server
	log     *slog.Logger
	failure atomic.Pointer[error]
}

func (f *authorityFile) watch(ctx context.Context) error {
	return configs.WatchFiles(ctx, func() []string { return []string{f.path} }, nil, f.reload)
}

func (f *authorityFile) reload() {
	authority, err := LoadAuthority(f.path)
	var changed bool
	if err == nil {
		changed, err = f.server.SetAuthority(authority)
	}
	if f.failure.Store(&err); changed {
		f.log.Info("authority reloaded", "file", f.path, "fingerprint", authority.Fingerprint())
	}
}

func (f *authorityFile) Problems() []health.Problem {
	if err := f.failure.Load(); err != nil && *err != nil {
		return health.List{configNotInForce.Problemf(f.path, "the gateway keeps its authority until it restarts: %v", *err)}
	}
	return nil
}
