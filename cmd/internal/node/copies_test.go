package node_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// wantFindings checks the codes of the problems in the core's list of edges.
func (s *securedSite) wantFindings(want string) {
	s.t.Helper()
	time.Sleep(3 * time.Second) // for the edge's report
	var codes []string
	for _, e := range fleet.Triage(s.core.Broker().Edges().List()) {
		for _, p := range e.Problems {
			codes = append(codes, p.Code)
		}
	}
	if got := strings.Join(codes, " "); got != want {
		s.t.Errorf("the core lists %q, want %q", got, want)
	}
}

func backupOf(t *testing.T, dir string) string {
	backup := t.TempDir()
	must(t, os.CopyFS(backup, os.DirFS(dir)))
	return backup
}

func TestCoreTellsMovesRollbacksAndClonesApart(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, first := newSecuredSite(t), t.TempDir()
		token := s.token("a")
		s.runCore()
		var sent []string
		run := func(dir, findings string) {
			edge := s.runEdge(dir, token)
			sent = append(sent, fmt.Sprint(len(sent)))
			post(t, s.network, edge, sent[len(sent)-1])
			awaitBodies(t, s.admin, "demo", sent...)
			s.wantFindings(findings)
			edge.Stop()
		}
		run(first, "")
		moved := backupOf(t, first)
		run(moved, "")
		run(moved, "")
		s.stopCore()
		s.runCore()
		run(first, "rolled-back")
		run(moved, "clones-take-turns")
		s.stopCore()
		time.Sleep(24 * time.Hour)
		s.runCore()
		run(moved, "")
	})
}

func TestSecondCopyWaitsUntilTheFirstIsGone(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		token := s.token("a")
		s.runCore()
		o, network := s.edgeOptions(dir, token), &dyingNetwork{shopNetwork: s.shop}
		o.Network, o.Loader.Set = network, append(o.Loader.Set, "sidecar.downlinks={}")
		first := nodetest.StartWith(t, o)
		awaitHealthy(t, first)
		time.Sleep(10 * time.Minute)
		second := s.runEdge(cloneOf(t, dir), token)
		post(t, s.network, second, "waits")
		time.Sleep(10 * time.Second)
		awaitReason(t, second, "another sidecar is connected")
		awaitHealthy(t, first)
		network.dead.Store(true)
		time.Sleep(time.Minute)
		awaitBodies(t, s.admin, "demo", "waits")
		awaitHealthy(t, second)
	})
}

func TestOneCopyHoldsAllBrokerGroups(t *testing.T) {
	fixture.Slow(t)
	for _, headStart := range []time.Duration{0, 30 * time.Second} {
		fixture.Bubble(t, func(t *testing.T) {
			s, dir := newSecuredSite(t), t.TempDir()
			token := s.token("a")
			s.runCore()
			added := nodetest.Start(t, s.network, t.TempDir(), "roles=broker", securedAccess, "broker.name=z", "broker.listen=127.0.0.1:11911")
			must(t, admin.CreateTopic(t.Context(), s.admin, added.Addr(node.Broker), oneQueue("demo")))
			time.Sleep(time.Minute)
			urls, err := gateway.ParseURLs("sluice://core.example.com:443")
			must(t, err)
			var copies []*remoting.Client
			for range 2 {
				member, err := enroll.OpenMember(enroll.MemberOptions{Dir: dir, Token: token, DefaultEdge: strings.Clone})
				must(t, err)
				network := gateway.NewEnrolledNetwork(s.shop, urls, member, token)
				must(t, network.Join(t.Context()))
				c := remoting.NewClient(remoting.ClientOptions{Network: network, Table: remoting.Table{protocol.AnnounceEdge: {Handler: alive}}})
				go func() { _ = c.Run(t.Context()) }()
				copies = append(copies, c)
			}
			brokers := []string{added.Addr(node.Broker), s.core.Addr(node.Broker)}
			for i, c := range copies {
				go func() { _, _ = c.Conn(t.Context(), brokers[i]) }()
				time.Sleep(headStart)
			}
			time.Sleep(10 * time.Second)
			var reached [2]int
			for i, c := range copies {
				for _, addr := range []string{brokers[i], brokers[1-i]} {
					if _, err := c.Conn(t.Context(), addr); err == nil {
						reached[i]++
					}
				}
			}
			if reached != [2]int{2, 0} && (reached != [2]int{0, 2} || headStart > 0) {
				t.Errorf("with a head start of %s, the copies reach %v brokers", headStart, reached)
			}
		})
	}
}

