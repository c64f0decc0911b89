// Package sluicetest runs a real name server and broker inside a test, on loopback and in a temporary directory:
//
//	func TestCheckout(t *testing.T) {
//		server := sluicetest.Start(t)
//		checkout(t.Context(), server.Client)
//		...
//	}
//
// Unlike the fake in client/clienttest it has all features, such as retries, delays, transactions, filters and pop.
// It needs Linux, and brings the server's modules into the tests that import it.
package sluicetest

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/embedded"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

const (
	// setupTimeout bounds each step that waits for the servers. It is long, because test machines can be slow.
	setupTimeout = time.Minute
	pollInterval = 2 * time.Millisecond
)

// A Server is a name server and a broker that stop when the test ends. Tests with a Server each may run in parallel.
type Server struct {
	Addr   string         // of the name server, for client.Options.NameServers or NAMESRV_ADDR
	Client *client.Client // connected, and closed when the test ends

	t      testing.TB
	broker *embedded.Node
}

// Start returns a Server that is ready for sends, or fails the test. Topics and groups are created at their first use.
// Warnings go to the test's output.
//
// settings are configuration keys in the form key=value. For example, "broker.delay_levels=1s" makes every retry
// come after a second. The broker flushes in the background unless they set broker.flush.
func Start(t testing.TB, settings ...string) *Server {
	t.Helper()
	defaults := []string{"log.level=warn", "broker.vip_channel=false", "broker.flush=async", "broker.store.segment=16MiB"}
	settings = slices.Concat(defaults, settings)
	names := startNode(t, without("broker", settings), "roles=[namesrv]", "namesrv.listen=127.0.0.1:0")
	s := &Server{Addr: names.Addr(embedded.NameServer), t: t}
	s.broker = startNode(t, without("namesrv", settings), "roles=[broker]", "broker.listen=127.0.0.1:0", "broker.namesrv=["+s.Addr+"]")
	s.Client = s.Connect(client.Options{})
	s.await("the broker to register", func(ctx context.Context) error {
		_, err := admin.Masters(ctx, s.Client, "")
		return err
	})
	return s
}

// without leaves out the settings of a role, about which a node without that role would warn.
func without(role string, settings []string) []string {
	return slices.DeleteFunc(slices.Clone(settings), func(setting string) bool { return strings.HasPrefix(setting, role) })
}

// startNode runs a node with the caller's settings and a role's own, which take precedence.
func startNode(t testing.TB, settings []string, role ...string) *embedded.Node {
	t.Helper()
	n, err := embedded.Start(embedded.Options{Set: slices.Concat(settings, role, []string{"data=" + t.TempDir()}), Log: t.Output()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Errorf("the Sluice server has failed: %v", err)
		}
	})
	return n
}

// Connect returns another client, as each member of a consumer group needs. It sets o.NameServers. By default the
// client logs warnings to the test's output, and signs as access.admin if the settings require authentication.
func (s *Server) Connect(o client.Options) *client.Client {
	s.t.Helper()
	o.NameServers = []string{s.Addr}
	if o.Logger == nil {
		o.Logger = slog.New(slog.NewTextHandler(s.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	if access := s.broker.Config().Access; access.Authentication && o.AccessKey == "" && o.Signer == nil {
		o.AccessKey, o.SecretKey = access.Admin.User, access.Admin.Password
	}
	ctx, cancel := context.WithTimeout(context.Background(), setupTimeout)
	defer cancel()
	c, err := client.Connect(ctx, o)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		if err := c.Close(); err != nil {
			s.t.Errorf("cannot close a Sluice client: %v", err)
		}
	})
	return c
}

// CreateTopic creates a topic and returns its queues once clients can find them. A consumer that starts before
// its topic exists would notice the topic only after a second.
func (s *Server) CreateTopic(name string, queues int) (created []client.Queue) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), setupTimeout)
	defer cancel()
	topic := protocol.TopicConfig{
		TopicName: name, ReadQueueNums: int32(queues), WriteQueueNums: int32(queues), Perm: protocol.PermRead | protocol.PermWrite,
	}
	if err := admin.CreateTopic(ctx, s.Client, s.broker.Addr(embedded.Broker), topic); err != nil {
		s.t.Fatalf("cannot create the topic %s: %v", name, err)
	}
	s.await("the route of "+name, func(ctx context.Context) error {
		route, err := s.Client.RefreshRoute(ctx, name)
		if err != nil {
			return err
		}
		if created = slices.Clone(route.Read); len(created) != queues {
			return errors.New("it has its former number of queues")
		}
		return nil
	})
	return created
}

// await repeats check until it returns nil. The broker registers in the background.
func (s *Server) await(what string, check func(context.Context) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), setupTimeout)
	defer cancel()
	for err := check(ctx); err != nil; err = check(ctx) {
		if !wake.Sleep(ctx, pollInterval) {
			s.t.Fatalf("timed out waiting for %s: %v", what, err)
		}
	}
}
