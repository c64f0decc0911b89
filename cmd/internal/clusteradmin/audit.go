package clusteradmin

import (
	"context"
	"errors"
	"slices"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
)

// An AuditEntry is an entry of one server's audit log.
type AuditEntry struct {
	fleet.AuditEntry
	Server string `json:"server"`
	// Truncated marks the oldest entry of a log that has dropped earlier ones.
	Truncated bool `json:"truncated,omitempty"`
}

// Audit returns the audit logs of the servers, oldest entry first. Only Sluice's servers have one.
func (a *Admin) Audit(ctx context.Context) (all []AuditEntry, err error) {
	logs, err := collect(a.servers, func(s server) ([]AuditEntry, error) { return s.audit(ctx) })
	seen := map[fleet.AuditEntry]bool{} // the roles of one process share a log
	for _, e := range slices.Concat(logs...) {
		if !seen[e.AuditEntry] {
			seen[e.AuditEntry] = true
			all = append(all, e)
		}
	}
	slices.SortStableFunc(all, func(a, b AuditEntry) int { return a.Time.Compare(b.Time) })
	return all, err
}

func (s server) audit(ctx context.Context) ([]AuditEntry, error) {
	if s.addr == "" {
		return nil, s.failed(errNoMaster)
	}
	call := fleet.Caller(func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
		return s.client.Call(ctx, s.addr, req)
	})
	var log struct {
		Entries   []AuditEntry `json:"entries"`
		Truncated bool         `json:"truncated"`
	}
	err := call.Decode(ctx, protocol.NewRequest(protocol.ListAudit, nil, nil), &log)
	switch {
	case s.nameServer && errors.Is(err, fleet.ErrUnsupported), s.copiesItsMaster(err):
		return nil, nil
	case errors.Is(err, fleet.ErrUnsupported):
		err = errors.New("it keeps no audit log; it is Apache's")
	}
	for i := range log.Entries {
		log.Entries[i].Server, log.Entries[i].Truncated = s.name, log.Truncated && i == 0
	}
	return log.Entries, s.failed(err)
}
