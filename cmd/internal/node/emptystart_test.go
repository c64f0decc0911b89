package node_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// A mountPoint is a data directory that shows either a disk or what lies beneath it.
type mountPoint struct {
	*securedSite
	dir, hidden string
	token       *enroll.Token
	edge        *nodetest.Node
}

func newMountPoint(t *testing.T, id string, uses int) *mountPoint {
	m := &mountPoint{securedSite: newSecuredSite(t), dir: t.TempDir(), hidden: t.TempDir()}
	claims := m.securedSite.token(id).Claims
	claims.Uses = uses
	var err error
	m.token, err = m.authority.NewToken(claims)
	must(t, err)
	m.runCore()
	m.edge = m.runEdge(m.dir, m.token)
	m.command("old")
	m.awaitCommands(m.edge, "old")
	awaitHealthy(t, m.edge)
	return m
}

// toggle restarts the edge with the other store. The commands are sent while it is down.
func (m *mountPoint) toggle(commands ...string) {
	m.edge.Stop()
	for _, body := range commands {
		m.command(body)
	}
	aside := filepath.Join(m.t.TempDir(), "aside")
	must(m.t, os.Rename(m.dir, aside))
	must(m.t, os.Rename(m.hidden, m.dir))
	m.hidden, m.edge = aside, m.runEdge(m.dir, m.token)
}

func (m *mountPoint) restart() {
	m.edge.Stop()
	m.edge = m.runEdge(m.dir, m.token)
}

// lists reports whether the core's list has a problem once the edge has reported.
func (m *mountPoint) lists(code string) bool {
	time.Sleep(2 * time.Minute)
	return slices.ContainsFunc(fleet.Triage(m.core.Broker().Edges().List()), func(a fleet.Assessment) bool {
		return slices.ContainsFunc(a.Problems, func(p fleet.Problem) bool { return p.Code == code })
	})
}

// reportsUntilDismissed checks a problem at both ends, across restarts.
func (m *mountPoint) reportsUntilDismissed(code, cause string) {
	m.t.Helper()
	awaitReason(m.t, m.edge, cause)
	m.restart()
	if !m.lists(code) {
		m.t.Errorf("the core does not list %s", code)
	}
	m.edge.ControlHandler().ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, monitor.DismissRoute, nil))
	m.restart()
	if m.lists(code) {
		m.t.Errorf("the core lists %s after its dismissal", code)
	}
	awaitHealthy(m.t, m.edge)
}

func TestEmptyStartOfAKnownHostIsReported(t *testing.T) {
	fixture.Slow(t)
	for _, id := range []string{"a", ""} {
		fixture.Bubble(t, func(t *testing.T) {
			m := newMountPoint(t, id, 9)
			m.toggle("waiting")
			m.awaitCommands(m.edge, "waiting")
			for range 2 {
				m.reportsUntilDismissed("store-replaced", "began in an empty data directory")
				m.toggle()
				m.reportsUntilDismissed("store-hidden", "another store has run")
				m.toggle()
			}
		})
	}
}

func TestEmptyStartWithAUsedTokenIsReported(t *testing.T) {
	fixture.Slow(t)
	for _, id := range []string{"a", ""} {
		fixture.Bubble(t, func(t *testing.T) {
			m := newMountPoint(t, id, 1)
			m.toggle()
			post(t, m.network, m.edge, "hidden")
			awaitReason(t, m.edge, "data disk is mounted")
			m.toggle()
			m.reportsUntilDismissed("store-hidden", "another store has run")
			post(t, m.network, m.edge, "after")
			awaitBodies(t, m.admin, "demo", "after")
		})
	}
}

func TestEmptyStartOfAnotherEdgeIsNotReported(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		m := newMountPoint(t, "", 9)
		m.edge.Stop()
		other := m.runEdge(t.TempDir(), m.token)
		m.awaitCommands(other, "old")
		awaitHealthy(t, other)
		awaitHealthy(t, m.runEdge(m.dir, m.token))
	})
	fixture.Bubble(t, func(t *testing.T) { // the first edge is running, so the second is on another host
		m := newMountPoint(t, "a", 1)
		second := m.runEdge(t.TempDir(), m.token)
		awaitReason(t, second, "used up")
		second.Stop()
		m.restart()
		awaitHealthy(t, m.edge)
	})
}

func TestReturnedDiskIsAdmittedUnderItsID(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		m := newMountPoint(t, "a", 1)
		m.toggle()
		post(t, m.network, m.edge, "hidden")
		m.admit(m.awaitRefused("a", enroll.CauseToken))
		awaitBodies(t, m.admin, "demo", "hidden")
		m.toggle("new")
		m.admit(m.awaitRefused("a", enroll.CauseReturned))
		m.awaitCommands(m.edge, "old", "new")
		m.reportsUntilDismissed("store-hidden", "another store has run")
	})
}
