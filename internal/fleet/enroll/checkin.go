package enroll

import (
	"context"
	"slices"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// The kinds of a Swap.
var (
	// storeReplaced is reported when the edge has begun with an empty data directory, but the core knows this host with another store.
	storeReplaced = health.Kind{Code: "store-replaced", Severity: health.Degraded,
		Fix: "If the data disk is not mounted, let this store drain, stop the sidecar, mount the disk and start again. If the old store is gone, run 'sluice status dismiss'."}
	// storeHidden is reported when another store has run in the place of this one, and may hold messages.
	storeHidden = health.Kind{Code: "store-hidden", Severity: health.Degraded,
		Fix: "Unless that store has drained, run the sidecar without the mount until it has. Then run 'sluice status dismiss'."}
)

// A CheckIn tells the core where a sidecar runs, so that it notices a start without the data disk. It is part of a
// join, and each run sends it once as an application of its own, which gets no certificate. It grants nothing.
type CheckIn struct {
	Mark  string `json:"mark"`            // a HostMark
	Empty bool   `json:"empty,omitempty"` // the identity began without a store
	Saved Swap   `json:"saved,omitzero"`  // the edge has reported it durably, so the core can forget it
}

// A Swap says that a host has run with two stores. Each field is the edge id of the other store, or empty.
type Swap struct {
	Replaced string `json:"replaced,omitempty"` // this store runs in the place of that one
	Hidden   string `json:"hidden,omitempty"`   // that store has run in the place of this one
}

func (s Swap) problems() (found health.List) {
	if s.Replaced != "" {
		found = append(found, storeReplaced.Problemf(s.Replaced,
			"this store began in an empty data directory, but the core knows this host with another store, as edge %s; that store's backlog is not being forwarded", s.Replaced))
	}
	if s.Hidden != "" {
		found = append(found, storeHidden.Problemf(s.Hidden,
			"another store has run in the place of this one, as edge %s, probably while the data disk was not mounted; it may hold undelivered messages, and commands that it has fetched arrive again", s.Hidden))
	}
	return found
}

// newCheckIn returns nil for a member without a mark.
func (m *Member) newCheckIn() *CheckIn {
	if m.o.Mark == "" {
		return nil
	}
	return &CheckIn{Mark: m.o.Mark, Empty: m.saved().Empty}
}

// checkIn precedes a run's first connection, because it decides where new downlinks begin. The core repeats a Swap
// until it is Saved, so neither a power cut nor a lost response hides one. The caller holds turn.
func (m *Member) checkIn(ctx context.Context, core Core) error {
	r, app := m.saved(), Application{CheckIn: m.newCheckIn()}
	if m.checkedIn || app.CheckIn == nil {
		return nil
	}
	config := clientConfig(r.Chain, r.Key, r.trusted())
	grant, err := core(ctx, config, app)
	if err == nil && grant.Swap != (Swap{}) && m.o.Report(grant.Swap.problems()) {
		app.CheckIn.Saved = grant.Swap
		_, err = core(ctx, config, app)
	}
	if err != nil && ReasonOf(err) == "" { // the connection learns of a refusal
		return err
	}
	m.checkedIn = true
	// If the core has moved, only a newer token may have its address.
	added := slices.DeleteFunc(slices.Clone(m.o.Addresses), func(a string) bool { return HasAddress(r.Addresses, a) })
	if r.Empty || len(added) > 0 {
		r.Empty, r.Addresses = false, slices.Concat(added, r.Addresses)
		m.keep(r)
	}
	return nil
}
