package node_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// awaitRefused returns the only refused host of an id.
func (s *securedSite) awaitRefused(edge string, cause enroll.Cause) fleet.RefusedHost {
	s.t.Helper()
	var d fleet.Detail
	eventually(s.t, func() error {
		time.Sleep(time.Second)
		if d, _ = s.core.Broker().Edges().Detail(edge); len(d.RefusedHosts()) != 1 || d.RefusedHosts()[0].Cause != cause {
			return fmt.Errorf("refused as %s: %+v, want one for %s", edge, d.RefusedHosts(), cause)
		}
		return nil
	})
	return d.RefusedHosts()[0]
}

func (s *securedSite) askAdmission(req enroll.AdmissionRequest) (standing enroll.Standing) {
	body, err := json.Marshal(req)
	must(s.t, err)
	resp, err := s.admin.CallOK(s.t.Context(), s.core.Addr(node.Broker), protocol.NewRequest(protocol.AdmitEdge, nil, body))
	must(s.t, err)
	must(s.t, json.Unmarshal(resp.Body, &standing))
	return standing
}

// admit does what 'sluice edge admit' does without flags.
func (s *securedSite) admit(host fleet.RefusedHost) *enroll.Identity {
	applicant := s.askAdmission(enroll.AdmissionRequest{Fingerprint: host.Fingerprint}).Applicant
	id := applicant.NewIdentity("", false, s.askAdmission(enroll.AdmissionRequest{Edge: applicant.Identity.Edge}))
	return s.askAdmission(enroll.AdmissionRequest{Applicant: applicant, Admit: id}).Admitted
}

func (s *securedSite) wantNoneRefused() {
	s.t.Helper()
	time.Sleep(time.Minute)
	for _, e := range s.core.Broker().Edges().List() {
		if len(e.RefusedHosts()) > 0 {
			s.t.Errorf("refused as %s: %+v", e.ID, e.RefusedHosts())
		}
	}
}

func wantCommandInStatus(t *testing.T, edge *nodetest.Node, host fleet.RefusedHost) {
	t.Helper()
	time.Sleep(time.Second)
	if status, _ := json.Marshal(edge.Sidecar().Status()); !strings.Contains(string(status), host.Command) {
		t.Errorf("the edge's status lacks %q: %s", host.Command, status)
	}
}

func TestHostWithAnExpiredTokenIsListedAndAdmitted(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		token := s.token("a")
		time.Sleep(2 * time.Hour)
		s.runCore()
		edge := s.runEdge(dir, token)
		post(t, s.network, edge, "1")
		host := s.awaitRefused("a", enroll.CauseToken)
		wantCommandInStatus(t, edge, host)
		edge.Stop()
		s.stopCore()
		s.runCore()
		s.admit(host)
		if d, _ := s.core.Broker().Edges().Detail("a"); !d.Awaited || d.NeedsAttention() {
			t.Errorf("before its first report, the edge is listed as %+v", d)
		}
		s.stopCore()
		s.runCore()
		post(t, s.network, s.runEdge(t.TempDir(), token), "from another key")
		if other := s.awaitRefused("a", enroll.CauseToken); other.Fingerprint == host.Fingerprint {
			t.Error("two hosts have one fingerprint")
		}
		awaitHealthy(t, s.runEdge(dir, token))
		awaitBodies(t, s.admin, "demo", "1")
	})
}

func TestDamagedTokenIsNotListed(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		s.runCore()
		claims, _, _ := strings.Cut(s.token("a").Text(), ".")
		damaged, err := enroll.ParseToken(claims + "." + strings.Repeat("A", 22))
		must(t, err)
		awaitReason(t, s.runEdge(t.TempDir(), damaged), "the token is damaged")
		s.wantNoneRefused()
	})
}

