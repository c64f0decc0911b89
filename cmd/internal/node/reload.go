package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// Reload reads the configuration and the certificates again, and applies all changes or none. Unlike
// SIGHUP and the control API it opens no health window, so the result is final.
func (n *Node) Reload(ctx context.Context) (reload.Plan, error) {
	outcome, err := n.reloader.Reload(ctx, new(time.Duration(0)))
	return outcome.Plan, err
}

func (n *Node) configProblems() []health.Problem {
	err := n.reloader.Trouble()
	if err == nil {
		return n.secretProblems()
	}
	p := health.ConfigNotInForce.Problemf(n.options.Loader.File, "the configuration file is not in force: %v", err)
	if needsRestart(err) {
		p.Fix = "Restart the process to apply the file, or undo the change."
	}
	return append(health.List{p}, n.secretProblems()...)
}

// secretPadded is reported when a password or token starts or ends with white space, a common cause of a rejected login.
var secretPadded = health.Kind{Code: "secret-padded", Severity: health.Notice,
	Fix: "If a login with this secret is rejected, remove the white space from its file. No restart is needed."}

func (n *Node) secretProblems() (found health.List) {
	for _, note := range n.reloader.PaddedSecrets() {
		statement, _, _ := strings.Cut(note, "; ")
		found.Addf(secretPadded, "secrets", "%s", statement)
	}
	if err := n.reloader.SecretsError(); err != nil {
		found.Addf(health.ConfigNotInForce, "secrets", "a secret cannot be loaded again, so the next start would fail: %v", err)
	}
	return found
}

// needsRestart reports whether a reload has failed for a change that only a start can apply.
func needsRestart(err error) bool {
	return errors.As(err, new(*configs.RefusedError)) || errors.Is(err, errMemberNeedsRestart) || errors.Is(err, replica.ErrAutoNeedsRestart)
}

// reloadTarget implements reload.Process.
type reloadTarget struct{ *Node }

// Check reports whether next can be applied, and its effects on stored data.
func (t reloadTarget) Check(old, next *configs.Config) (effects []string, err error) {
	s := t.forwarder()
	if _, err := readCredentials(&next.Access); err != nil || s == nil {
		return nil, err
	}
	pending, _, err := t.changeOf(s, next, keptSenders(old, configs.Diff(old, next)))
	if err != nil {
		return nil, err
	}
	return pending.Check()
}

// Apply puts next into force. It is atomic because, of the steps that can fail, only the last one
// changes anything.
func (t reloadTarget) Apply(old, next *configs.Config) error {
	return t.apply(old, next, change.Apply)
}

// RollBack implements reload.RollBacker.
func (t reloadTarget) RollBack(failed, good *configs.Config) error {
	return t.apply(failed, good, change.RollBack)
}

func (t reloadTarget) apply(old, next *configs.Config, applySettings func(change)) (err error) {
	s, changes := t.forwarder(), configs.Diff(old, next)
	forwarderChanged := s != nil && changesForwarder(next, changes)
	var pending change
	var upstreams map[string]lanes.Upstream
	var secrets map[string]string
	if forwarderChanged {
		if pending, upstreams, err = t.changeOf(s, next, keptSenders(old, changes)); err != nil {
			return err
		}
		if secrets, err = upstreamSecrets(next); err != nil {
			return err
		}
	}
	// A listener is closed before it loses its login, and is opened after it has got one.
	t.hostRules.closeFor(next)
	if err := t.auth.update(&next.Access); err != nil {
		t.hostRules.apply(old)
		return err
	}
	if forwarderChanged {
		for name, secret := range secrets {
			if useSecret := upstreams[name].Sender.Features().UseSecret; useSecret != nil {
				useSecret(secret)
			}
		}
		applySettings(pending)
		if m := t.sidecar.Load().Monitor; m != nil {
			m.LastChange.Store(m.Snapshot())
		}
	}
	t.hostRules.apply(next)
	t.agent.SetConfig(next)
	t.logLevel.Set(parseLogLevel(next.Log.Level))
	t.certs.SetUpstreams(next)
	t.certs.Reload()
	if t.authority != nil {
		t.authority.Reload()
	}
	t.retryUpstreams()
	return nil
}

// upstreamSecrets returns the token or password of each upstream, by name.
func upstreamSecrets(c *configs.Config) (map[string]string, error) {
	secrets := map[string]string{}
	for name, configured := range c.Forwarding().Upstreams {
		u, err := withLogin(configured)
		if err != nil {
			return nil, fmt.Errorf("upstream %s: %w", name, err)
		}
		secrets[name] = cmp.Or(u.Token, u.Password)
	}
	return secrets, nil
}

// RetryRoute is the control route that has a sidecar try its upstreams at once.
const RetryRoute = "/v1/retry"

// retryUpstreams ends the pauses after rejected logins, whose cause may have been corrected.
func (n *Node) retryUpstreams() {
	if s := n.forwarder(); s != nil {
		s.RetryNow()
	}
}

// Vitals runs the health checks. It skips upstreams that changes do not affect, so that an unrelated
// outage causes no rollback.
func (t reloadTarget) Vitals(ctx context.Context, changes configs.Changes) reload.Vitals {
	s, keys := t.forwarder(), configs.Forwarding{Role: configs.RoleBroker}
	if t.Sidecar() != nil {
		keys.Role = configs.RoleSidecar
	}
	if s == nil || !changes.Touch(keys.Role) {
		return nil
	}
	return s.Vitals(ctx, func(upstream string) bool {
		return changes.Touch(keys.RoutesKey(), "sidecar.downlinks", keys.UpstreamKey(upstream))
	})
}

// keptSenders selects the senders that changes do not affect. A new sender must reconnect and
// resend the batch in flight, which an upstream without deduplication then stores twice.
func keptSenders(old *configs.Config, changes configs.Changes) func(name string, s forward.Sender) bool {
	return func(name string, s forward.Sender) bool { return keepsSender(old, changes, name, s) }
}

// keepsSender reports whether the sender of an upstream outlasts changes. It may outlast a new secret in a file. A secret
// that is edited in the configuration needs a new sender, whose login the health window tests.
func keepsSender(old *configs.Config, changes configs.Changes, name string, sender forward.Sender) bool {
	if sender.Features().UseSecret != nil && old.Stale() {
		prefix := old.Forwarding().UpstreamKey(name)
		changes = slices.DeleteFunc(slices.Clone(changes), func(c configs.Change) bool {
			isSecret := c.Key == prefix+".password" || c.Key == prefix+".password_file" || c.Key == prefix+".token"
			return isSecret && c.Old == c.New // two masks, or one path
		})
	}
	return !changes.Reconnects(name)
}
