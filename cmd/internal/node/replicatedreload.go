package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/replica"
)

const (
	// roleChangeTimeout bounds the part of a reload that checks or changes the replica's role.
	roleChangeTimeout = 30 * time.Second
	// minStepTimeout and twice max_lag bound each other step, whose saves wait for the slaves. An operator
	// needs the next reload to lower min_in_sync, so this one must end.
	minStepTimeout = 10 * time.Second
	// suspendedStepTimeout takes their place while too few replicas are in sync.
	suspendedStepTimeout = 2 * time.Second
)

// replicatedReload is the reload.Process of a node with a replicated store.
type replicatedReload struct {
	*replication
	local reloadTarget // all but the replication keys
}

// Check reports whether next can be applied, and its effects on stored data.
func (t replicatedReload) Check(old, next *configs.Config) ([]string, error) {
	if configs.CheckReload(old, next) != nil {
		return nil, nil // the reloader reports it
	}
	credentials, err := readCredentials(&next.Access)
	if err != nil {
		return nil, err
	}
	if err := t.node.auth.control.Check(credentials); err != nil {
		return nil, fmt.Errorf("access: %w", err)
	}
	var effects []string
	if changesForwarder(next, configs.Diff(old.WithReplicationOf(next), next)) {
		if effects, err = t.checkForwarder(old, next); err != nil {
			return effects, err
		}
	}
	if replicaSettings(old) == replicaSettings(next) {
		return effects, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), roleChangeTimeout)
	defer cancel()
	return effects, t.replica.Check(ctx, replicaSettings(next))
}

func (t replicatedReload) checkForwarder(old, next *configs.Config) ([]string, error) {
	effects, err := t.step(func() ([]string, error) {
		if t.node.forwarder() != nil {
			return t.local.Check(old, next)
		}
		routes, err := t.node.routeSettings(next)
		if err != nil || !next.Has(configs.RoleSidecar) {
			return nil, err
		}
		settings, err := t.node.sidecarSettings(next, routes)
		if err != nil || t.standby == nil {
			return nil, err
		}
		return nil, t.standby.Check(settings.Ingest)
	})
	if errors.Is(err, agent.ErrNotInSync) {
		err = fmt.Errorf("%w; reload again then, or change only the replication keys", err)
	}
	return effects, err
}

// Apply puts next into force.
func (t replicatedReload) Apply(old, next *configs.Config) error {
	return t.apply(old, next, change.Apply)
}

// RollBack implements reload.RollBacker.
func (t replicatedReload) RollBack(failed, good *configs.Config) error {
	return t.apply(failed, good, change.RollBack)
}

// apply changes the replica first, because a lower min_in_sync may be what the other steps wait for.
// That cannot be undone, so a later failure is only logged, and the next reload tries again.
func (t replicatedReload) apply(old, next *configs.Config, applySettings func(change)) error {
	catchUp := func() error {
		_, err := t.step(func() ([]string, error) { return nil, t.catchUpLocked(applySettings) })
		return err
	}
	t.config.Store(next)
	replicaChanged := replicaSettings(old) != replicaSettings(next)
	if replicaChanged {
		ctx, cancel := context.WithTimeout(context.Background(), roleChangeTimeout)
		defer cancel()
		if err := t.replica.Configure(ctx, replicaSettings(next)); err != nil {
			t.config.Store(old)
			return errors.Join(err, catchUp()) // a service may have been built from next meanwhile
		}
	}
	switch err := catchUp(); {
	case errors.Is(err, agent.ErrNotInSync):
		t.node.log.Warn("the new configuration takes full effect once the slaves have confirmed the master's state")
	case err != nil && replicaChanged:
		t.node.log.Error("cannot apply the new configuration; only its replication keys are in force", "err", err)
	case err != nil:
		t.config.Store(old)
		return err
	}
	return nil
}

// catchUpLocked gives the running parts the newest configuration.
func (t replicatedReload) catchUpLocked(applySettings func(change)) error {
	next := t.config.Load()
	if err := t.local.apply(t.applied.WithReplicationOf(next), next, applySettings); err != nil {
		return err
	}
	t.applied = next
	if t.standby == nil {
		return nil
	}
	inputs, err := ingestSettings(next, t.node.hostRules)
	if err == nil {
		t.standby.Apply(inputs)
	}
	return err
}

// step runs f while no service is built or released. If that takes too long it returns agent.ErrNotInSync, and
// f runs or continues in the background.
func (t replicatedReload) step(f func() (effects []string, err error)) ([]string, error) {
	type result struct {
		effects []string
		err     error
	}
	done := make(chan result, 1)
	go func() {
		t.changing.Lock()
		defer t.changing.Unlock()
		effects, err := f()
		done <- result{effects, err}
	}()
	_, section, _ := t.config.Load().Replicated()
	deadline := time.Now().Add(minStepTimeout + 2*time.Duration(section.MaxLag))
	for {
		select {
		case r := <-done:
			return r.effects, r.err
		case <-time.After(suspendedStepTimeout):
			if t.status().State == replica.Suspended || time.Now().After(deadline) {
				return nil, agent.ErrNotInSync
			}
		}
	}
}

// Vitals runs the health checks of a sidecar or router that is running.
func (t replicatedReload) Vitals(ctx context.Context, changes configs.Changes) reload.Vitals {
	before := t.node.forwarder()
	vitals := t.local.Vitals(ctx, changes)
	if t.node.forwarder() != before {
		return nil // a role change has stopped it, not the configuration
	}
	return vitals
}
