package storestatus

import (
	"strconv"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/metrics"
	"github.com/sluicemq/sluice/internal/sched/membudget"
)

// Collect writes the series of a store. Those of its spool and memory get a prefix. replication may be nil.
func Collect(s metrics.Series, prefix string, spool Spool, memory []membudget.Usage, replication *replica.Status) {
	collectSpool(s.Prefixed(prefix), spool)
	collectMemory(s.Prefixed(prefix), memory)
	collectReplica(s, replication)
}

func collectSpool(s metrics.Series, st Spool) {
	s.Flag("spool_writable", st.Writable, "1 while the store accepts messages.")
	s.Count("spool_bytes", st.Bytes, "Bytes of the commit log's segments on disk.")
	s.Count("spool_limit_bytes", st.MaxBytes, "Configured size limit of the commit log; 0 means none.")
	s.Count("spool_unflushed_bytes", st.UnflushedBytes, "Bytes appended and not yet flushed.")
	s.Count("spool_written_bytes_total", st.WrittenBytes, "Bytes written to the store's files. Divide by the appended bytes for the write amplification.")
	s.Count("spool_appended_bytes_total", st.AppendedBytes, "Bytes of messages appended to the commit log.")
	s.Count("spool_losses", st.Losses, "Ranges of the store lost to damage, as listed in losses.json.")
	s.Count("spool_lost_bytes", st.LostBytes, "Bytes of the commit log lost to damage.")
	s.Count("spool_index_behind_bytes", st.IndexBehind, "Bytes of the log whose keys are not in the index yet.")
	s.Put("spool_busy_seconds", st.Busy.Seconds(), "Duration so far of the running write or flush.")
	s.Count("disk_free_bytes", st.DiskFree, "Free bytes of the store's file system; -1 means unknown.")
}

func collectMemory(s metrics.Series, shares []membudget.Usage) {
	for _, u := range shares {
		of := s.With("share", u.Share)
		of.Count("memory_limit_bytes", u.Limit, "Size of this share of the memory budget.")
		of.Count("memory_used_bytes", u.Used, "Bytes of the share that requests and connections hold.")
		of.Count("memory_waiting_requests", int64(u.Waiting), "Requests that wait for memory now.")
		of.Count("memory_waits_total", u.Waits, "Requests that have had to wait for memory.")
		of.Count("memory_evictions_total", u.Evictions, "Connections closed because they stalled while others waited for their memory.")
	}
}

var replicaStates = []replica.State{
	replica.Waiting, replica.Serving, replica.Suspended,
	replica.Searching, replica.Seeding, replica.CatchingUp, replica.Following, replica.Stopped,
}

func collectReplica(s metrics.Series, r *replica.Status) {
	if r == nil {
		return
	}
	s.Flag("replica_master", r.Role == replica.Master, "1 on a master, 0 on a slave.")
	for _, state := range replicaStates {
		s.With("state", string(state)).Flag("replica_state", state == r.State, "1 for the replica's current state, 0 for the others.")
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
		of := s.With("slave", name)
		of.Flag("replica_slave_connected", slave.Connected, "1 while the slave is connected.")
		of.Flag("replica_slave_in_sync", slave.InSync, "1 while the slave is in the in-sync set.")
		of.Count("replica_slave_lag_bytes", slave.LagBytes, "Bytes of the log that the slave has not acknowledged.")
	}
}
