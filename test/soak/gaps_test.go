//go:build soak

package soak

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/test/soak/ledger"
)

// The problems that report commands which were deleted before an edge fetched them.
const (
	missedCode = "messages-missed" // at the core
	gapCode    = "downlink-gap"    // at the edge, and in the list of edges
)

// deletedCause is the cause in their gap record.
const deletedCause = "source-deleted"

// acceptGaps excuses the commands that the edge has missed in this round, if both ends report them.
func (at *site) acceptGaps() error {
	recorded, err := at.hasGapRecord()
	if err != nil || !recorded {
		return err
	}
	at.causes.add(missedCommands)
	atEdge, edgeErr := at.countMissed(gapCode, commands)
	atCore, coreErr := at.core.countMissed(missedCode, at.downlinkGroup())
	if err := errors.Join(edgeErr, coreErr, at.listedWithGap(), at.consumer.catchUp(), at.core.consumer.catchUp()); err != nil {
		return err
	}
	if at.kind == single && at.causes.inRound()&(lostDisk|cloned) != 0 {
		atCore = atEdge // the other disk may have fetched them, so the core knows only what the edge tells its list
	}
	return at.ledger.Accept(ledger.Gap{
		Site: at.name, Source: at.core.name, Topic: commands,
		AtSite: atEdge, AtSource: atCore,
		Fetched: at.fetched, Oldest: at.core.consumer.beginning(),
	})
}

func (at *site) downlinkGroup() string { return "sluice-" + at.name + "-commands" }

type gapRecord struct {
	Topic, Cause string
	Until        time.Time
}

// hasGapRecord reports whether the edge has recorded deleted commands in this round. No fault justifies another gap.
func (at *site) hasGapRecord() (found bool, err error) {
	report, err := query[struct{ Gaps []gapRecord }](at, "gaps")
	for _, gap := range report.Gaps {
		if gap.Topic != commands || gap.Cause != deletedCause {
			at.fatalf("false alarm: %s has the gap record %+v", at.name, gap)
		}
		version := gap.Until.UnixMilli() // by the edge's clock, so it cannot tell the round
		if at.gapsSeen[version].IsZero() {
			at.gapsSeen[version] = time.Now()
		}
		found = found || at.gapsSeen[version].After(at.settled)
	}
	return found, err
}

var messageCount = regexp.MustCompile(`(\d+) messages of ` + commands)

// countMissed returns the number of commands that a problem of the site's master names, or 0 if it has no such problem.
func (at *site) countMissed(code, subject string) (int, error) {
	s, err := query[status](at, "status")
	for _, p := range s.Health {
		if count := messageCount.FindStringSubmatch(p.Cause); p.Code == code && p.Subject == subject && count != nil {
			return strconv.Atoi(count[1])
		}
	}
	return 0, err
}

func (at *site) listedWithGap() error {
	e, err := at.listing()
	if err == nil && !slices.ContainsFunc(e.Problems, func(p listedProblem) bool { return p.Code == gapCode }) {
		return fmt.Errorf("%s has a gap record, but is listed as %+v", at.name, e)
	}
	return err
}

// dismiss dismisses a true report of missed commands, as an operator would, and fails the run for a false one.
// The core judges by committed offsets, so it may report commands that an edge has fetched just before a fault.
func (h *host) dismiss(p health.Problem) error {
	at := h.site
	if err := at.core.consumer.catchUp(); err != nil {
		return err
	}
	ofDownlink := p.Code == gapCode || slices.ContainsFunc(at.edges, func(edge *site) bool { return p.Subject == edge.downlinkGroup() })
	if !ofDownlink || !at.core.consumer.deleted(at.fetched) {
		h.fatalf("false alarm: %v", h.describe(p))
	}
	h.logf("the operator dismisses: %v", h.describe(p))
	return h.command("status", "dismiss", p.Subject, "--yes")
}
