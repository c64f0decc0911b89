// Package monitor combines the roles of a process into one status, one set of probes and one set of metrics.
// See docs/operate.md.
//
// The first role that a process has of sidecar, broker, controller and name server is its main role. That role
// decides whether the process is ready. The other roles can make it degraded or stuck.
package monitor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/metrics"
	"github.com/sluicemq/sluice/internal/text/units"
	"github.com/sluicemq/sluice/sidecar/status"
)

// The names of the roles.
const (
	RoleSidecar    = "sidecar"
	RoleBroker     = "broker"
	RoleController = "controller"
	RoleNamesrv    = "namesrv"
)

// Sources are the parts of a process. Those that it does not have are nil. None may wait for a peer or a sync.
type Sources struct {
	Sidecar    func() *status.Monitor // of the sidecar, or of its standby
	Broker     *BrokerSource
	Controller func() controller.Status
	Namesrv    func() Namesrv
	Gateway    func() gateway.Stats
	Replica    func() replica.Status // of the sidecar's or the broker's store
	Collectors []func(metrics.Series)
}

// roles returns the names of the roles, the main one first.
func (s *Sources) roles() (names []string) {
	for _, role := range []struct {
		name string
		has  bool
	}{{RoleSidecar, s.Sidecar != nil}, {RoleBroker, s.Broker != nil}, {RoleController, s.Controller != nil}, {RoleNamesrv, s.Namesrv != nil}} {
		if role.has {
			names = append(names, role.name)
		}
	}
	return names
}

// only returns the source of one role, or none if the process does not have it.
func (s *Sources) only(role string) *Sources {
	var one Sources
	switch role {
	case RoleSidecar:
		one.Sidecar = s.Sidecar
	case RoleBroker:
		one.Broker = s.Broker
	case RoleController:
		one.Controller = s.Controller
	case RoleNamesrv:
		one.Namesrv = s.Namesrv
	}
	return &one
}

// A Monitor reports on a process. It has no goroutine, and is safe for concurrent use.
type Monitor struct {
	// Sources must be set before the first call, and not changed afterwards.
	Sources Sources
	// Health has the parts of all roles and of the process. A sidecar's report includes those of the process.
	Health health.Registry

	started  time.Time
	stopping atomic.Bool
	summary  summaryCache
}

// New returns a Monitor without sources.
func New() *Monitor { return &Monitor{started: time.Now()} }

var errStopping = errors.New("the process is stopping")

// Stopping ends readiness.
func (m *Monitor) Stopping() { m.stopping.Store(true) }

// Progressing returns an error if the store of the sidecar or of the broker is stuck in a way that a restart may
// fix. Each hung disk delays it by 5 s.
func (m *Monitor) Progressing() error {
	var sidecar, broker error
	if m.Sources.Sidecar != nil {
		sidecar = m.Sources.Sidecar().Progressing()
	}
	if m.Sources.Broker != nil {
		broker = m.Sources.Broker.store.Progressing()
	}
	return cmp.Or(sidecar, broker)
}

// ready returns why one of the process's roles cannot do its job, or nil.
func (m *Monitor) ready(role string) error {
	switch {
	case m.stopping.Load():
		return errStopping
	case role == RoleSidecar:
		return m.Sources.Sidecar().Ready()
	case role == RoleBroker:
		return m.Sources.Broker.store.Ready()
	case role == RoleController:
		return ControllerProblems(new(m.Sources.Controller())).Ready()
	}
	return nil
}

// readyAsReplica returns nil if another replica of the group may be stopped: this one serves as master or is a
// slave in sync, and its controller, if it has one, knows a Raft leader.
func (m *Monitor) readyAsReplica() error {
	roles := m.Sources.roles()
	if slices.Contains(roles, RoleController) {
		if err := m.ready(RoleController); err != nil {
			return err
		}
	}
	if m.Sources.Replica == nil || m.stopping.Load() {
		return m.ready(roles[0])
	}
	switch s := m.Sources.Replica(); {
	case s.Role != replica.Slave && m.Sources.Broker != nil && m.Sources.Broker.replicated:
		return m.ready(RoleBroker)
	case s.Role != replica.Slave:
		return m.ready(RoleSidecar)
	case s.State != replica.Following || s.Problem != "" || !s.InSync && !s.Async:
		return fmt.Errorf("this slave is not in sync; it is %s: %s", s.State, cmp.Or(s.Problem, units.Size(s.LagBytes)+" behind"))
	}
	return m.Progressing()
}
