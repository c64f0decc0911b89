//go:build soak

package soak

import (
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/test/soak/ledger"
)

// Each edge sends a surge of this size. Together they exceed the core's store.
const surgeMessages, surgePadding = 80, 15 << 10

// runShortOfSpace gives the edges more than the core can hold while its database is down. The edges must wait and go on
// getting commands, also across a change of the master, and the database must get each message once.
func runShortOfSpace(st step) {
	for _, at := range st.sites() {
		at.causes.add(shortOfSpace)
		at.removeLaggard()
	}
	first := ledger.ID(time.Now().UnixMilli()) // beyond the ledger's own
	next := first
	st.withoutDatabase(func() {
		for range surgeMessages {
			for _, at := range st.edges {
				st.must(at.post(outgoing{id: next, topic: bulk, padding: surgePadding}))
				next++
			}
		}
		st.awaitProblem("edges-waiting")
		if st.rng.IntN(2) == 0 {
			kill(st)
			st.awaitProblem("edges-waiting")
		}
		since := time.Now()
		for _, at := range st.edges {
			at.awaitProblem("upstream-full")
			st.await("a command to "+at.name, func() error { return st.ledger.Flows(st.name, at.name, since) })
		}
	})
	st.await("the surge in the database", func() error {
		rows, err := st.database.rows(bulk)
		for id := first; id < next && err == nil; id++ {
			if rows[id] != 1 {
				err = fmt.Errorf("the database has %d rows of message %d", rows[id], id)
			}
		}
		return err
	})
}

func (at *site) awaitProblem(code string) {
	at.await(code+" at "+at.name, func() error {
		s, err := query[status](at, "status")
		if err == nil && !slices.ContainsFunc(s.Health, func(p health.Problem) bool { return p.Code == code }) {
			err = fmt.Errorf("the problems are %v", s.Health)
		}
		return err
	})
}
