// Package fleet tells a broker's operator how the edges that forward to it are doing.
//
// An edge sends a small Report when its figures change, and otherwise every few minutes. The broker keeps the last
// one in a Table, with the time of the edge's last request. The table only informs: forwarding and deduplication never read it.
//
// A broker also passes operators' calls on to an enrolled edge's control API (call.go, relay.go), and rolls out
// configuration with such calls (rollout.go, waves.go).
package fleet

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// A State says whether a broker hears from an edge.
type State string

// The states of an edge.
const (
	Online State = "online" // its reports arrive
	// Unreported is an edge that is in contact without a recent report: it has used up
	// its daily budget, reports to another broker, or has not reported since this broker started.
	Unreported State = "unreported"
	// Disconnected is an edge whose last session has closed without notice, or that has left a call unanswered.
	Disconnected State = "disconnected"
	Stopped      State = "stopped" // it has announced a clean shutdown, and its last session has closed
	Quiet        State = "quiet"   // no request has arrived for too long; it replaces the two states above
	Refused      State = "refused" // the broker knows the id only from hosts that it turns away
)

// States lists all states.
func States() []State { return []State{Online, Unreported, Disconnected, Stopped, Quiet, Refused} }

// IsAbsent reports whether the broker has found that the edge is not there.
func (s State) IsAbsent() bool { return s == Disconnected || s == Stopped || s == Quiet }

// An Edge is what a broker knows about one sidecar.
type Edge struct {
	ID          string        `json:"id"`
	Address     string        `json:"address"` // IP address of its last request
	State       State         `json:"state"`
	LastContact time.Time     `json:"last_contact"` // the broker's date less Silent
	Silent      time.Duration `json:"silent_ns"`    // since its last request, by the broker's monotonic clock
	// Closed means that it has had no session since the last one ended, or since the broker started. See presence.go.
	Closed bool `json:"closed,omitempty"`
	// CleanStop means that its last session has announced a clean shutdown.
	CleanStop bool `json:"clean_stop,omitempty"`
	// Restored means that it is unreported only because the broker has restarted since its last report, which still counts.
	Restored bool `json:"restored,omitempty"`

	// Messages and Bytes are the volume that it has forwarded since it was first listed. Bytes counts batches as they
	// arrive, which may be compressed.
	Messages int64   `json:"volume_messages"`
	Bytes    int64   `json:"volume_bytes"`
	Rights   *Rights `json:"rights,omitempty"`       // nil unless it has enrolled
	Limited  bool    `json:"rate_limited,omitempty"` // its rate holds it back
	Denial   *Denial `json:"denial,omitempty"`

	// Figures is nil, and its JSON fields are absent, if the edge has never reported.
	*Figures
	ReportAge time.Duration `json:"report_age_ns,omitempty"` // since Figures arrived
	User      string        `json:"user,omitempty"`          // who owns the id
	LossAge   time.Duration `json:"loss_age_ns,omitempty"`   // since the last report that showed a new loss; 0 if none has
	// RejectedUser is another user whose report under this id was rejected in the last hour.
	RejectedUser string        `json:"rejected_user,omitempty"`
	Revoked      bool          `json:"revoked,omitempty"`
	CloneAge     time.Duration `json:"clone_age_ns,omitempty"` // since a clone of it was refused; 0 if none was
	// MissedCommands counts the messages that the broker has deleted before a downlink fetched them, until that is dismissed.
	MissedCommands int64 `json:"missed_commands,omitempty"`

	RollbackAge time.Duration `json:"rollback_age_ns,omitempty"` // since a roll-back of its store was noticed; 0 if none was
	TurnAge     time.Duration `json:"turn_age_ns,omitempty"`     // since a copy of it came back after another; 0 if none has
	branches    *branches     // for the state file

	Connected     bool   `json:"connected,omitempty"`      // it has enrolled, and a connection of it is open
	ConfigFailure string `json:"config_failure,omitempty"` // why its newest roll-out has failed at it
	ConfigKnown   bool   `json:"config_known,omitempty"`   // the core has the roll-out of its overlay
	ConfigHeld    bool   `json:"config_held,omitempty"`    // it gets no order, because it has followed a later roll-out than the core has
	ConfigBehind  string `json:"config_behind,omitempty"`  // which overlay it should have instead, and why it has not
	configCause   string // of Config.Failed, if this broker knows it

	// Awaited marks an edge that has joined, at LastContact, and has made no request since.
	Awaited bool `json:"awaited,omitempty"`
	// Refused are the hosts with this id that the core turns away; see RefusedHosts. The pointer keeps an Edge comparable.
	Refused *[]RefusedHost `json:"refused,omitempty"`
}

