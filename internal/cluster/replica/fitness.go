package replica

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/spool"
)

// hungDisk is how long a write or flush may last before the disk counts as failing. Flash pauses for seconds.
const hungDisk = 10 * time.Second

func (s *store) hung() bool {
	return s.spool.DiskBusy() > hungDisk || s.source != nil && s.source.Busy() > hungDisk
}

// report describes the replica to the controllers. It does not wait for the disk.
func (e *elections) report() election.Report {
	r := e.r
	saved := r.meta.get()
	// The log's end is read after the fence, so that it covers all that was acknowledged to an earlier master.
	stopped := e.stopping.Load() && r.master.Load() == nil // a master drains first
	var l link
	if s := r.slave.Load(); s != nil {
		_, l, _ = s.view()
	}
	fenced := (saved.Role != Master || stopped) && r.master.Load() == nil && (l.conn == nil || l.term >= saved.LatestTerm) && !saved.Incomplete
	store := r.store.Load()
	sp := store.spool
	start, end, _ := sp.Extent()
	refusal := sp.Writable()
	report := election.Report{
		Group: r.o.Group, Cluster: r.o.Cluster,
		Member: election.Member{Copy: election.Copy{ID: r.o.ID, Store: saved.Store}, Address: r.address, Client: r.o.Client, Saved: *r.progress.synced.Load()},
		Term:   saved.Term, LatestTerm: saved.LatestTerm, End: end,
		Incarnation: store.incarnation, Restarted: !r.caughtUp.Load(), Fenced: fenced, Served: l.served(), Stranded: e.stranded(),
		Master: saved.Role == Master, Led: saved.Led, Adopted: e.adopted, Claim: e.claim.Load(),
		Failing: r.diskFull(store, saved.Role) ||
			errors.Is(refusal, spool.ErrBroken) || errors.Is(refusal, spool.ErrDisk) || store.hung() || r.meta.failing.Load(),
		Damaged: slices.ContainsFunc(sp.Losses(), func(l spool.Loss) bool { return l.Topic == "" && l.To > start }),
	}
	e.reportClock(&report)
	if report.Lacks = r.lacks(); report.Lacks != "" && report.Master { // no slave can join it
		report.Failing = true
	}
	report.Lacks = cmp.Or(report.Lacks, sp.Lacks())
	if r.o.Lockout != nil {
		report.Lockout = r.o.Lockout(saved.Role)
	}
	report.Peers, report.Declared = slices.Clone(r.o.Declared), len(r.o.Declared) > 0
	for _, peer := range saved.Peers {
		report.Peers = append(report.Peers, peer.ID)
	}
	if set := e.set.Load(); set != nil && set.term == saved.Term && set.self == report.Copy {
		report.Proposal = set.pending()
	}
	switch {
	case stopped:
		report.Master, report.Unfit = false, "is stopping"
	case saved.Incomplete:
		report.Unfit = "has only a part of the store"
	}
	return report
}

// stranded reports whether a master has had too few slaves, or a slave no master, for longer than a new
// connection takes.
func (e *elections) stranded() bool {
	var lasted time.Duration
	if m, s := e.r.master.Load(), e.r.slave.Load(); m != nil {
		lasted = m.set.shortFor()
	} else if s != nil {
		lasted = s.unserved()
	}
	return min(lasted, time.Since(*e.steadySince.Load())) > e.r.silenceTimeout()
}

// disownLosses makes this replica a new copy if its log has lost its end. The in-sync set then no longer
// vouches for it, and it is not elected until it has joined a master again.
func (r *Replica) disownLosses() error {
	if r.elections == nil {
		return nil
	}
	for _, loss := range slices.Backward(r.store.Load().spool.Losses()) {
		if loss.Topic == "" && loss.At == r.meta.get().LossAt {
			return nil
		}
		if !loss.AtEnd() {
			continue
		}
		r.log.Error("the log has lost records; this replica is not elected until it has joined a master",
			"from", loss.From, "to", loss.To, "cause", loss.Cause)
		defer r.reportChange()
		if err := r.meta.update(func(m *meta) { m.Store, m.LossAt, m.Role = rand.Text(), loss.At, Slave }); err != nil {
			return fmt.Errorf("cannot record a loss: %w", err)
		}
		return nil
	}
	return nil
}

// describe adds what the controllers say to a status. suspension is why a master rejects messages, or nil.
func (e *elections) describe(st *Status, suspension error) {
	view, contact, saved := e.client.View(), e.client.Contact(), e.r.meta.get()
	st.Controllers = &ControllerStatus{Configured: len(e.r.o.Controllers), Connected: contact.Connected, Leader: contact.Leader}
	if st.Role == Slave {
		st.Promotable = !saved.Incomplete && view.Record.Vouches(election.Member{Copy: election.Copy{ID: st.ID, Store: saved.Store}, Saved: e.r.progress.get()})
	}
	switch {
	case st.State == Searching && view.Problem != "":
		st.Problem = view.Problem
	case st.State == Waiting && !view.Leader && !errors.Is(suspension, errNoQuorum):
		st.Problem += "; " + errNoQuorum.Error()
	}
	if !view.Leader {
		st.Warnings = append(st.Warnings, "no fail-over is possible: the controllers have no reachable Raft leader; see 'sluice controller status'")
	}
	st.Warnings = append(st.Warnings, contact.Problems...)
}
