package status

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/internal/health"
	"github.com/sluicemq/sluice/internal/replica"
	"github.com/sluicemq/sluice/spool"
)

// The problems of a replica.
var (
	slaveNotFollowing = health.Kind{Code: "slave-not-following", Severity: health.Refusing,
		Fix: "Wait while it catches up. Otherwise correct what 'sluice replica status' names."}
	masterWaiting = health.Kind{Code: "master-waiting", Severity: health.Refusing,
		Fix: "Start the missing slaves or controllers, or lower replication.min_in_sync and reload."}
	slaveDisconnected = health.Kind{Code: "slave-disconnected", Severity: health.Degraded, Fix: "Start the slave, or read its own status."}
	slaveBehind       = health.Kind{Code: "slave-behind", Severity: health.Degraded, Fix: "If the lag does not shrink, check the slave's disk and link."}
	replicationAtRisk = health.Kind{Code: "replication-at-risk", Severity: health.Degraded,
		Fix: "Start the replica or controller, or correct the setting, that the text names."}
	settingsDiffer = health.Kind{Code: "settings-differ", Severity: health.Degraded,
		Fix: "Give the keys the same values on all replicas, and reload or restart."}
	clocksDiffer = health.Kind{Code: "clocks-differ", Severity: health.Degraded, Fix: "Synchronize the clocks of the replicas."}
)

// NewStandby returns the Monitor of a replicated sidecar that accepts no messages. It needs no Run.
func NewStandby(edge string, stats func() spool.Stats, replication func() replica.Status) *Monitor {
	return NewStore(Sources{Edge: edge, Replication: replication}, stats, func() bool { return false })
}

// NewStore returns the Monitor of a store without lanes, such as a broker's. It does not use from.Spool or
// from.Lanes, and needs no Run. serving may return false only with from.Replication.
func NewStore(from Sources, stats func() spool.Stats, serving func() bool) *Monitor {
	from.Lanes = nil
	m := newMonitor(from, stats)
	m.serving = serving
	return m
}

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

func (m *Monitor) replication() *replica.Status {
	if m.from.Replication == nil {
		return nil
	}
	return new(m.from.Replication())
}

// rejection returns the problem of a store that accepts no messages, if any.
func (m *Monitor) rejection(st spool.Stats, s *replica.Status) health.List {
	kind := slaveNotFollowing
	switch {
	case m.serving():
		return refusal(st)
	case s.Role != replica.Slave:
		kind = masterWaiting
	case s.State == replica.Following && s.Problem == "":
		kind = health.Standby
	}
	return health.List{kind.Problemf("", "%v", NotServing(s))}
}

// noteReplication adds the problems of replication that do not keep the store from accepting messages.
func (r *Report) noteReplication() {
	s := r.Replication
	if s == nil {
		return
	}
	risk := replicationAtRisk
	if s.Role == replica.Slave { // the master reports the risks of the group
		risk.Severity = health.Notice
	}
	if s.Ready() && s.Problem != "" {
		r.Health.Addf(risk, "", "replication: %s", s.Problem)
	}
	for _, slave := range s.Slaves {
		switch {
		case !slave.Connected:
			r.Health.Addf(slaveDisconnected, slave.Address, "slave %d at %s is not connected%s", slave.ID, slave.Address, because(slave.Problem))
		case !slave.InSync && !s.Async:
			r.Health.Addf(slaveBehind, slave.Address, "slave %d at %s is not in sync; it is %s behind", slave.ID, slave.Address, Size(slave.LagBytes))
		}
	}
	for _, warning := range s.Warnings {
		r.Health.Addf(risk, "", "replication: %s", warning)
	}
	for _, d := range s.Differences {
		if len(d.Keys) > 0 {
			r.Health.Addf(settingsDiffer, d.Address, "replica %d at %s has other values for %s", d.ID, d.Address, strings.Join(d.Keys, ", "))
		}
		if d.ClockAheadSeconds != 0 {
			r.Health.Addf(clocksDiffer, d.Address, "the clock of replica %d at %s differs from this host's by %+d s", d.ID, d.Address, d.ClockAheadSeconds)
		}
	}
}

// replication writes one line about a replica.
func (v *View) replication(s *replica.Status) {
	if s == nil {
		return
	}
	fmt.Fprintf(&v.out, "Replica  %s, %s, term %d, ", s.Role, s.State, s.Term)
	switch {
	case s.Role == replica.Master:
		fmt.Fprintf(&v.out, "%d in sync (at least %d)", s.InSyncReplicas, s.MinInSync)
	case s.InSync:
		v.out.WriteString("in sync")
	default:
		v.out.WriteString("not in sync")
	}
	fmt.Fprintf(&v.out, ", lag %s", Size(s.LagBytes))
	if c := s.Controllers; c != nil {
		fmt.Fprintf(&v.out, ", %d of %d controllers", c.Connected, c.Configured)
	}
	v.out.WriteByte('\n')
}

var replicaStates = []replica.State{
	replica.Waiting, replica.Serving, replica.Suspended,
	replica.Searching, replica.Seeding, replica.CatchingUp, replica.Following, replica.Stopped,
}

func (s series) replication(r *replica.Status) {
	if r == nil {
		return
	}
	s.Flag("replica_master", r.Role == replica.Master, "1 on a master, 0 on a slave.")
	for _, state := range replicaStates {
		s.with("state", string(state)).Flag("replica_state", state == r.State, "1 for the replica's current state, 0 for the others.")
	}
	s.Count("replica_term", r.Term, "Promotions and elections in the replica's group.")
	s.Flag("replica_in_sync", r.InSync, "1 on a master, and on a slave that is in the in-sync set.")
	s.Count("replica_lag_bytes", r.LagBytes, "Bytes of the master's log that a slave lacks; on a master, the largest lag of its slaves.")
	s.Count("replica_uncommitted_bytes", max(r.End-r.Committed, 0), "Bytes of the log that the in-sync set has not confirmed.")
	s.Flag("replica_problem", r.Problem != "", "1 while something keeps the replica from serving or following.")
	s.Flag("replica_promotable", r.Promotable, "1 on a slave that had every committed message at its last contact with the master.")
	if c := r.Controllers; c != nil {
		s.Count("replica_controllers", int64(c.Configured), "Controllers that a replica with the role auto is configured with.")
		s.Count("replica_controllers_connected", int64(c.Connected), "Controllers that the replica is connected to.")
		s.Flag("replica_has_raft_leader", c.Leader != "", "1 while the replica is connected to the Raft leader of its controllers.")
	}
	if r.Role != replica.Master {
		return
	}
	s.Count("replica_in_sync_replicas", int64(r.InSyncReplicas), "Size of the in-sync set, the master included.")
	s.Count("replica_min_in_sync", int64(r.MinInSync), "Size of the in-sync set below which the master rejects messages.")
	for _, slave := range r.Slaves {
		name := strconv.FormatInt(slave.ID, 10)
		if slave.Apache {
			name = slave.Address
		}
		of := s.with("slave", name)
		of.Flag("replica_slave_connected", slave.Connected, "1 while the slave is connected.")
		of.Flag("replica_slave_in_sync", slave.InSync, "1 while the slave is in the in-sync set.")
		of.Count("replica_slave_lag_bytes", slave.LagBytes, "Bytes of the log that the slave has not acknowledged.")
	}
}