// Figures are an edge's own statistics at the time of a report. They cover all its upstreams.
// A saved list may have the shorter reports of earlier releases, which lack some or all of the fields from Status on.
type Figures struct {
	Version     string        `json:"version"`
	Forwarding  string        `json:"forwarding"`           // the worst state of its lanes, such as "throttled"
	BudgetLow   bool          `json:"budget_low,omitempty"` // less than a tenth of the upstream's daily budget is left
	Backlog     int64         `json:"backlog"`              // messages
	OldestAge   time.Duration `json:"oldest_age_ns"`        // of the oldest unforwarded message
	Gaps        int64         `json:"gaps"`                 // gap records since its store was created
	DeadLetters int64         `json:"dead_letters"`         // stored now
	Interval    time.Duration `json:"interval_ns"`          // until its next report, at most
	Status      string        `json:"status,omitempty"`     // as 'sluice status' shows it
	Problem     string        `json:"problem,omitempty"`    // the code of its worst problem
	// Undelivered counts the accepted messages that would be lost with the edge's disk, of any kind.
	Undelivered int64 `json:"undelivered"`
	// Lost counts the messages in its gap records, except superseded ones.
	Lost     int64    `json:"lost,omitempty"`
	LossMark LossMark `json:"loss_mark,omitempty"`
	// OtherProblems has the codes of its next worst problems other than notices, separated by spaces.
	OtherProblems string `json:"other_problems,omitempty"`

	Remote Mode   `json:"remote,omitempty"`
	Config Config `json:"config,omitzero"`

	// ClockAhead is the size of its problem clock-wrong, negative if its clock is behind. It is 0 if unknown.
	ClockAhead time.Duration `json:"clock_ahead_ns,omitempty"`

	Commands CommandUse `json:"commands,omitempty"`

	// TooOld is set by a broker that refuses the edge for its release. It reads no field from Status on. See tooold.go.
	TooOld bool `json:"too_old,omitempty"`
}

// A CommandUse says whether an edge has a downlink for the topic commands. It is empty if that is unknown.
type CommandUse string

// The values of a CommandUse.
const (
	TakesCommands   CommandUse = "on"
	TakesNoCommands CommandUse = "off"
)

// SetProblems sets Status, Problem and OtherProblems. It sorts the list.
func (f *Figures) SetProblems(problems health.List) {
	f.Status, _, _ = problems.Summarize()
	var codes []string
	for _, p := range problems {
		if len(codes) == 0 || p.Severity != health.Notice && !slices.Contains(codes, p.Code) {
			codes = append(codes, p.Code)
		}
	}
	if len(codes) > 1 { // a report has space for only a few, and a loss must be among them
		isLoss := func(code string) bool { return slices.Contains(lossCodes, code) }
		losses := slices.DeleteFunc(slices.Clone(codes[1:]), func(code string) bool { return !isLoss(code) })
		codes = slices.Concat(codes[:1], losses, slices.DeleteFunc(codes[1:], isLoss))
	}
	f.Problem, f.OtherProblems, _ = strings.Cut(strings.Join(codes, " "), " ")
}

// estimateUndelivered sets Undelivered for a report that lacks it.
func (f *Figures) estimateUndelivered() {
	f.Undelivered = cmp.Or(f.Undelivered, min(f.Backlog+f.DeadLetters, maxCount))
}

func byID(a, b Edge) int { return cmp.Compare(a.ID, b.ID) }

