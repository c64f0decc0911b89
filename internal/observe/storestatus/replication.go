package storestatus

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/text/keynames"
	"github.com/sluicemq/sluice/internal/text/units"
)

// The problems of a replica.
var (
	// slaveNotFollowing is reported when this slave is catching up, has no master, or has stopped. See
	// docs/reference/replication.md#a-slave-that-has-stopped.
	slaveNotFollowing = health.Kind{Code: "slave-not-following", Severity: health.Refusing,
		Fix: "Wait while it catches up. Otherwise correct what 'sluice replica status' names."}
	// masterWaiting is reported when the master rejects messages until it reaches enough slaves or controllers.
	masterWaiting = health.Kind{Code: "master-waiting", Severity: health.Refusing,
		Fix: "Start the missing slaves or controllers, or lower replication.min_in_sync and reload."}
	// slaveDisconnected is reported when the master has lost contact with a slave.
	slaveDisconnected = health.Kind{Code: "slave-disconnected", Severity: health.Degraded, Fix: "Start the slave, or read its own status."}
	// slaveBehind is reported when a slave is catching up.
	slaveBehind = health.Kind{Code: "slave-behind", Severity: health.Degraded, Fix: "If the lag does not shrink, check the slave's disk and link."}
	// replicationAtRisk is reported when the replica group works, but may not survive a further failure.
	replicationAtRisk = health.Kind{Code: "replication-at-risk", Severity: health.Degraded,
		Fix: "Start the missing replica or controller, or correct the setting that the status names."}
	// settingsDiffer is reported when configuration keys, or the contents of secret files, differ between the replicas.
	settingsDiffer = health.Kind{Code: "settings-differ", Severity: health.Degraded,
		Fix: "Give the keys the same values, and their files the same content, on all replicas. Then reload or restart."}
	// clocksDiffer is reported when the replicas' clocks are a minute or more apart.
	clocksDiffer = health.Kind{Code: "clocks-differ", Severity: health.Degraded, Fix: "Synchronize the clocks of the replicas."}
)

// NotServing returns why a replica's service is not available.
func NotServing(s *replica.Status) error {
	switch {
	case s.Role == replica.Slave && s.Problem != "":
		return fmt.Errorf("this replica is a slave and accepts no messages; it is %s: %s", s.State, s.Problem)
	case s.Role == replica.Slave:
		return errors.New("this replica is a slave and accepts no messages; send them to the master")
	}
	return fmt.Errorf("this master accepts no messages: %s", cmp.Or(s.Problem, "it is starting or changing its role"))
}

// notServingProblem returns the problem of a replica that runs no service.
func notServingProblem(s *replica.Status) health.Problem {
	kind := slaveNotFollowing
	switch {
	case s.Role != replica.Slave:
		kind = masterWaiting
	case s.State == replica.Following && s.Problem == "":
		kind = health.Standby
	}
	return kind.Problemf("", "%v", NotServing(s))
}

// replicationRisks returns the problems of replication that do not keep the store from accepting messages.
func replicationRisks(s *replica.Status) (found health.List) {
	if s == nil {
		return nil
	}
	risk := replicationAtRisk
	if s.Role == replica.Slave { // the master reports the risks of the group
		risk.Severity = health.Notice
	}
	if s.Ready() && s.Problem != "" {
		found.Addf(risk, "", "replication: %s", s.Problem)
	}
	for _, slave := range s.Slaves {
		switch {
		case !slave.Connected:
			found.Addf(slaveDisconnected, slave.Address, "slave %d at %s is not connected%s", slave.ID, slave.Address, health.Because(slave.Problem))
		case !slave.InSync && !s.Async:
			found.Addf(slaveBehind, slave.Address, "slave %d at %s is not in sync; it is %s behind", slave.ID, slave.Address, units.Size(slave.LagBytes))
		}
	}
	for _, warning := range s.Warnings {
		found.Addf(risk, "", "replication: %s", warning)
	}
	for _, d := range s.Differences {
		if len(d.Keys) > 0 {
			found.Addf(settingsDiffer, d.Address, "replica %d at %s has other values for %s", d.ID, d.Address, strings.Join(keynames.AllCurrent(d.Keys), ", "))
		}
		if d.ClockAheadSeconds != 0 {
			found.Addf(clocksDiffer, d.Address, "the clock of replica %d at %s differs from this host's by %+d s", d.ID, d.Address, d.ClockAheadSeconds)
		}
	}
	return found
}
