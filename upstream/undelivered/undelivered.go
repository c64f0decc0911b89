// Package undelivered defines the messages that a sidecar has accepted and that would be lost with its disk.
//
// status.Report.Remaining counts them in a running sidecar, and cmd/internal/rescue in a stopped one. A message
// that waits for two upstreams counts twice.
package undelivered

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A Kind says what messages wait for.
type Kind string

// These kinds are delivered without an operator.
const (
	Backlog     Kind = "backlog"
	Unsorted    Kind = "unsorted"
	Replaying   Kind = "replaying"
	GapRecord   Kind = "gap-record"
	Delayed     Kind = "delayed"
	Transaction Kind = "transaction"
)

// These kinds stay until an operator acts.
const (
	DeadLetter   Kind = "dead-letter"
	Blocked      Kind = "blocked"
	Abandoned    Kind = "abandoned-transaction"
	Orphaned     Kind = "orphaned"
	Unrouted     Kind = "unrouted"
	PossiblyLost Kind = "possibly-lost"
)

type description struct {
	kind          Kind
	needsOperator bool
	fix           string
}

// descriptions are in the order in which kinds are shown.
var descriptions = []description{
	{Backlog, false, "If it does not shrink, 'sluice status' shows why."},
	{Unsorted, false, "Wait; at least so many were just stored and are not counted yet."},
	{Replaying, false, "Wait; these dead letters are being sent."},
	{GapRecord, false, "Wait; these records of dropped messages are about to be forwarded."},
	{Delayed, false, "Wait until they are due, or move them with 'sluice spool export --from-cursor'."},
	{Transaction, false, "Keep their producers running until they commit or roll back."},
	{DeadLetter, true, "Replay or drop them; 'sluice dlq list' gives the reasons."},
	{Blocked, true, "Replay or drop the dead letters before them; see 'sluice dlq list'."},
	{Abandoned, true, "Start a producer of their group, so that it commits or rolls back."},
	{Orphaned, true, "Restore their route, or use 'sluice upstream transfer' or 'sluice upstream discard'."},
	{Unrouted, true, "Add a route or a consumer for the unrouted topics in 'sluice status', or delete those."},
	{PossiblyLost, true, "The upstream may have lost them; use 'sluice upstream replay' or 'sluice status dismiss'."},
}

// Kinds lists all kinds.
func Kinds() (kinds []Kind) {
	for _, d := range descriptions {
		kinds = append(kinds, d.kind)
	}
	return kinds
}

func (k Kind) rank() int {
	return slices.IndexFunc(descriptions, func(d description) bool { return d.kind == k })
}

// A Count is the messages of one kind that wait for one upstream.
type Count struct {
	Kind          Kind   `json:"kind"`
	Upstream      string `json:"upstream,omitempty"` // empty if it is not known
	Messages      int64  `json:"messages"`
	NeedsOperator bool   `json:"needs_operator"`
	Fix           string `json:"fix"`
}

// String returns a text such as "20 blocked for core".
func (c Count) String() string {
	if c.Upstream == "" {
		return fmt.Sprintf("%d %s", c.Messages, c.Kind)
	}
	return fmt.Sprintf("%d %s for %s", c.Messages, c.Kind, c.Upstream)
}

// A Summary counts undelivered messages. The zero value has none.
type Summary struct {
	Total  int64   `json:"total"`
	Counts []Count `json:"counts,omitempty"` // by kind, then upstream; none is zero
}

// Add counts more messages.
func (s *Summary) Add(kind Kind, upstream string, messages int64) {
	if messages <= 0 {
		return
	}
	i, found := slices.BinarySearchFunc(s.Counts, kind.rank(), func(c Count, rank int) int {
		return cmp.Or(cmp.Compare(c.Kind.rank(), rank), cmp.Compare(c.Upstream, upstream))
	})
	if !found {
		d := descriptions[kind.rank()]
		s.Counts = slices.Insert(s.Counts, i, Count{Kind: kind, Upstream: upstream, NeedsOperator: d.needsOperator, Fix: d.fix})
	}
	s.Counts[i].Messages += messages
	s.Total += messages
}

func (s Summary) filter(keep func(Count) bool) (kept Summary) {
	for _, c := range s.Counts {
		if keep(c) {
			kept.Total, kept.Counts = kept.Total+c.Messages, append(kept.Counts, c)
		}
	}
	return kept
}

// For returns the messages that wait for an upstream, or may do so.
func (s Summary) For(upstream string) Summary {
	return s.filter(func(c Count) bool { return c.Upstream == upstream || c.Upstream == "" && c.Kind != Unrouted })
}

// Without returns the messages of all other kinds.
func (s Summary) Without(kinds ...Kind) Summary {
	return s.filter(func(c Count) bool { return !slices.Contains(kinds, c.Kind) })
}

// Of returns the number of messages of one kind.
func (s Summary) Of(kind Kind) int64 { return s.Total - s.Without(kind).Total }

// InTransit reports whether waiting can reduce the total.
func (s Summary) InTransit() bool {
	return slices.ContainsFunc(s.Counts, func(c Count) bool { return !c.NeedsOperator })
}

// Err returns nil if nothing is undelivered, or else an error that names each count and what to do about it.
func (s Summary) Err() error {
	if s.Total == 0 {
		return nil
	}
	var text strings.Builder
	for _, c := range s.Counts {
		fmt.Fprintf(&text, " %s: %s", c, c.Fix)
	}
	return fmt.Errorf("%d undelivered.%s", s.Total, text.String())
}
