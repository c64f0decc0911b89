package fleet

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/sluicemq/sluice/internal/observe/metrics"
)

// Progress says how far a roll-out has come. It counts each listed edge that matches, unless that is revoked.
type Progress struct {
	*Rollout
	State    string `json:"state"`    // running, waiting (for edges that can take it), done, stopped, failed, replaced or taken back
	Done     int    `json:"done"`     // have passed their health window
	Pending  int    `json:"pending"`  // are connected, and in their health window or waiting for their wave
	Offline  int    `json:"offline"`  // get it on contact
	Failed   int    `json:"failed"`   // have rejected it or rolled it back
	Withheld int    `json:"withheld"` // keep another version, because it was stopped, replaced or taken back
	Skipped  int    `json:"skipped"`  // are too old for it, or do not allow it
}

// Progress counts the edges of a roll-out.
func (all Rollouts) Progress(r *Rollout, edges []Edge) Progress {
	p := Progress{Rollout: r, State: "done"}
	held := false
	for i := range edges {
		e := &edges[i]
		if !r.Concerns(e) {
			continue
		}
		*p.counterOf(all, e)++
		held = held || e.ConfigHeld && (r.Undoes != "" || r == all.newestFor(e.ID, all.stands))
	}
	switch {
	case all.undoOf(r.Version) != nil:
		p.State = "taken back"
	case r.Stopped():
		p.State = "stopped"
	case p.Pending > 0 && !r.Finished:
		p.State = "running"
	case p.Failed > 0 && !r.Finished:
		p.State = "failed"
	case p.Pending+p.Offline > 0, held, p.Done+p.Failed+p.Withheld == 0:
		p.State = "waiting"
	case p.Done+p.Failed == 0:
		p.State = "replaced"
	}
	return p
}

// maxFailures bounds the result of Failures.
const maxFailures = 20

// Failures returns the roll-out's Stop, and then the first other edges that are listed with its failure.
func (r *Rollout) Failures(edges []Edge) (found []Stop) {
	if r.Stop != nil {
		found = append(found, *r.Stop)
	}
	for _, e := range edges {
		cause, failed := strings.CutPrefix(e.ConfigFailure, string(r.Version)+": ")
		if failed && len(found) < maxFailures && (r.Stop == nil || r.Stop.Edge != e.ID) {
			found = append(found, Stop{e.ID, cause})
		}
	}
	return found
}

// Concerns reports whether an edge counts in the roll-out's Progress.
func (r *Rollout) Concerns(e *Edge) bool { return !e.Revoked && e.State != Refused && r.Matches(e.ID) }

func (p *Progress) counterOf(all Rollouts, e *Edge) *int {
	var has Config
	if e.Figures != nil {
		has = e.Config
	}
	_, by := all.orderFor(e.ID, has)
	awaitsUndo := p.Undoes != "" && (has.Trial == p.Undoes || has.Version == p.Undoes)
	switch {
	case e.Unmanaged() != "":
		return &p.Skipped
	case has.Version == p.Version, p.Undoes != "" && !awaitsUndo && (has.Version == "" || all.get(has.Version) != nil):
		return &p.Done
	case has.Failed == p.Version && (by == p.Rollout || p.Stop != nil), p.Stop != nil && p.Stop.Edge == e.ID:
		return &p.Failed
	case by != p.Rollout && (!awaitsUndo || all.undoOf(p.Undoes) != p.Rollout) && has.Trial != p.Version:
		return &p.Withheld
	case e.Connected:
		return &p.Pending
	}
	return &p.Offline
}

// Counts returns the figures in words.
func (p Progress) Counts() string {
	parts := []string{fmt.Sprintf("%d done", p.Done)}
	for _, c := range []struct {
		edges int
		name  string
	}{{p.Pending, "pending"}, {p.Offline, "offline"}, {p.Failed, "failed"}, {p.Withheld, "on another version"}, {p.Skipped, "skipped"}} {
		if c.edges > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", c.edges, c.name))
		}
	}
	return strings.Join(parts, ", ")
}

