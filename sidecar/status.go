package sidecar

import (
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/spool"
)

// healthRole is the role of a sidecar's parts in a health.Registry.
const healthRole = "sidecar"

func (s *Sidecar) openStatus(o Options, sp *spool.Spool) {
	from := status.Sources{
		Edge: s.edge.ID(), Spool: sp, Lanes: s.lanes, Totals: s.engine.Totals,
		Streams:     s.streams.Status,
		Policy:      s.policy,
		DeadLetters: s.letters.Status,
		Delayed:     s.delayStatus,
		Upcoming:    s.upcoming,
		Doors:       s.ingest.Status,
		Unrouted:    s.topics.unrouted.list,
		Memory:      o.Budget.Usage,
		Downlinks:   s.downlinks.Status,
		Health:      o.Health.Roles(health.Process, healthRole),

		Unacknowledged:   s.engine.Queries().UnacknowledgedByGroup,
		GroupDeadLetters: s.engine.Queries().DeadLettersByGroup,
	}
	s.unregister = o.Health.Add(healthRole, sp, s.engine, s.lanes, &s.rings, s.checkpoints, s.waiting, s.edge.Clones())
	if o.Replication != nil {
		from.Replication = o.Replication.Status
	}
	s.monitor = status.New(from)
}

// Status reports on all parts.
func (s *Sidecar) Status() *status.Report { return s.monitor.Report() }

// Monitor returns the source of the sidecar's status, probes and metrics.
func (s *Sidecar) Monitor() *status.Monitor { return s.monitor }

// Ready returns nil while the sidecar is progressing and its spool takes messages, else why not.
func (s *Sidecar) Ready() error { return s.monitor.Ready() }

// Progressing returns an error when the process should be restarted: the disk hangs or a
// part is wedged. Being offline or full is never a reason. A hung disk delays it by 5 s.
func (s *Sidecar) Progressing() error { return s.monitor.Progressing() }
