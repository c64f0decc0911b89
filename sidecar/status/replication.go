package status

import (
	"fmt"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/spool"
)

// NewStore returns the Monitor of a store without lanes, such as a standby's. It does not use from.Spool or
// from.Lanes, and needs no Run. serving may return false only with from.Replication.
func NewStore(from Sources, stats func() spool.Stats, serving func() bool) *Monitor {
	from.Lanes = nil
	return newMonitor(from, storestatus.Sources{Stats: stats, Serving: serving})
}

// NotServing returns why a replica's service is not available.
func NotServing(s *replica.Status) error { return storestatus.NotServing(s) }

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
