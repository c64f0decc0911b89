package status

import (
	"fmt"
	"strings"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/text/units"
)

// replication writes one line about a replica.
func (v *View) replication(out *strings.Builder, s *replica.Status) {
	if s == nil {
		return
	}
	fmt.Fprintf(out, "Replica  %s, %s, term %d, ", s.Role, s.State, s.Term)
	switch {
	case s.Role == replica.Master:
		fmt.Fprintf(out, "%d in sync (at least %d)", s.InSyncReplicas, s.MinInSync)
	case s.InSync:
		out.WriteString("in sync")
	default:
		out.WriteString("not in sync")
	}
	fmt.Fprintf(out, ", lag %s", units.Size(s.LagBytes))
	if c := s.Controllers; c != nil {
		fmt.Fprintf(out, ", %d of %d controllers", c.Connected, c.Configured)
	}
	out.WriteByte('\n')
}
