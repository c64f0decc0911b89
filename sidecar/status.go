package sidecar

import (
	"github.com/sluicemq/sluice/sidecar/status"
)

// healthRole is the role of a sidecar's parts in a health.Registry.
const healthRole = "sidecar"

func (s *Sidecar) openStatus(o Options) {
	s.unregister = o.Health.Add(healthRole, s.spool, s.engine, s.router.Lanes, &s.rings, s.checkpoints, s.waiting, s.router.Edge.Clones())
	s.monitor = status.New(s.router.Monitor, status.Sources{
		Totals: s.engine.Totals, Doors: s.ingest.Status, Downlinks: s.downlinks.Status, Memory: o.Budget.Usage,
		Unacknowledged: s.engine.Queries().UnacknowledgedByGroup, GroupDeadLetters: s.engine.Queries().DeadLettersByGroup,
	})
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