func alive(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	return protocol.NewResponse(protocol.Success, "", nil, nil), nil
}

// changeAuthority gives the running core an authority, and its edges the time to renew.
func (s *securedSite) changeAuthority(a *enroll.Authority, err error) {
	s.setAuthority(a, err)
	_, err = s.core.Reload(s.t.Context())
	must(s.t, err)
	time.Sleep(time.Minute)
}

func TestBackupFromBeforeARotationIsListedOnlyAfterTheRetirement(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		token := s.token("a")
		s.runCore()
		edge := s.runEdge(dir, token)
		awaitHealthy(t, edge)
		early, late := cloneOf(t, dir), cloneOf(t, dir)
		s.changeAuthority(s.authority.Rotate())
		edge.Stop()
		edge = s.runEdge(early, token)
		post(t, s.network, edge, "1")
		awaitBodies(t, s.admin, "demo", "1")
		edge.Stop()

		s.changeAuthority(s.authority.Retire(), nil)
		post(t, s.network, s.runEdge(late, token), "2")
		host := s.awaitRefused("a", enroll.CauseOutdated)
		time.Sleep(10 * time.Second)
		awaitBodies(t, s.admin, "demo", "1")
		if id := s.admit(host); id.Edge != "a" {
			t.Errorf("admitted as %s", id.Edge)
		}
		s.wantNoneRefused()
		awaitBodies(t, s.admin, "demo", "1", "2")
	})
}

func TestCoreWithARetiredAuthoritySaysSo(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		s.runCore()
		awaitHealthy(t, s.runEdge(t.TempDir(), s.token("a")))
		first := s.authority
		second, err := first.Rotate()
		must(t, err)
		const lockedOut = 3
		for i, a := range []*enroll.Authority{second, first, second.Retire(), lockedOut: first, second.Retire()} {
			s.changeAuthority(a, nil)
			w := httptest.NewRecorder()
			s.core.ControlHandler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/status", nil))
			if strings.Contains(w.Body.String(), "authority-retired") != (i == lockedOut) {
				t.Errorf("step %d: %s", i, w.Body)
			}
		}
	})
}

func TestFailoverOfAPairIsNoRollback(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		s.runCore()
		hosts := declaredHosts(t, s.network, "cluster={members: ['a=127.0.0.1:7000', 'b=127.0.0.1:7010'], witness: 'c=127.0.0.1:7020'}",
			upstreamKey+"token="+s.token("site").Text(), upstreamKey+"url=sluice://127.0.0.1:443")
		startDeclared(hosts...)
		var sent []string
		for i := range 3 {
			master, slaves := awaitElected(t, hosts[:2]...)
			sent = append(sent, fmt.Sprint(i))
			master.post("demo", sent[i])
			awaitBodies(t, s.admin, "demo", sent...)
			master.Stop()
			awaitElected(t, slaves...)
			startDeclared(master)
		}
		time.Sleep(2 * time.Minute)
		s.wantFindings("")
	})
}

func TestSnapshotOfARunIsARollbackOnlyIfItLacksMessages(t *testing.T) {
	fixture.Slow(t)
	for _, findings := range []string{"", "rolled-back"} {
		fixture.Bubble(t, func(t *testing.T) {
			s, dir := newSecuredSite(t), t.TempDir()
			token := s.token("a")
			s.runCore()
			edge := s.runEdge(dir, token)
			postToAllQueues := func() {
				for range 8 {
					post(t, s.network, edge, "x")
				}
				synctest.Sleep(time.Minute)
			}
			postToAllQueues()
			snapshot := backupOf(t, dir)
			if findings != "" {
				postToAllQueues()
			}
			edge.Stop()
			s.runEdge(snapshot, token)
			s.wantFindings(findings)
		})
	}
}
