package node_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/enroll"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/gateway"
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
	synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
	for _, headStart := range []time.Duration{0, 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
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
