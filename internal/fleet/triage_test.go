package fleet

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestTriagePutsTheMostUrgentEdgeFirst(t *testing.T) {
	online := func(f Figures) Edge { return Edge{State: Online, Figures: &f} }
	full := Figures{Status: "refusing", Problem: "store-full"}
	tests := []struct {
		edge Edge
		want string
	}{
		{Edge{State: Unreported, LossAge: time.Minute}, "Lost messages, reported 1m0s ago"},
		{online(full), "Rejects messages: its store is full"},
		{online(Figures{Status: "degraded", Problem: "dead-letters", OtherProblems: "stream-full"}), "Rejects messages: a stream is full; Has dead letters"},
		{online(Figures{Forwarding: "stalled", DeadLetters: 1}), "Cannot forward: stalled; Has dead letters"},
		{Edge{State: Quiet, Silent: time.Hour, Figures: &Figures{Undelivered: 5}}, "No contact for 1h0m"},
		{Edge{State: Quiet, Silent: 26 * time.Hour, Figures: &full}, "No contact for 1d2h; Rejects messages: its store is full (as last reported)"},
		{online(Figures{Status: "stuck", Problem: "later-release"}), "Reports later-release"},
		{Edge{State: Unreported, LossAge: time.Hour}, "Lost messages, reported 1h0m ago"},
		{Edge{State: Unreported, User: "a", RejectedUser: "b\x1b"}, `Another user reports under its id: "b\x1b", not "a"`},
		{Edge{State: Unreported, CloneAge: time.Second}, "A clone or a restored backup of it was refused 1s ago"},
		{online(Figures{Status: "ok", Backlog: 1, OldestAge: 2 * time.Hour}), "Has an old backlog: messages have waited 2h0m"},
		{Edge{State: Quiet, Revoked: true}, "Is revoked"},
		// These need no attention, and keep the order of their ids.
		{Edge{State: Unreported, Figures: &full, LossAge: incidentShown}, ""},
		{online(Figures{Status: "ok", Problem: "subscriptions-differ", BudgetLow: true}), "Less than a tenth of its daily budget is left; Reports subscriptions-differ"},
		{online(Figures{Status: "degraded", Problem: "starting"}), "Is starting"},
	}
	const urgent = 12
	var edges []Edge
	for _, tt := range tests {
		edges = append(edges, tt.edge)
	}
	slices.Reverse(edges[:urgent])
	for i, a := range Triage(append(edges[urgent:], edges[:urgent]...)) {
		var texts []string
		for _, p := range a.Problems {
			texts = append(texts, p.Reason)
		}
		if got := strings.Join(texts, "; "); got != tests[i].want || a.NeedsAttention() != (i < urgent) {
			t.Errorf("place %d: got %q, want %q; needs attention: %t", i, got, tests[i].want, a.NeedsAttention())
		}
	}
}
