package node_test

import (
	"context"
	"crypto/x509"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

// A wiretap is a network that keeps all that its clients write.
type wiretap struct {
	sockets.Network
	mu      sync.Mutex
	written strings.Builder
}

func (w *wiretap) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := w.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return tappedConn{conn, w}, nil
}

func (w *wiretap) hasCarried(text string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Contains(w.written.String(), text)
}

type tappedConn struct {
	net.Conn
	tap *wiretap
}

func (c tappedConn) Write(p []byte) (int, error) {
	c.tap.mu.Lock()
	c.tap.written.Write(p)
	c.tap.mu.Unlock()
	return c.Conn.Write(p)
}

// withAuthority returns the settings of a secured host that has an authority, followed by more.
func withAuthority(t *testing.T, a *enroll.Authority, more ...string) []string {
	file := filepath.Join(t.TempDir(), "authority.pem")
	fixture.WriteFile(t, file, string(a.PEM()))
	return slices.Concat([]string{"gateway.authority=" + file, "access.authentication=true", "access.admin={user: admin, password: secret}"}, more)
}

func TestHostsWithAnAuthorityUseTLSAmongThemselves(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		first, err := enroll.NewAuthority()
		must(t, err)
		second, err := first.Rotate()
		must(t, err)
		third, err := second.Rotate()
		must(t, err)
		foreign, err := enroll.NewAuthority()
		must(t, err)
		own := tlsKeys(fixture.Issue(t, newAuthority(t, "ca"), x509.Certificate{}))
		const required = "namesrv.tls.required=true"
		for _, c := range []struct {
			name            string
			namesrv, broker []string
			reason          string
		}{
			{"optional", withAuthority(t, first), withAuthority(t, first), ""},
			{"required", withAuthority(t, first, required), withAuthority(t, first), ""},
			{"the server has rotated", withAuthority(t, third), withAuthority(t, first), ""},
			{"the client has rotated", withAuthority(t, first), withAuthority(t, second), ""},
			{"the client has rotated twice", withAuthority(t, first), withAuthority(t, third), ""},
			{"the client has retired the former one", withAuthority(t, second), withAuthority(t, second.Retire()), ""},
			{"the server has its own certificate", withAuthority(t, first, "namesrv.tls="+own), withAuthority(t, first), ""},
			{"the client has its own certificate", withAuthority(t, first), withAuthority(t, first, "broker.tls="+own), ""},
			{"the client requires its own certificate", withAuthority(t, first, required), withAuthority(t, first, "broker.tls="+own, "broker.tls.required=true"), ""},
			{"the server requires its own certificate", withAuthority(t, first, "namesrv.tls="+own, required), withAuthority(t, first), ""},
			{"the server has only its own", []string{"namesrv.tls=" + own, "namesrv.anonymous=true", "access.unsigned_remote_operators=true"},
				withAuthority(t, first, "broker.tls="+own), ""},
			{"the server's is retired", withAuthority(t, first), withAuthority(t, second.Retire()), "gateway.authority"},
			{"the server has another", withAuthority(t, foreign), withAuthority(t, first), "gateway.authority"},
			{"the server has none", []string{"namesrv.anonymous=true"}, withAuthority(t, first), "gateway.authority"},
		} {
			t.Log(c.name)
			network := memnet.New()
			tap := &wiretap{Network: sourcedNetwork{network, "10.0.0.2"}}
			namesrv := nodetest.Start(t, network, t.TempDir(), append(c.namesrv, "roles=namesrv", "namesrv.listen=10.0.0.1:9876")...)
			broker := nodetest.Start(t, tap, t.TempDir(), append(c.broker, "roles=broker", "broker.listen=10.0.0.2:10911", "broker.namesrv=10.0.0.1:9876")...)
			code := ""
			if c.reason != "" {
				code = "namesrv-unreachable"
			}
			expectProblems(t, broker, time.Second, code, c.reason)
			if tap.hasCarried("broker-a") {
				t.Errorf("%s: the broker has registered in plain text, want TLS", c.name)
			}
			broker.Stop()
			namesrv.Stop()
		}
	})
}

func TestAHostWithAFormerAuthorityIsFound(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		former, err := enroll.NewAuthority()
		must(t, err)
		current, err := former.Rotate()
		must(t, err)
		for name, c := range map[string]struct {
			settings []string
			want     bool
		}{
			"former":  {withAuthority(t, former), true},
			"current": {withAuthority(t, current), false},
			"none":    {nil, false},
		} {
			network := memnet.New()
			n := nodetest.Start(t, network, t.TempDir(), append(c.settings, "roles=namesrv")...)
			got, err := certs.HasFormerAuthority(t.Context(), network, n.Addr(node.Namesrv), current)
			if err != nil || got != c.want {
				t.Errorf("a host with the authority %s has a former one: %t, %v; want %t", name, got, err, c.want)
			}
		}
	})
}

func TestACoreRejectsPlainTextOnlyFromOtherHosts(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		authority, err := enroll.NewAuthority()
		must(t, err)
		network := memnet.New()
		neighbour := sourcedNetwork{network, "10.0.0.2"}
		core := nodetest.Start(t, network, t.TempDir(), withAuthority(t, authority, "roles=namesrv,broker", "namesrv.tls.required=true", "broker.tls.required=true",
			"namesrv.listen=10.0.0.1:9876", "broker.listen=10.0.0.1:10911", "grpc.listen=10.0.0.1:8081")...)
		time.Sleep(time.Second)
		command := node.ContactOf(core.Config()).TLS.Network(neighbour)
		for listener, key := range map[node.ListenerName]string{node.Namesrv: "namesrv.tls.required", node.Broker: "broker.tls.required"} {
			address := core.Addr(listener)
			ask := func(from sockets.Network) error {
				o := remoting.ClientOptions{Network: from, Signer: signature.NewSigner(signature.Credentials{AccessKey: "admin", SecretKey: "secret"})}
				return callOnce(t, o, address, protocol.NewRequest(protocol.AuthListUser, &protocol.ListUsersRequest{}, nil))
			}
			if err := ask(neighbour); err == nil || !strings.Contains(err.Error(), key) {
				t.Errorf("plain text from another host gives %v, want a refusal that names %s", err, key)
			}
			must(t, ask(command))
			must(t, ask(network))
			must(t, ask(sourcedNetwork{network, "10.0.0.1"}))
		}
		if err := visitGRPC(t, neighbour, core.Addr(node.BrokerGRPC)); err == nil || !strings.Contains(err.Error(), "broker.tls.required") {
			t.Errorf("gRPC in plain text from another host gives %v, want a refusal that names the key", err)
		}
	})
}
