// Package node builds and supervises the roles that a configuration names: name server, broker, sidecar and
// controller. It is the only place that turns configuration keys into the options of those roles.
//
// Open and Node.Run touch no process-wide state, so one process can run many nodes. RunService adds
// what belongs to a whole process: SIGHUP, the Go memory limit and systemd.
package node

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/cmd/internal/console"
	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/cmd/internal/resources"
	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/namesrv"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// stopTimeout bounds a clean shutdown. The next start recovers whatever had not stopped by then.
const stopTimeout = 10 * time.Second

// Options configure a Node.
type Options struct {
	// Loader reads the configuration, at Open and at every reload.
	Loader configs.Loader
	// FileByDefault says that nobody has named Loader.File, so it must not take over the data of another file.
	FileByDefault bool
	// LastGood is the file that keeps the last good configuration across restarts. Empty: none.
	LastGood string
	// Log receives the log in the configured format. Nil discards it.
	Log io.Writer
	// Pprof is the address that serves runtime profiles, without authentication. Zero: none.
	Pprof netip.AddrPort
	// Network, if not nil, carries all TCP listeners and connections. So that it can run under
	// testing/synctest, such a node has no control socket and watches no files: use ControlHandler
	// and Reload instead.
	Network sockets.Network
	// FS, if not nil, holds the stores of the broker and the sidecar, so that tests can cut the power.
	FS segment.FS
	// DirectoryFS, if not nil, returns the file system of an upstream's directory for each use, for the same purpose.
	DirectoryFS func(dir string) (segment.FS, error)
}

// A ConfigError means that the configuration could not be loaded, so nothing was opened.
type ConfigError struct{ error }

// Unwrap returns the loader's error.
func (e ConfigError) Unwrap() error { return e.error }

// A Node is the set of roles that one configuration names. It is safe for concurrent use.
type Node struct {
	options  Options
	reloader *reload.Reloader
	log      *slog.Logger
	logLevel slog.LevelVar
	agent    *agent.Agent
	identity *agent.Identity
	clock    *clock.Clock

	budget      resources.Budgets
	namesrv     *namesrv.NameServer // nil without that role
	auth        *auth
	hostRules   *hostRules
	certs       *certs.Cache
	authority   *certs.AuthorityFile    // nil without gateway.authority
	stores      map[string]*spool.Spool // the unreplicated ones, by role
	states      map[string]*state.Store // outside the stores, by directory
	replication *replication            // nil unless a store is replicated
	controller  *controller.Controller  // nil without that role
	routes      http.ServeMux           // of the control API
	listeners   []Listener
	console     *console.Console

	// Without replication a part has no successor, so it is also the Fallback of its slot.
	broker  serving.Slot[serving.Broker]
	sidecar serving.Slot[serving.Sidecar]

	grpcFallback string // the gRPC address if the configuration says nothing and that is free; "": none

	admin   http.ServeMux    // the routes of the admin listener; each checks its own callers
	opened  atomic.Bool      // set once all roles are open; until then the admin listener serves only probes
	monitor *monitor.Monitor // each role adds its source while it opens

	electionGrace time.Duration // tests change it

	drainScope drainScope
	supervisor supervisor
	closers    []func() error // undo a failed open, in reverse order
}

// Open loads the configuration, recovers the stores and binds the listeners. On failure it releases
// all of them. On success the caller must call Run, which releases them when it returns.
func Open(o Options) (*Node, error) {
	n, err := load(o)
	if err != nil {
		return nil, err
	}
	if err := n.open(sockets.SetOn(o.Network)); err != nil {
		return nil, err
	}
	return n, nil
}

// load returns a node that has its configuration and logger, and nothing open.
func load(o Options) (*Node, error) {
	o.Loader.Values = new(redact.Values)
	reloader, err := reload.Open(reload.Options{Loader: o.Loader, LastGood: o.LastGood})
	if err != nil {
		return nil, ConfigError{err}
	}
	n := &Node{options: o, reloader: reloader, stores: map[string]*spool.Spool{}, electionGrace: electionGrace, monitor: monitor.New()}
	n.clock = clock.New(clock.Options{Kernel: clock.Kernel})
	sidecarDir := StoreDir(reloader.Config(), configs.RoleSidecar) // neither an overlay nor a reload changes it
	if n.agent, err = agent.New(agentProcess{n}, sidecarDir, o.FS); err != nil {
		return nil, ConfigError{err}
	}
	c := reloader.Config()
	if agent.IsEnrolled(c) {
		o.Log = io.MultiWriter(n.agent.LogWriter(), cmp.Or(o.Log, io.Discard))
	}
	n.states = map[string]*state.Store{}
	n.drainScope = context.WithTimeout
	n.budget = resources.DefaultBudgets(workload(c))
	n.logLevel.Set(parseLogLevel(c.Log.Level))
	n.log = newLogger(o.Log, c.Log.Format, &n.logLevel)
	n.identity = agent.NewIdentity(sidecarDir, n.log)
	n.certs = certs.NewCache(n.log, n.retryUpstreams)
	n.monitor.Health.Add(health.Process, health.Func(func() []health.Problem { return monitor.ClockProblems(n.clock) }))
	n.monitor.Health.Add(health.Process, n.certs)
	n.certs.SetUpstreams(c)
	n.monitor.Health.Add(health.Process, health.Func(n.configProblems))
	n.hostRules = newHostRules(c)
	n.monitor.Health.Add(health.Process, n.hostRules)
	for _, p := range slices.Concat(n.agent.Problems(), n.hostRules.Problems()) {
		n.log.Error("configuration", "problem", p.Cause)
	}
	for _, note := range c.Notes() {
		n.log.Warn("configuration", "note", note)
	}
	return n, nil
}

