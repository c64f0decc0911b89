package node_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
)

// A securedSite has a core like that of 'sluice init', and edges behind a firewall.
type securedSite struct {
	*gatewaySite
	authority     *enroll.Authority
	file, coreDir string
	core          *nodetest.Node
	admin         *client.Client
	edges         int // that have started
}

const securedAccess = "access={authentication: true, authorization: true, admin: {user: admin, password: secret}}"

func newSecuredSite(t *testing.T) *securedSite {
	s := &securedSite{gatewaySite: newGatewaySite(t), file: filepath.Join(t.TempDir(), "authority.pem"), coreDir: t.TempDir()}
	s.setAuthority(enroll.NewAuthority())
	return s
}

func (s *securedSite) setAuthority(a *enroll.Authority, err error) {
	must(s.t, err)
	s.authority = a
	fixture.WriteFile(s.t, s.file, string(a.PEM()))
}

func (s *securedSite) runCore(settings ...string) {
	s.core = nodetest.Start(s.t, s.network, s.coreDir, append([]string{"roles=namesrv,broker", securedAccess,
		"gateway.listen=127.0.0.1:443", "gateway.authority=" + s.file}, settings...)...)
	s.admin = connect(s.t, client.Options{Network: s.network, Signer: signature.NewSigner(signature.Credentials{AccessKey: "admin", SecretKey: "secret"})})
	must(s.t, admin.CreateTopic(s.t.Context(), s.admin, s.core.Addr(node.Broker), oneQueue("orders")))
	synctest.Wait() // the broker registers
}

// stopCore leaves nothing running, so that months pass quickly.
func (s *securedSite) stopCore() {
	_ = s.admin.Close()
	s.core.Stop()
}

func (s *securedSite) token(edge string) *enroll.Token {
	token, err := s.authority.NewToken(enroll.Claims{
		Addresses: []string{"core.example.com:444", "core.example.com:443"}, Edge: edge, Uses: 1, Expires: time.Now().Add(time.Hour).Unix(),
		Send: []string{"*"}, Receive: []string{"orders"},
	})
	must(s.t, err)
	return token
}

func (s *securedSite) edgeOptions(dir string, token *enroll.Token) node.Options {
	s.edges++
	return nodetest.Options(s.shop, dir, "roles=sidecar", upstreamKey+"token="+token.Text(), shortBackoff, "sidecar.downlinks.orders={upstream: core, from: orders}",
		fmt.Sprintf("sidecar.inputs.http.listen=127.0.0.1:%d", 20000+s.edges), fmt.Sprintf("sidecar.inputs.rocketmq.listen=127.0.0.1:%d", 21000+4*s.edges))
}

func (s *securedSite) runEdge(dir string, token *enroll.Token) *nodetest.Node {
	return nodetest.StartWith(s.t, s.edgeOptions(dir, token))
}

func (s *securedSite) command(body string) {
	_, err := s.admin.CallOK(s.t.Context(), s.core.Addr(node.Broker), javaSend(body))
	must(s.t, err)
}

func (s *securedSite) awaitCommands(edge *nodetest.Node, want ...string) {
	s.t.Helper()
	awaitBodies(s.t, connect(s.t, client.Options{Network: s.network, NameServers: []string{edge.Addr(node.SidecarRocketMQ)}}), "orders", want...)
}

func (s *securedSite) revoke(broker *nodetest.Node, edge string) {
	body, err := json.Marshal(enroll.Revocation{Edge: edge})
	must(s.t, err)
	_, err = s.admin.CallOK(s.t.Context(), broker.Addr(node.Broker), protocol.NewRequest(protocol.RevokeEdge, nil, body))
	must(s.t, err)
}

func awaitHealthy(t *testing.T, edge *nodetest.Node) {
	t.Helper()
	eventually(t, func() error {
		if problems := edge.Sidecar().Status().Problems; len(problems) > 0 {
			time.Sleep(time.Second)
			return fmt.Errorf("the edge has problems: %q", problems)
		}
		return nil
	})
}

// cloneOf copies an edge's identity.
func cloneOf(t *testing.T, dir string) string {
	clone := t.TempDir()
	must(t, os.CopyFS(filepath.Join(clone, enroll.DirName), os.DirFS(filepath.Join(dir, enroll.DirName))))
	return clone
}

func TestEdgeSpoolsUntilItCanJoin(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		token := s.token("")
		edge := s.runEdge(dir, token)
		post(t, s.network, edge, "1")
		awaitReason(t, edge, "offline")
		edge.Stop()
		edge = s.runEdge(dir, token)
		s.runCore()
		s.command("open")
		awaitBodies(t, s.admin, "demo", "1")
		s.awaitCommands(edge, "open")
		awaitHealthy(t, edge)

		second := s.runEdge(t.TempDir(), token)
		post(t, s.network, second, "2")
		awaitReason(t, second, "the token is used up")
	})
}

