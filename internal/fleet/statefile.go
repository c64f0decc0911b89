package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
)

const (
	// saveDelay lets the edges that appear together share one save.
	saveDelay = 10 * time.Second
	// saveInterval bounds how old the contact times and figures in the file are.
	saveInterval = 10 * time.Minute
)

// savedTable is the content of the state file. The file is replaced as a whole, so a power cut leaves the old
// or the new list. The old one lacks the edges that were first seen, have stopped or have returned in the last saveDelay.
type savedTable struct {
	SavedAt time.Time `json:"saved_at"`
	Edges   []Edge    `json:"edges"`

	Branches   map[string]*branches `json:"branches,omitempty"` // by edge id
	Applicants []*applicant         `json:"applicants,omitempty"`
}

func (t *Table) load(data []byte) error {
	var saved savedTable
	if err := json.Unmarshal(data, &saved); err != nil {
		return err
	}
	if saved.Edges == nil {
		return errors.New("it is not a list of edges")
	}
	// Only the date can tell how long no broker ran. A date that has gone back counts as no time.
	downtime := min(max(t.opened.Sub(saved.SavedAt), 0), maxAge)
	before := func(age time.Duration) time.Duration { return -min(max(age, 0), maxAge) - downtime }
	for _, edge := range saved.Edges[:min(len(saved.Edges), t.o.MaxEdges)] {
		e := &entry{figures: edge.Figures, reportedAt: before(edge.ReportAge), user: edge.User, liveAtSave: edge.isLive()}
		e.awaited, e.branches = edge.Awaited, saved.Branches[edge.ID]
		e.closed, e.stopped = edge.Closed || edge.State == Online, edge.CleanStop
		if !edge.State.IsAbsent() && !e.stopped { // after an outage of its broker, an edge retries about as often as it reports
			e.dueBack = max(e.timeout()/missedReports, IdleInterval)
		}
		e.hasLost, e.lostAt = edge.LossAge > 0, before(edge.LossAge)
		if e.figures != nil {
			e.figures.estimateUndelivered()
			e.figures.TooOld = e.figures.TooOld || isOldRelease(e.figures.Version)
			e.history.addSample(e.reportedAt, e.figures)
		}
		e.address, _ = netip.ParseAddr(edge.Address) // it may be empty
		e.messages.Store(edge.Messages)
		e.bytes.Store(edge.Bytes)
		if edge.User != "" {
			t.signed = append(t.signed, edge)
		}
		e.contact.Store(int64(min(before(edge.Silent), -1)))
		t.entries[edge.ID], t.savedLive = e, t.savedLive || e.liveAtSave
	}
	for _, a := range saved.Applicants {
		if a != nil {
			t.applicants[a.Key.Short()] = a
		}
	}
	return nil
}

// Run runs the roll-outs, asks the other masters about missing edges, and saves the table until ctx ends, and once more then.
// A broker without edges writes no file.
func (t *Table) Run(ctx context.Context) {
	if len(t.signed) > 0 && t.o.Access != nil {
		if err := t.o.Access.Adopt(t.signed); err != nil {
			t.o.Logger.Error("cannot save the users of the listed edges; each id goes to its next user", "err", err)
		}
	}
	t.signed = nil
	var parts sync.WaitGroup
	defer parts.Wait()
	parts.Go(func() { t.manager.run(ctx) })
	parts.Go(func() { t.followPeers(ctx) })
	_ = t.saver.Run(ctx)
}

// changed reports whether an edge was in contact, or may have become quiet, since the last save.
func (t *Table) changed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		if time.Duration(e.contact.Load()) >= t.savedAt {
			return true
		}
	}
	for _, a := range t.applicants {
		if a.At.Sub(t.opened) >= t.savedAt {
			return true
		}
	}
	return t.savedLive
}

func (t *Table) write() error {
	now := time.Now()
	edges := slices.DeleteFunc(t.List(), func(e Edge) bool { return e.State == Refused })
	t.mu.Lock()
	applicants := slices.Collect(maps.Values(t.applicants))
	t.mu.Unlock()
	byEdge := map[string]*branches{}
	for _, e := range edges {
		if e.branches != nil {
			byEdge[e.ID] = e.branches
		}
	}
	if err := t.file.Save(state.JSON(savedTable{SavedAt: now.UTC(), Edges: edges, Branches: byEdge, Applicants: applicants})); err != nil {
		return fmt.Errorf("cannot save the list of edges: %w", err)
	}
	t.savedAt, t.savedLive = now.Sub(t.opened), slices.ContainsFunc(edges, func(e Edge) bool { return e.isLive() })
	return nil
}

func (e *Edge) isLive() bool { return e.State != Quiet && !e.Awaited }
