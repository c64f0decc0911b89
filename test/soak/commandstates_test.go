//go:build soak

package soak

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/test/soak/ledger"
)

// A claim is a state that the core has listed for a command.
type claim struct {
	edge  *site
	id    ledger.ID
	state string
}

func (c claim) fate() ledger.Fate { return c.edge.ledger.FateAt(c.edge.name, c.id) }

func (c claim) String() string {
	return fmt.Sprintf("command %d is listed as %s at %s, where its fate is %+v", c.id, c.state, c.edge.name, c.fate())
}

// refuted reports whether no later event can make the claim true.
func (c claim) refuted() bool {
	switch fate := c.fate(); c.state {
	case "waiting", "stored", "unknown": // the core may be behind the edge
		return !fate.Addressed
	case "consumed": // the consumer records a message before it commits
		return !fate.Read
	case "missed":
		return !fate.Addressed || fate.Stored
	}
	return true // the soak's commands neither expire nor are refused
}

// unproved reports whether the claim needs a read that has not happened. A single edge can lose its disk before that.
func (c claim) unproved() bool {
	fate := c.fate()
	return c.state == "stored" && !fate.Read && (c.edge.kind != single || !fate.Excused)
}

// claims has the time at which each claim was first heard. It is safe for concurrent use.
type claims struct {
	mu    sync.Mutex
	heard map[claim]time.Time
}

func (all *claims) add(c claim) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.heard[c].IsZero() {
		all.heard[c] = time.Now()
	}
}

func (all *claims) snapshot() map[claim]time.Time {
	all.mu.Lock()
	defer all.mu.Unlock()
	return maps.Clone(all.heard)
}

func (all *claims) countByState() map[string]int {
	counts := map[string]int{}
	for c := range all.snapshot() {
		counts[c.state]++
	}
	return counts
}

// followCommands asks for states throughout the faults.
func (s *soak) followCommands() {
	for {
		for _, at := range s.edges {
			_, _ = at.listCommands() // faults make it fail
			s.sleep(2 * pollInterval)
		}
	}
}

// listCommands records the states of the edge's recent commands, and fails the run for a false one.
func (at *site) listCommands() (listed []claim, err error) {
	type command struct{ State, Body string }
	list, err := query[struct{ Commands []command }](at.core, "edge", "commands", at.name, "--count", "1000")
	for _, each := range list.Commands {
		c := claim{edge: at, state: each.State}
		_, malformed := fmt.Sscan(each.Body, &c.id)
		if malformed != nil || c.refuted() {
			at.fatalf("false state: %v; its body is %q", c, each.Body)
		}
		at.claims.add(c)
		listed = append(listed, c)
	}
	return listed, err
}

// statesTrue checks that the states have caught up with a time, and that all earlier claims have come true.
func (s *soak) statesTrue(ended time.Time) error {
	var edges errgroup.Group
	for _, at := range s.edges {
		edges.Go(func() error { return at.statesCurrent(ended) })
	}
	behind := edges.Wait()
	for c, heard := range s.claims.snapshot() {
		if c.refuted() || heard.Before(ended) && c.unproved() {
			return errors.New(c.String())
		}
	}
	return behind
}

// statesCurrent wants all earlier commands consumed only at the steady edge, because a crash can lose that knowledge.
func (at *site) statesCurrent(ended time.Time) error {
	listed, err := at.listCommands()
	if err != nil {
		return err
	}
	for _, c := range listed {
		fate := c.fate()
		if fate.Due.Before(ended) && fate.Stored && (c.state == "waiting" || at.kind == steady && c.state != "consumed") {
			return errors.New(c.String())
		}
	}
	if !slices.ContainsFunc(listed, func(c claim) bool { return c.state == "consumed" && c.fate().Due.After(ended) }) {
		return fmt.Errorf("no new command is listed as consumed at %s", at.name)
	}
	return nil
}