func TestEdgeReturnsAfterMonthsAndFollowsRotations(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		token := s.token("a")
		s.runCore()
		edge := s.runEdge(dir, token)
		awaitHealthy(t, edge)
		edge.Stop()
		s.stopCore()
		time.Sleep(400 * 24 * time.Hour)
		s.setAuthority(s.authority.Rotate())
		s.runCore()
		edge = s.runEdge(dir, token)
		post(t, s.network, edge, "1")
		awaitBodies(t, s.admin, "demo", "1")

		s.setAuthority(s.authority.Rotate())
		_, err := s.core.Reload(t.Context())
		must(t, err)
		time.Sleep(time.Minute) // in which the edge has to renew by itself
		s.setAuthority(s.authority.Retire(), nil)
		_, err = s.core.Reload(t.Context())
		must(t, err)
		post(t, s.network, edge, "2")
		awaitBodies(t, s.admin, "demo", "1", "2")
		awaitHealthy(t, edge)
	})
}

func TestOpenTunnelEndsWhenItsCertificateIsDue(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		token := s.token("a")
		member, err := enroll.OpenMember(enroll.MemberOptions{Dir: t.TempDir(), Token: token, DefaultEdge: strings.Clone})
		must(t, err)
		urls, err := gateway.ParseURLs("sluice://core.example.com:443")
		must(t, err)
		network := gateway.NewEnrolledNetwork(s.shop, urls, member, token)
		s.runCore()
		must(t, network.Join(t.Context()))
		s.stopCore()
		time.Sleep(60*24*time.Hour - time.Minute)
		s.runCore()
		lifeOfTunnel := func() time.Duration {
			conn, err := network.Dial(t.Context(), s.core.Addr(node.Broker))
			must(t, err)
			defer func() { _ = conn.Close() }()
			began := time.Now()
			must(t, conn.SetReadDeadline(began.Add(90*time.Second)))
			_, _ = io.Copy(io.Discard, conn)
			return time.Since(began)
		}
		if due, renewed := lifeOfTunnel(), lifeOfTunnel(); due > time.Minute || renewed != 90*time.Second {
			t.Errorf("the tunnels were open for %s and %s", due, renewed)
		}
	})
}

func TestRevokedEdgeGetsNothingUntilItJoinsAgain(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		token := s.token("a")
		s.runCore()
		edge := s.runEdge(dir, token)
		s.command("before")
		s.awaitCommands(edge, "before")
		post(t, s.network, edge, "1")
		awaitBodies(t, s.admin, "demo", "1")
		time.Sleep(time.Second)

		s.revoke(s.core, "a")
		s.command("after")
		post(t, s.network, edge, "2")
		awaitReason(t, edge, "refuses this host: edge a has been revoked")
		if listed := s.core.Broker().Edges().List(); len(listed) != 1 || listed[0].State != fleet.Disconnected {
			t.Errorf("the core lists %+v, want a disconnected edge", listed)
		}
		edge.Stop()
		edge = s.runEdge(dir, token)
		time.Sleep(afterBackoff)
		s.awaitCommands(edge, "before")
		awaitBodies(t, s.admin, "demo", "1")

		edge.Stop()
		edge = s.runEdge(dir, s.token("a"))
		s.awaitCommands(edge, "before", "after")
		awaitBodies(t, s.admin, "demo", "1", "2")
		awaitHealthy(t, edge)
	})
}

func TestCloneOfARunningEdgeNeverTakesItsCommands(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		token := s.token("a")
		s.runCore()
		edge := s.runEdge(dir, token)
		awaitHealthy(t, edge)
		cloneDir := cloneOf(t, dir)
		clone := s.runEdge(cloneDir, token)
		post(t, s.network, clone, "from the clone")
		awaitReason(t, clone, "another sidecar is connected as edge a")
		awaitHealthy(t, edge)

		s.command("open")
		s.awaitCommands(edge, "open")
		awaitReason(t, clone, "another sidecar is connected as edge a")

		clone.Stop()
		awaitHealthy(t, s.runEdge(cloneDir, s.token("b")))
		awaitBodies(t, s.admin, "demo", "from the clone")
	})
}

// A dyingNetwork is that of a host that loses power: its connections go silent and stay open at the other end.
type dyingNetwork struct {
	*shopNetwork
	dead atomic.Bool
}

type dyingConn struct {
	net.Conn
	dead *atomic.Bool
}

