//go:build soak

package soak

import (
	"errors"
	"time"
)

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
