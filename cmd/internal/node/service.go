package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/sluicemq/sluice/cmd/internal/resources"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/sockets"
)

// RunService opens and runs a node that owns its process. In addition to Open and Run, it reloads on
// SIGHUP, manages the Go runtime, uses the sockets that systemd has passed, and reports to systemd.
// It calls ready once all listeners are bound, and again if the node has restarted with a new identity.
func RunService(ctx context.Context, o Options, ready func(*Node)) error {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // first, because an unhandled SIGHUP would kill a recovery
	defer signal.Stop(hangups)

	// Inherited sockets can be taken only once, so the service manager has to restart a process that has them.
	_, activated := os.LookupEnv("LISTEN_FDS")
	for {
		switch err := runServiceOnce(ctx, o, ready, hangups); {
		case activated || !errors.Is(err, enroll.ErrNewIdentity):
			return err
		case ctx.Err() != nil:
			return nil
		}
	}
}

func runServiceOnce(ctx context.Context, o Options, ready func(*Node), hangups <-chan os.Signal) error {
	starting, endStart := resources.BeginStart(os.LookupEnv)
	defer endStart()
	n, err := load(o)
	if err != nil {
		return err
	}
	root := os.DirFS("/")
	budget, restoreLimit, err := resources.LimitMemory(workload(n.Config()), os.LookupEnv, resources.ReadCgroupLimit(root), resources.ReadHostMemory(root), starting)
	if err != nil {
		return ConfigError{err} // a restart would not help
	}
	defer restoreLimit()
	n.budget = budget
	if o.Loader.File == "" {
		n.grpcFallback = configs.DefaultGRPCListen
	}
	onlySidecar := slices.Equal(n.Config().Roles, []string{configs.RoleSidecar})
	if onlySidecar {
		resources.CoalesceTimers()
	}
	systemd := newNotifier(n.log)
	stopExtending := systemd.extendStartTimeout()
	err = n.openWithInheritedSockets()
	stopExtending()
	endStart()
	if err != nil {
		return err
	}

	n.drainScope = serviceDrainScope(systemd)
	n.supervisor.add("signals", func(ctx context.Context) error {
		for {
			select {
			case <-ctx.Done():
				if !errors.Is(context.Cause(ctx), enroll.ErrNewIdentity) {
					systemd.send(daemon.SdNotifyStopping)
				}
				return nil
			case <-hangups:
				// The reloader logs a failure, and the status line shows it.
				systemd.reportReload(func() { _, _ = n.reloader.Reload(ctx, nil) })
			}
		}
	})
	if systemd.enabled {
		n.supervisor.add("watchdog", func(ctx context.Context) error {
			systemd.reportHealth(ctx, n.monitor.Progressing, n.monitor.Line)
			return nil
		})
	}
	// Other nodes depend on the prompt responses of a core or a replica, so those keep all processors.
	if n.replication == nil && onlySidecar {
		n.supervisor.add("processors", n.onceStarted(resources.AdaptProcessors))
	}
	// An idle process would keep the garbage of recovery and of its first saves for minutes.
	defer time.AfterFunc(time.Second, func() {
		debug.FreeOSMemory()
		resources.UnmapStartPages()
	}).Stop()
	announce := func() {
		systemd.send(daemon.SdNotifyReady)
		ready(n)
	}
	if n.replication == nil {
		announce()
	} else { // Run starts a master's service
		n.supervisor.add("readiness", n.onceStarted(func(context.Context) { announce() }))
	}
	return n.Run(ctx)
}

// serviceDrainScope asks systemd for the time that a drain needs, and lets a second SIGTERM or SIGINT end the drain.
func serviceDrainScope(systemd notifier) drainScope {
	return func(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		ctx, release := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		systemd.send(fmt.Sprintf("%s\nEXTEND_TIMEOUT_USEC=%d", daemon.SdNotifyStopping, (limit + 2*stopTimeout).Microseconds()))
		return ctx, func() { release(); cancel() }
	}
}

// onceStarted returns a task that calls f when the node has taken up its first role.
func (n *Node) onceStarted(f func(context.Context)) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-n.Started():
			f(ctx)
		case <-ctx.Done():
		}
		<-ctx.Done()
		return nil
	}
}

func (n *Node) openWithInheritedSockets() error {
	if n.options.Network != nil || !n.Config().Has(configs.RoleSidecar) {
		return n.open(sockets.SetOn(n.options.Network))
	}
	inherited, err := sockets.Inherit()
	if err != nil {
		return err
	}
	if !replicates(n.Config(), configs.RoleSidecar) { // which needs them again at each role change
		defer func() { _ = inherited.Close() }() // the inputs hold duplicates of the descriptors
	}
	if err := n.open(inherited); err != nil {
		return err
	}
	for _, address := range inherited.Unused() {
		n.log.Warn("no input has the address of an inherited socket, so its clients get no response; "+
			"configure it under sidecar.inputs or remove it from the socket unit", "address", address)
	}
	return nil
}