// open opens every part. The sidecar's inputs take their sockets from inputs.
func (n *Node) open(inputs *sockets.Set) error {
	c := n.Config()
	n.budget.LimitLogins(func() bool { return n.auth.control.Authenticates() }) // Config waits for a reload
	if c.Has(configs.RoleNamesrv) || c.Has(configs.RoleBroker) {
		n.monitor.Health.Add(health.Process, n.budget)
	}
	if err := n.openRoles(c, inputs); err != nil {
		for _, release := range slices.Backward(n.closers) {
			if err := release(); err != nil {
				n.log.Warn("cannot release a resource after a failed start", "err", err)
			}
		}
		return err
	}
	n.recordOwner(c)
	var target reload.Process = reloadTarget{n}
	if n.replication != nil {
		target = replicatedReload{n.replication, reloadTarget{n}}
	}
	n.reloader.Attach(target, n.log)
	n.reloader.Mount(&n.routes)
	n.monitor.Mount(&n.routes)
	n.monitor.MountDismiss(&n.routes, n.log)
	if n.options.Network != nil {
		n.supervisor.add("reload", n.reloader.RunWithoutWatch)
	} else {
		n.warnOfPublicStores(c)
		n.openControlSocket(c)
		n.supervisor.add("reload", n.reloader.Run)
		n.supervisor.add("certificates", n.certs.Run)
		if n.authority != nil {
			n.supervisor.add("authority", n.authority.Run)
		}
	}
	n.opened.Store(true)
	return nil
}

func (n *Node) openRoles(c *configs.Config, inputs *sockets.Set) error {
	if err := n.identity.CheckDiskPresent(c); err != nil {
		return err
	}
	if err := n.openAdmin(c); err != nil {
		return fmt.Errorf("admin.listen: %w", err)
	}
	if err := n.admitData(c); err != nil {
		return err
	}
	if err := n.openPprof(); err != nil {
		return err
	}
	if err := n.openAuth(c); err != nil {
		return err
	}
	if err := n.openAuthority(c); err != nil {
		return err
	}
	n.openConsole(c)
	if c.Has(configs.RoleNamesrv) {
		if err := n.openNamesrv(c); err != nil {
			return roleError(c, configs.RoleNamesrv, err)
		}
	}
	if c.Has(configs.RoleController) {
		if err := n.openController(c); err != nil {
			return roleError(c, configs.RoleController, err)
		}
	}
	if c.Has(configs.RoleBroker) {
		if err := n.openBroker(c); err != nil {
			return roleError(c, configs.RoleBroker, err)
		}
	}
	if err := n.openGateway(c); err != nil {
		return fmt.Errorf("gateway: %w", err)
	}
	if err := n.openGRPC(c, inputs); err != nil {
		return fmt.Errorf("grpc.listen: %w", err)
	}
	if err := n.openHTTP(c, inputs); err != nil {
		return fmt.Errorf("http.listen: %w", err)
	}
	// The sidecar comes last, because only its Run releases it.
	if c.Has(configs.RoleSidecar) {
		if err := n.openSidecar(c, inputs); err != nil {
			return roleError(c, configs.RoleSidecar, err)
		}
	}
	return nil
}

// Run serves until ctx ends or a part fails, then shuts down within 10 seconds. It returns nil after
// a clean shutdown. When ctx ends, a sidecar first drains for up to sidecar.drain_on_stop. Call it once.
func (n *Node) Run(ctx context.Context) error {
	ctx, stop := n.delayStop(ctx)
	defer stop()
	n.supervisor.add("shutdown log", func(ctx context.Context) error {
		<-ctx.Done()
		n.monitor.Stopping()
		n.log.Info("stopping", "within", stopTimeout)
		return nil
	})
	if err := n.supervisor.run(ctx, stopTimeout); err != nil {
		return err
	}
	n.log.Info("stopped")
	return nil
}

// Config returns the configuration in force. The caller must not change it.
func (n *Node) Config() *configs.Config { return n.reloader.Config() }

// Sidecar returns the sidecar, or nil if the node does not have that role. With replication it is nil unless
// the node is a master that has started to serve, and each role change replaces it.
func (n *Node) Sidecar() *sidecar.Sidecar { return n.sidecar.Load().Master }

// Broker returns the broker, or nil if the node does not have that role. With replication it is nil unless
// the node is a master that has started to serve, and each role change replaces it.
func (n *Node) Broker() *broker.Broker { return n.broker.Load().Master }