// describe sets what the roll-outs say about an edge: it has the overlay that was last chosen for it, or a field says why not.
func (all Rollouts) describe(e *Edge) {
	var has Config
	if e.Figures != nil {
		has = e.Config
	}
	_, by := all.nextStep(e.ID, has)
	e.ConfigKnown, e.ConfigHeld = all.get(has.Version) != nil, by != nil && all.overrules(has, by)
	chosen, stopped := all.newestFor(e.ID, all.stands), all.stoppedFor(e.ID)
	switch {
	case stopped != nil && (stopped.Stop.Edge == e.ID && has.Version != stopped.Version || has.Failed == stopped.Version):
		e.ConfigFailure = e.describeFailure(stopped)
	case by != nil && by.Version != "" && has.Failed == by.Version:
		e.ConfigFailure = e.describeFailure(by)
	case e.Figures == nil, e.TooOld, e.Remote != Manage, has.Trial != "", e.ConfigHeld: // the label or another problem says it
	case chosen.Stop != nil && chosen.Version != has.Version:
		e.ConfigBehind = fmt.Sprintf("%s, which was stopped at edge %s", chosen.Version, chosen.Stop.Edge)
	case by != nil:
		e.ConfigBehind = cmp.Or(string(chosen.Version), "its own file") + ", which it gets in a wave while it is connected"
	}
}

// stoppedFor returns the newest roll-out for an edge if that is stopped, or else nil.
func (all Rollouts) stoppedFor(edge string) *Rollout {
	r := all.first(func(r *Rollout) bool { return r.Matches(edge) })
	if r == nil || !r.Stopped() {
		return nil
	}
	return r
}

func (e *Edge) describeFailure(r *Rollout) string {
	cause := fmt.Sprintf("'sluice edge logs %s' has the cause", e.ID)
	switch {
	case e.configCause != "" && e.Config.Failed == r.Version:
		cause = e.configCause
	case r.Stop != nil && r.Stop.Edge == e.ID:
		cause = r.Stop.Cause
	}
	return fmt.Sprintf("%s: %s", r.Version, cause)
}

// collectStopped writes a series for each stopped roll-out that is still the newest for a listed edge.
func (all Rollouts) collectStopped(s metrics.Series, edges []Edge) {
	stopped := map[*Rollout]bool{}
	for _, e := range edges {
		stopped[all.stoppedFor(e.ID)] = true
	}
	for _, r := range all {
		if stopped[r] {
			s.With("version", string(r.Version)).With("edge", r.Stop.Edge).Count("fleet_rollout_stopped", 1, "A roll-out that an edge has stopped, until it is replaced or taken back.")
		}
	}
}

// Unmanaged returns why an edge takes no overlay, or "" if it does or has not reported yet.
func (e *Edge) Unmanaged() string {
	switch {
	case e.Figures != nil && (e.TooOld || e.Remote == ""):
		return "too old"
	case e.Rights == nil:
		return "not joined with a token"
	case e.Figures != nil && e.Remote != Manage:
		return "sidecar.remote is " + string(e.Remote)
	}
	return ""
}

// Explain returns the error of a call to the edge, or the reason why no call can reach it.
func (e *Edge) Explain(err error) error {
	if IsOffline(err) && e.Rights == nil {
		return fmt.Errorf("edge %s has not joined with a token, so the core cannot call it", e.ID)
	}
	return err
}

// configLabel says in a few words which overlay an edge has, or why it can have none.
func (e *Edge) configLabel() string {
	switch {
	case e.Figures == nil:
		return "-"
	case e.TooOld, e.Remote == "":
		return "too old"
	case e.Remote != Manage:
		return "remote: " + string(e.Remote)
	case e.Config.Trial != "":
		return "trying " + string(e.Config.Trial)
	}
	return cmp.Or(string(e.Config.Version), "own file")
}

func (e *Edge) configProblems() (found []Problem) {
	if e.ConfigFailure != "" {
		found = append(found, reasonFor(codeRolloutFailed).with(" %s", e.ConfigFailure))
	}
	if e.ConfigHeld || e.Figures != nil && e.Config.Version != "" && !e.ConfigKnown {
		found = append(found, reasonFor(codeConfigUnknown))
	}
	if e.ConfigBehind != "" && !e.Revoked {
		behind := reasonFor(codeConfigBehind)
		behind.Reason = "Should have " + e.ConfigBehind
		found = append(found, behind)
	}
	return found
}
