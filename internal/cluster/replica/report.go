package replica

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/control"
)

// Status describes the replica. It waits for neither the disk nor a peer.
func (r *Replica) Status() Status {
	saved, settings, sp := r.meta.get(), r.currentSettings(), r.store.Load().spool
	st := Status{
		Group: r.o.Group, ID: r.o.ID, Address: r.address, Role: saved.Role, Configured: settings.Role,
		Term: saved.Term, Epoch: saved.lastEpoch(), Committed: sp.Committed(), Async: r.o.Async, MinInSync: settings.MinInSync,
	}
	st.Start, st.End, _ = sp.Extent()
	var suspension error
	if saved.Role == Master {
		st.State, st.InSync, st.InSyncReplicas = Waiting, true, 1
		if m := r.master.Load(); m != nil {
			st.InSyncReplicas, suspension = m.set.health()
			m.describe(&st, suspension, saved.Peers)
		}
	} else {
		ours := r.hello()
		st.State, st.Promotable = Searching, !saved.Incomplete && r.promotionRisk(&ours, nil, nil) == ""
		if s := r.slave.Load(); s != nil {
			var l link
			st.State, l, st.Problem = s.view()
			st.Promotable = st.Promotable && st.State != Stopped
			st.Master, st.InSync, st.LagBytes = l.address, l.inSync && st.Promotable, max(0, l.end-st.End)
		}
	}
	r.describeLacks(&st)
	if r.elections != nil {
		r.elections.describe(&st, suspension)
	} else if st.Role != st.Configured {
		st.Warnings = append(st.Warnings, fmt.Sprintf("this replica is a %s, but is configured as %s", st.Role, st.Configured))
	}
	if r.store.Load().outOfSpace.Load() {
		st.Problem = "cannot open the store, because its disk is full; free some space"
	}
	st.Differences = r.differences()
	return st
}

func (m *master) describe(st *Status, suspension error, peers []wire.Peer) {
	if suspension != nil {
		st.Problem = suspension.Error()
	}
	switch serving, obstacle := m.serving.Load(), m.obstacle.Load(); {
	case serving && st.Problem == "":
		st.State = Serving
	case serving:
		st.State = Suspended
	case st.Problem == "" && obstacle != nil:
		st.Problem = (*obstacle).Error()
	case st.Problem == "":
		st.Problem = "waiting for the slaves that were in sync, for at most replication.max_lag"
	}
	for _, s := range m.sessions.connected() {
		v := m.set.view(s.member)
		st.Slaves = append(st.Slaves, SlaveStatus{
			ID: s.peer.ID, Address: s.peer.Address, Apache: s.peer.ID == apacheID, Connected: true,
			InSync: v.flags&wire.InSync != 0, Acknowledged: v.acked.log,
		})
	}
	for _, p := range peers {
		if !slices.ContainsFunc(st.Slaves, func(s SlaveStatus) bool { return s.ID == p.ID }) {
			d := m.sessions.lastDeparture(p.ID)
			st.Slaves = append(st.Slaves, SlaveStatus{ID: p.ID, Address: p.Address, Acknowledged: d.acked, Problem: d.reason})
		}
	}
	slices.SortFunc(st.Slaves, func(a, b SlaveStatus) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Address, b.Address)) })
	for i := range st.Slaves {
		s := &st.Slaves[i]
		s.LagBytes = max(0, st.End-max(s.Acknowledged, st.Start))
		st.LagBytes = max(st.LagBytes, s.LagBytes)
	}

	switch {
	case st.Async || st.State != Serving:
	case st.InSyncReplicas == 1:
		st.Warnings = append(st.Warnings, "no slave is in sync: new messages exist on this host only")
	case st.MinInSync < m.r.o.MinInSync && st.InSyncReplicas > st.MinInSync:
		st.Warnings = append(st.Warnings, fmt.Sprintf("min_in_sync is still lowered from %d to %d, although slaves are in sync again", m.r.o.MinInSync, st.MinInSync))
	}
	if rival := m.rival.Load(); rival != nil {
		st.Warnings = append(st.Warnings, "the replica at "+*rival+" is a master of the same term; configure one of the two as a slave")
	}
}

// Mount adds the routes of the control API.
func (r *Replica) Mount(mux *http.ServeMux) {
	handle := func(pattern string, act func(*http.Request) error) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, call *http.Request) {
			if err := act(call); err != nil {
				control.Fail(w, control.Errorf(http.StatusConflict, "%v", err))
				return
			}
			control.Answer(w, r.Status())
		})
	}
	handle("GET "+StatusRoute, func(*http.Request) error { return nil })
	handle("POST "+PromoteRoute, func(call *http.Request) error {
		return r.Promote(call.Context(), call.URL.Query().Get("force") == "true")
	})
	handle("POST "+ResyncRoute, func(call *http.Request) error { return r.Resync(call.Context()) })
}