func (n *dyingNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.shopNetwork.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return dyingConn{conn, &n.dead}, nil
}

func (c dyingConn) Write(p []byte) (int, error) {
	if c.dead.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestStartAfterAPowerCutIsNoClone(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		token := s.token("a")
		s.runCore()
		o, network := s.edgeOptions(dir, token), &dyingNetwork{shopNetwork: s.shop}
		o.Network = network
		awaitHealthy(t, nodetest.StartWith(t, o))
		network.dead.Store(true)
		o = s.edgeOptions(cloneOf(t, dir), token)
		o.Loader.Set = append(o.Loader.Set, upstreamKey+"timeout=2s") // less than the search for a clone
		edge := nodetest.StartWith(t, o)
		s.command("open")
		post(t, s.network, edge, "1")
		awaitBodies(t, s.admin, "demo", "1")
		s.awaitCommands(edge, "open")
	})
}

func TestNewAndRestoredBrokersLearnOfEdges(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		s.runCore()
		kept, revoked := s.runEdge(t.TempDir(), s.token("kept")), s.runEdge(t.TempDir(), s.token("revoked"))
		awaitHealthy(t, kept)
		awaitHealthy(t, revoked)
		s.revoke(s.core, "revoked")
		added := nodetest.Start(t, s.network, t.TempDir(), "roles=broker", securedAccess, "broker.name=added", "broker.listen=127.0.0.1:11911")
		must(t, admin.CreateTopic(t.Context(), s.admin, added.Addr(node.Broker), oneQueue("demo")))
		post(t, s.network, kept, "1")
		post(t, s.network, revoked, "never")
		time.Sleep(afterBackoff)
		awaitBodies(t, s.admin, "demo", "1")

		s.stopCore()
		s.coreDir = t.TempDir()
		revoked.Stop()
		s.runCore()
		s.command("open")
		s.awaitCommands(kept, "open")
	})
}

func TestPasswordsAndOwnCertificatesWorkBesideTheAuthority(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		s.runCore("gateway.tls.cert="+s.cert, "gateway.tls.key="+s.key)
		post(t, s.network, s.runEdge(t.TempDir(), s.token("a")), "1")
		awaitBodies(t, s.admin, "demo", "1")
		anonymous := s.startEdge(t.TempDir(), "wss://core.example.com")
		post(t, s.network, anonymous, "never")
		awaitReason(t, anonymous, "requests must be signed")
		anonymous.Stop()
		signing := s.startEdge(t.TempDir(), "wss://core.example.com", upstreamKey+"access_key=admin", upstreamKey+"secret_key=secret")
		post(t, s.network, signing, "2")
		awaitDrained(t, signing)
	})
}

func TestPairFailsOverAfterItsTokenHasExpired(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		s.runCore()
		token, err := s.authority.NewToken(enroll.Claims{
			Addresses: []string{"127.0.0.1:443"}, Edge: "site", Uses: 1, Expires: time.Now().Add(20 * time.Second).Unix(), Send: []string{"*"},
		})
		must(t, err)
		hosts := declaredHosts(t, s.network, "cluster={members: ['a=127.0.0.1:7000', 'b=127.0.0.1:7010'], witness: 'c=127.0.0.1:7020'}", upstreamKey+"token="+token.Text())
		startDeclared(hosts...)
		master, slaves := awaitElected(t, hosts[:2]...)
		time.Sleep(30 * time.Second)
		master.Stop()
		master, _ = awaitElected(t, slaves...)
		master.post("demo", "1")
		awaitBodies(t, s.admin, "demo", "1")
	})
}

func TestCoreHostsWithDifferentAuthoritiesSaySo(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		hosts := declaredHosts(t, s.network, "cluster.members=a=127.0.0.1:7000,b=127.0.0.1:7010,c=127.0.0.1:7020", securedAccess, "gateway.authority="+s.file)
		for i, h := range hosts {
			h.startWith(fmt.Sprintf("gateway.listen=127.0.0.1:%d", 443+i))
		}
		master, slaves := awaitElected(t, hosts...)
		s.setAuthority(s.authority.Rotate())
		_, err := slaves[0].Reload(t.Context())
		must(t, err)
		master.awaitControl("/v1/status", "other values for gateway.authority")
	})
}

func TestReplicaWithAnAuthorityNeedsNoGateway(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		hosts := declaredHosts(t, s.network, "cluster.members=a=127.0.0.1:7000,b=127.0.0.1:7010,c=127.0.0.1:7020", securedAccess, "gateway.authority="+s.file)
		startDeclared(hosts...)
		awaitElected(t, hosts...)
	})
}
