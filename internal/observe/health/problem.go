// Package health is the one model of what is wrong with a process.
//
// A part declares each kind of problem that it can have, and reports the current ones. Status, probes, metrics, the
// console, systemd and the fleet report read the same list.
package health

import (
	"errors"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/protocol"
)

// A Severity says how far a problem keeps a role from its work.
type Severity int

// The severities, from the mildest to the worst.
const (
	Notice   Severity = iota // listed, but the status stays as it is
	Degraded                 // the role accepts messages
	Refusing                 // the role accepts no messages
	Stuck                    // the process makes no progress and should be restarted
)

var severityNames = []string{Notice: "notice", Degraded: "degraded", Refusing: "refusing", Stuck: "stuck"}

func (s Severity) String() string { return severityNames[s] }

// MarshalText implements encoding.TextMarshaler.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. It reads an unknown severity of a later release as Notice.
func (s *Severity) UnmarshalText(text []byte) error {
	*s = max(Severity(slices.Index(severityNames, string(text))), Notice)
	return nil
}

// A Kind is a class of problems. Its code is stable across releases. The first paragraph of its variable's comment begins
// with "NAME is reported", and goes into docs/reference/problems.md.
type Kind struct {
	Code     string   `json:"code"` // lower-case words joined by hyphens
	Severity Severity `json:"severity"`
	Fix      string   `json:"fix"` // what an operator does about it
	// Leftover marks the remains of an earlier fault, which Gather lists after the current faults.
	Leftover bool `json:"-"`
}

// The kinds that readers treat specially.
var (
	// Standby is reported by a healthy slave. It is the status unless there is a problem other than a notice.
	Standby = Kind{Code: "standby", Severity: Refusing, Fix: "None is needed: this slave follows its master."}
	// Starting is reported when the first contact with a name server or an upstream has neither succeeded nor failed.
	Starting = Kind{Code: "starting", Severity: Degraded, Fix: "Wait a moment for the first response."}
	// BudgetUsed is reported when an upstream's daily budget is used up. Its link is stopped on purpose, so no probe can reach it.
	BudgetUsed = Kind{Code: "budget-used", Severity: Degraded,
		Fix: "Wait for the next day, raise daily_budget, or select another profile."}
)

// ConfigNotInForce is reported when a reload was rejected or rolled back, a secret's file has become unusable, or the file does not fit the overlay.
var ConfigNotInForce = Kind{Code: "config-not-in-force", Severity: Degraded,
	Fix: "Correct or restore the file, and run 'sluice reload'."}

// MessagesMissed is reported when messages were deleted before a consumer group, a downlink or a command's consumer had read them.
var MessagesMissed = Kind{Code: "messages-missed", Severity: Degraded, Leftover: true,
	Fix: "Send them again if they are needed, and raise the store's limits or delete the group if it is unused; then run 'sluice status dismiss'."}

// ErrReported is joined to an error whose cause has its own problem, so that no other part reports it again.
var ErrReported = errors.New("see the status")

// A Problem is one thing that is wrong now, or a loss that nobody has dismissed yet.
type Problem struct {
	Kind
	Subject string `json:"subject,omitempty"` // the file, upstream or other object that has it; may be empty
	Cause   string `json:"cause"`             // what happened and its consequence; it names the subject
	Role    string `json:"role,omitempty"`    // set by List.Of; empty for the main role and the process
	// Command is a complete command line for the last step that Fix describes. It may be empty.
	Command string `json:"command,omitempty"`
	// Alike counts the further problems of its kind for which its line stands. List.Summarize sets it.
	Alike int `json:"alike,omitempty"`
	// Unlisted counts further problems of its kind that its part has left out.
	Unlisted int `json:"-"`
	// Failure is the cause without the subject's name. It is set only if a configuration may be at fault: a reload
	// after which a working subject has such a problem is rolled back.
	Failure string `json:"-"`
	// Reason is that of the error behind Failure, if it has one.
	Reason protocol.Reason `json:"-"`
}

// A failure is the Failure of a problem as an error, whose reason errcode.ReasonOf finds.
type failure struct{ problem Problem }

func (f failure) Error() string                 { return f.problem.Failure }
func (f failure) StatedReason() protocol.Reason { return f.problem.Reason }

// Problemf returns a problem of this kind with a formatted cause. The cause says what has failed, and any error
// follows after a colon, where Explain looks for it.
func (k Kind) Problemf(subject, format string, args ...any) Problem {
	return Problem{Kind: k, Subject: subject, Cause: fmt.Sprintf(format, args...)}
}

// Line returns the cause, after the role if that is not the main one.
func (p Problem) Line() string {
	line := p.Cause
	if p.Alike > 0 {
		line += fmt.Sprintf(" (and %d more of this kind)", p.Alike)
	}
	if p.Role == "" {
		return line
	}
	return p.Role + ": " + line
}

// Because returns the end of a cause: a colon and the reason, or nothing if the reason is empty.
func Because(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

// A ProbeError is the failure of a subject whose upstream does not even respond to a probe.
type ProbeError struct{ Err error }

func (e ProbeError) Error() string { return e.Err.Error() }
func (e ProbeError) Unwrap() error { return e.Err }

// SidecarSubject names a sidecar among its vitals.
const SidecarSubject = "the sidecar"

// UpstreamSubject names an upstream among a sidecar's vitals.
func UpstreamSubject(upstream string) string { return "upstream " + upstream }

// LaneSubject names a lane among a sidecar's vitals.
func LaneSubject(upstream, topic string) string {
	return UpstreamSubject(upstream) + " for topic " + topic
}

// DownlinkSubject names a downlink among a sidecar's vitals.
func DownlinkSubject(upstream, name string) string {
	return UpstreamSubject(upstream) + " for downlink " + name
}
