//go:build soak

package soak

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/health"
	"github.com/sluicemq/sluice/test/soak/ledger"
)

// missedCode is the core's report that it has deleted unread messages.
const missedCode = "messages-missed"

func (s *soak) flowing(since time.Time) (all error) {
	for _, at := range s.edges {
		all = errors.Join(all, s.ledger.Flows(at.name, s.core.name, since), s.ledger.Flows(s.core.name, at.name, since))
	}
	return all
}

// delivered checks the messages that were due before a time.
func (s *soak) delivered(before time.Time) (all error) {
	s.checkLedger()
	for _, at := range s.edges {
		all = errors.Join(all, at.acceptGaps())
	}
	return errors.Join(all, s.ledger.Missing(before))
}

// acceptGaps excuses the commands that the edge has missed in this round, if the edge and the core report them.
func (at *site) acceptGaps() error {
	count, err := at.countGaps()
	if err != nil || count == 0 {
		return err
	}
	at.causes.add(missedCommands)
	if err := errors.Join(at.reportedAtCore(), at.consumer.catchUp(), at.core.consumer.catchUp()); err != nil {
		return err
	}
	return at.ledger.Accept(ledger.Gap{
		Site: at.name, Source: at.core.name, Topic: commands, Count: count, Fetched: at.fetched, Oldest: at.core.consumer.beginning(),
	})
}

type gapRecord struct {
	Topic, Cause string
	Count        int
	Until        time.Time
}

// countGaps returns the number of commands in this round's gap records. No fault justifies another gap.
func (at *site) countGaps() (count int, err error) {
	report, err := query[struct{ Gaps []gapRecord }](at, "gaps")
	for _, gap := range report.Gaps {
		if gap.Until.Before(at.settled) {
			continue
		}
		if gap.Topic != commands || gap.Count == 0 {
			at.fatalf("false alarm: %s has the gap record %+v", at.name, gap)
		}
		count += gap.Count
	}
	return count, err
}

// reportedAtCore checks that the core's status and its list of edges show that the edge has missed commands.
func (at *site) reportedAtCore() error {
	s, err := query[status](at.core, "status")
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(s.Health, at.hasMissed) {
		return fmt.Errorf("%s has a gap record, but the core's status has only %v", at.name, s.Health)
	}
	e, err := at.listing()
	if err == nil && !slices.ContainsFunc(e.Problems, func(p listedProblem) bool { return fleetAlarms[p.Code]&missedCommands != 0 }) {
		return fmt.Errorf("%s has a gap record, but is listed as %+v", at.name, e)
	}
	return err
}

// hasMissed reports whether a problem says that the edge's downlink has missed commands.
func (at *site) hasMissed(p health.Problem) bool {
	return p.Code == missedCode && strings.Contains(p.Cause, "sluice-"+at.name+"-commands")
}

// dismissMissed dismisses a true report of missed commands, as an operator would, and fails the run for a false one.
// The core judges by committed offsets, so it may report commands that an edge has fetched just before a fault.
func (s *soak) dismissMissed(h *host, p health.Problem) error {
	if err := s.core.consumer.catchUp(); err != nil {
		return err
	}
	if !slices.ContainsFunc(s.edges, func(at *site) bool { return at.hasMissed(p) }) || !s.core.consumer.deleted(s.fetched) {
		s.fatalf("false alarm: %v", h.describe(p))
	}
	s.logf("the operator dismisses: %v", h.describe(p))
	return h.command("status", "dismiss", p.Subject, "--yes")
}