// Merge combines the lists of several brokers into one, sorted by id. An edge gets its latest contact, its
// latest report and its best state.
func Merge(lists ...[]Edge) []Edge {
	all := slices.Concat(lists...)
	slices.SortStableFunc(all, byID)
	merged := make([]Edge, 0, len(all))
	for _, e := range all {
		if last := len(merged) - 1; last >= 0 && merged[last].ID == e.ID {
			merged[last].merge(e)
		} else {
			merged = append(merged, e)
		}
	}
	for i, e := range merged {
		if e.Refused != nil {
			merged[i].Refused = new(distinctHosts(*e.Refused))
		}
	}
	return merged
}

// contactRank is higher for an entry that says more about the contact with the edge.
func (e *Edge) contactRank() int {
	switch {
	case e.State == Refused:
		return 0
	case e.Awaited:
		return 1
	}
	return 2
}

func (e *Edge) merge(other Edge) {
	if other.contactRank() > e.contactRank() {
		*e, other = other, *e
	}
	alike := other.contactRank() == e.contactRank()
	if alike {
		e.mergeState(&other)
	}
	if alike && other.Silent < e.Silent {
		e.Address, e.LastContact, e.Silent = other.Address, other.LastContact, other.Silent
	}
	if other.Figures != nil && (e.Figures == nil || other.ReportAge < e.ReportAge) {
		e.Figures, e.ReportAge, e.User, e.ConfigKnown = other.Figures, other.ReportAge, other.User, other.ConfigKnown
		e.ConfigFailure, e.ConfigHeld, e.ConfigBehind = other.ConfigFailure, other.ConfigHeld, other.ConfigBehind
	}
	e.LossAge, e.CloneAge = latest(e.LossAge, other.LossAge), latest(e.CloneAge, other.CloneAge)
	e.RejectedUser, e.Revoked = cmp.Or(e.RejectedUser, other.RejectedUser), e.Revoked || other.Revoked
	e.RollbackAge, e.TurnAge = latest(e.RollbackAge, other.RollbackAge), latest(e.TurnAge, other.TurnAge)
	e.Messages, e.Bytes = e.Messages+other.Messages, e.Bytes+other.Bytes
	e.Limited, e.Denial = e.Limited || other.Limited, cmp.Or(e.Denial, other.Denial)
	if e.Rights == nil || e.Rights.SendUnknown {
		e.Rights = cmp.Or(other.Rights, e.Rights)
	}
	e.Connected = e.Connected || other.Connected
	e.MissedCommands += other.MissedCommands
	if other.Refused != nil {
		e.Refused = new(append(e.RefusedHosts(), *other.Refused...))
	}
}

// mergeState sets the state that follows from the views of two brokers. A broker that sees no session of an edge cannot
// tell that it has gone, so one whose session has closed knows better.
func (e *Edge) mergeState(other *Edge) {
	// A notice counts unless the edge was in contact well after it. The lists were taken at slightly different times.
	e.CleanStop = e.CleanStop && e.Silent < other.Silent+reconnectGrace || other.CleanStop && other.Silent < e.Silent+reconnectGrace
	e.Restored = e.Restored || other.Restored
	if other.stateRank() > e.stateRank() {
		e.State, e.Closed = other.State, other.Closed
	}
	if e.State == Disconnected || e.State == Stopped {
		e.State = closedState(e.CleanStop)
	}
}

// stateRank is higher for a state that overrules those of other brokers.
func (e *Edge) stateRank() int {
	switch {
	case e.State == Online:
		return 4
	case e.State == Quiet:
		return 0
	case e.inContact():
		return 3
	case e.State == Unreported:
		return 1
	}
	return 2
}

// closedState returns the state of an edge that has not replaced its last session in time.
func closedState(cleanStop bool) State {
	if cleanStop {
		return Stopped
	}
	return Disconnected
}

// latest returns the smaller of two ages, of which 0 means never.
func latest(a, b time.Duration) time.Duration { return min(cmp.Or(a, b), cmp.Or(b, a)) }
