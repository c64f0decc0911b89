//go:build soak

package soak

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// A cause is a set of events that make alarms true.
type cause uint32

const (
	fullDisk cause = 1 << iota
	lostDisk
	joining
	reloading
	wentBack // a single edge, to a disk that lacks commands which another has fetched
	missedCommands
	refused
	cloned
	steppedClock // by any amount
	steppedSlave // in an earlier round; see carryClockSteps
	wrongClock   // by enough to be reported, here or at the core
	revoking     // at the core
	shortOfSpace // the core is
	fullCore     // it rejects direct producers too
)

// causes has the events at a site, in this round and in the whole run.
type causes struct{ round, ever atomic.Uint32 }

func (c *causes) add(event cause) {
	c.round.Or(uint32(event))
	c.ever.Or(uint32(event))
}

func (c *causes) endRound()      { c.round.Store(0) }
func (c *causes) inRound() cause { return cause(c.round.Load()) }
func (c *causes) inRun() cause   { return cause(c.ever.Load()) }

// A slow machine is enough to make these problems true, so they may appear at any time. They must end like all others.
var (
	replicationProblems = []string{
		"slave-not-following", "slave-disconnected", "slave-behind", "master-waiting", "replication-at-risk",
		"controller-no-leader", "controller-membership", "voter-unreachable", "group-without-master",
	}
	outageProblems = []string{
		"starting", "disk-slow", "namesrv-unreachable", "enrollments-awaited",
		"upstream-offline", "upstream-stalled", "message-waiting", "downlink-offline", "downlink-blocked",
	}
)

// rewritingDelayed is in the problem of a store that rejects sends at its size limit until it has rewritten the delayed
// messages of its oldest segment. The small stores of the soak need no fault for that.
const rewritingDelayed = "delayed messages in it are being copied"

// replacedCode is the problem of a wiped edge whose host the core has recognized.
const replacedCode = "store-replaced"

// alarms gives the events, in the same round and at the same site, of which a problem needs one. Any other problem is a false alarm.
var alarms = map[string]cause{
	"store-full":      fullDisk | fullCore,
	"route-disk-full": fullDisk,
	"state-not-saved": fullDisk,
	"streams-failing": fullDisk,
	"settings-differ": joining | reloading,
	"join-pending":    joining,
	"join-needed":     refused | cloned,
	replacedCode:      refused,
	gapCode:           wentBack,
	clockWrongCode:    wrongClock,
	clocksDifferCode:  wrongClock,
	timestampsCode:    steppedClock | steppedSlave | wrongClock, // an edge that has just booted believes its core

	"command-unclaimed": revoking,
	atRiskCode:          shortOfSpace,
	waitingCode:         shortOfSpace,
	"upstream-full":     shortOfSpace,
}

// fleetAlarms is the same for the problems that stay in the list of edges for a day.
var fleetAlarms = map[string]cause{
	"new-loss":          missedCommands,
	"clone-refused":     cloned,
	"clones-take-turns": cloned,
	"rolled-back":       lostDisk | cloned,
	limitCode:           fullDisk | shortOfSpace, // see reportsTooLarge
}

// watch fails the run at the first false alarm.
func (s *soak) watch() {
	for {
		for _, h := range s.hosts() {
			s.must(h.falseAlarm())
		}
		s.sleep(2 * pollInterval)
	}
}

func (h *host) falseAlarm() error {
	events := h.site.causes.inRound()
	s, err := h.status()
	if err != nil {
		return nil // healthy demands a status
	}
	events |= h.site.causes.inRound()
	for _, p := range s.Health {
		switch {
		case p.Code == health.Standby.Code, slices.Contains(replicationProblems, p.Code), slices.Contains(outageProblems, p.Code):
		case p.Code == "store-full" && strings.Contains(p.Cause, rewritingDelayed):
		case p.Code == deadLettersCode && p.Subject == directoryUpstream: // dropBrokenUploads checks each
		case h.site.reportsTooLarge(p):
		case alarms[p.Code]&events == 0:
			return fmt.Errorf("false alarm: %w", h.describe(p))
		}
	}
	for _, u := range s.Upstreams {
		if u.Sender.Uncertain > 0 && (h.site.kind == pair || h.site.causes.inRun()&lostDisk == 0) {
			return fmt.Errorf("false alarm: %s reports %d uncertain messages", h.name, u.Sender.Uncertain)
		}
	}
	return nil
}

// healthy returns the problems of all hosts, including notices.
func (s *soak) healthy(time.Time) (all error) {
	for _, h := range s.hosts() {
		status, err := h.status()
		all = errors.Join(all, err)
		for _, p := range status.Health {
			if p.Code == gapCode {
				all = errors.Join(all, h.dismissGap(p))
			}
			if p.Code == deadLettersCode {
				all = errors.Join(all, s.dropBrokenUploads())
			}
			if p.Code == replacedCode {
				all = errors.Join(all, h.command("status", "dismiss", p.Subject, "--yes"))
			}
			if p.Code == timestampsCode {
				s.must(h.falseAlarm())
				h.logf("the operator dismisses: %v", h.describe(p))
				all = errors.Join(all, h.command("status", "dismiss", "timestamps", "--yes"))
			}
			if p.Code != health.Standby.Code && !h.site.reportsTooLarge(p) {
				all = errors.Join(all, h.describe(p))
			}
		}
	}
	return all
}

type listedProblem struct{ Code, Reason string }

type refusedHost struct{ Reason, Command string }

type listedEdge struct {
	ID, State string
	Problems  []listedProblem
	Refused   []refusedHost
	Config    struct{ Version string }
}

// listing returns an edge's entry in the core's list.
func (at *site) listing() (listedEdge, error) {
	list, err := query[[]listedEdge](at.core, "edge", "list")
	for _, e := range list {
		if e.ID == at.name {
			return e, nil
		}
	}
	return listedEdge{}, cmp.Or(err, fmt.Errorf("%s is not in the list of edges", at.name))
}

// fleetHealthy checks the list of edges. That lags by up to a minute, which is too long to wait in each round.
func (s *soak) fleetHealthy() error {
	for _, at := range s.edges {
		e, err := at.listing()
		if err != nil {
			return err
		}
		for _, p := range e.Problems {
			if fleetAlarms[p.Code]&at.causes.inRun() == 0 || p.Code == "rolled-back" && at.kind == pair {
				return fmt.Errorf("%s is listed with %s: %s", at.name, p.Code, p.Reason)
			}
		}
	}
	return nil
}