func TestRevokedEdgeIsAdmittedWhileItRuns(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		token := s.token("a")
		s.runCore()
		edge := s.runEdge(dir, token)
		var sent []string
		for _, body := range []string{"1", "2"} {
			awaitHealthy(t, edge)
			s.revoke(s.core, "a")
			post(t, s.network, edge, body)
			host := s.awaitRefused("a", enroll.CauseRevoked)
			edge.Stop()
			edge = s.runEdge(dir, token)
			wantCommandInStatus(t, edge, host)
			s.admit(host)
			sent = append(sent, body)
			awaitBodies(t, s.admin, "demo", sent...)
			s.wantNoneRefused()
		}
	})
}

func TestAdmittedCloneRestartsUnderItsOwnID(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		token := s.token("a")
		s.runCore()
		edge := s.runEdge(dir, token)
		s.command("old")
		s.awaitCommands(edge, "old")
		edge.Stop()
		o := s.edgeOptions(backupOf(t, dir), token)
		o.Loader.Set = append(o.Loader.Set, "sidecar.edge_id=a")
		edge = s.runEdge(dir, token)
		awaitHealthy(t, edge)
		clone := nodetest.StartWith(t, o)
		post(t, s.network, clone, "backlog")
		host := s.awaitRefused("a", enroll.CauseClone)
		clone.Stop()

		ctx, stop := context.WithCancel(t.Context())
		running, err := node.Open(o)
		must(t, err)
		ended := make(chan error)
		go func() { ended <- running.Run(ctx) }()
		id := s.admit(host)
		time.AfterFunc(time.Minute, stop)
		if err := <-ended; !errors.Is(err, enroll.ErrNewIdentity) {
			t.Fatalf("the clone has ended with %v", err)
		}
		clone = nodetest.StartWith(t, o)
		s.command("new")
		awaitBodies(t, s.admin, "demo", "backlog")
		s.wantNoneRefused()
		for _, n := range []*nodetest.Node{edge, clone} {
			s.awaitCommands(n, "old", "new")
			awaitHealthy(t, n)
		}
		if d, _ := s.core.Broker().Edges().Detail(id.Edge); id.Edge == "a" || d.State != fleet.Online {
			t.Errorf("the clone is listed as %+v", d)
		}
	})
}

func TestEntryOfACloneEndsWhenItIsAlone(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		token := s.token("a")
		s.runCore()
		edge := s.runEdge(dir, token)
		awaitHealthy(t, edge)
		edge.Stop()
		copied := backupOf(t, dir)
		edge = s.runEdge(dir, token)
		awaitHealthy(t, edge)
		post(t, s.network, s.runEdge(copied, token), "1")
		s.awaitRefused("a", enroll.CauseClone)
		edge.Stop()
		awaitBodies(t, s.admin, "demo", "1")
		s.wantNoneRefused()
	})
}

func TestRescueLeavesTheReplacementAlone(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		fromBackup, newToken bool
		early                []string // the replacement sends these before the rescue
	}{
		"new disk":             {early: []string{"early"}},
		"rescue with a token":  {newToken: true},
		"backup":               {fromBackup: true},
		"backup that has sent": {fromBackup: true, early: []string{"early"}},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				s, dir, spare := newSecuredSite(t), t.TempDir(), t.TempDir()
				token := s.token("a")
				s.runCore()
				dead := s.runEdge(dir, token)
				post(t, s.network, dead, "1")
				awaitDrained(t, dead)
				s.stopCore()
				post(t, s.network, dead, "2")
				dead.Stop()
				before, rescued := []string{"1"}, []string{"2", "3"}
				if c.fromBackup {
					spare, before, rescued = backupOf(t, dir), []string{"1", "2"}, []string{"3"}
				}
				dead = s.runEdge(dir, token)
				post(t, s.network, dead, "3")
				dead.Stop()

				s.runCore()
				replacement := s.runEdge(spare, s.token("a"))
				awaitHealthy(t, replacement)
				for _, body := range c.early {
					post(t, s.network, replacement, body)
				}
				awaitDrained(t, replacement)
				if c.newToken {
					token = s.token("a")
				}
				rescue := s.runEdge(backupOf(t, dir), token)
				id := s.admit(s.awaitRefused("a", enroll.CauseReplaced))
				awaitDrained(t, rescue)
				s.command("open")
				post(t, s.network, replacement, "late")
				s.wantNoneRefused()
				awaitBodies(t, s.admin, "demo", slices.Concat(before, c.early, rescued, []string{"late"})...)
				s.awaitCommands(replacement, "open")
				awaitHealthy(t, replacement)
				if d, _ := s.core.Broker().Edges().Detail("a"); d.NeedsAttention() {
					t.Errorf("the replacement has the problems %+v", d.Problems)
				}
				for _, downlink := range rescue.Sidecar().Status().Downlinks {
					if downlink.Stored > 0 {
						t.Errorf("the rescued disk has received commands: %+v", downlink)
					}
				}
				s.revoke(s.core, "a")
				if d, _ := s.core.Broker().Edges().Detail(id.Edge); !d.Revoked {
					t.Error("the rescued disk has outlived the revocation of its edge")
				}
			})
		})
	}
}

func TestBackupFromBeforeAnAdmissionKeepsItsID(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newSecuredSite(t), t.TempDir()
		s.runCore()
		token := s.token("a")
		edge := s.runEdge(dir, token)
		awaitHealthy(t, edge)
		edge.Stop()
		backup := backupOf(t, dir)
		s.revoke(s.core, "a")
		edge = s.runEdge(dir, token)
		s.admit(s.awaitRefused("a", enroll.CauseRevoked))
		awaitHealthy(t, edge)
		edge.Stop()
		edge = s.runEdge(backup, token)
		s.admit(s.awaitRefused("a", enroll.CauseOutdated))
		s.command("open")
		s.awaitCommands(edge, "open")
		awaitHealthy(t, edge)
	})
}

func TestSecondHostOfATokenForOneIDIsAClone(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		m := newMountPoint(t, "a", 2)
		post(t, m.network, m.runEdge(t.TempDir(), m.token), "second")
		m.awaitRefused("a", enroll.CauseClone)
		post(t, m.network, m.edge, "first")
		awaitBodies(t, m.admin, "demo", "first")
		awaitHealthy(t, m.edge)
	})
}

func TestListShowsNoOutageAfterAnAdmission(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		token := s.token("a")
		time.Sleep(2 * time.Hour)
		s.runCore()
		edge := s.runEdge(t.TempDir(), token)
		post(t, s.network, edge, "1")
		time.Sleep(5 * time.Second)
		s.admit(s.awaitRefused("a", enroll.CauseToken))
		awaitHealthy(t, edge)
		time.Sleep(10 * time.Second)
		if d, _ := s.core.Broker().Edges().Detail("a"); d.NeedsAttention() {
			t.Errorf("the edge is listed with %v", d.Problems)
		}
	})
}

func TestListShowsSoonThatADownlinkHasFollowedItsUpstream(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSecuredSite(t)
		edge := s.runEdge(t.TempDir(), s.token("a"))
		post(t, s.network, edge, "1")
		time.Sleep(10 * time.Second)
		s.runCore()
		orders := oneQueue("orders")
		orders.Perm = protocol.PermWrite
		must(t, admin.CreateTopic(t.Context(), s.admin, s.core.Addr(node.Broker), orders))
		time.Sleep(25 * time.Second)
		if d, _ := s.core.Broker().Edges().Detail("a"); !d.NeedsAttention() {
			t.Fatal("the edge is listed without its downlink's problem")
		}
		must(t, admin.CreateTopic(t.Context(), s.admin, s.core.Addr(node.Broker), oneQueue("orders")))
		awaitHealthy(t, edge)
		time.Sleep(6 * time.Second)
		if d, _ := s.core.Broker().Edges().Detail("a"); d.NeedsAttention() {
			t.Errorf("the edge is listed with %v", d.Problems)
		}
	})
}
