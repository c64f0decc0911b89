package spool

import (
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/internal/storedir"
)

// State returns the owner of the state files in the spool's directory.
func (s *Spool) State() *state.Store { return s.dir.State }

// Problems returns the losses of messages and state files that nobody has dismissed, and the damage that is
// being repaired. It never waits for the disk.
func (s *Spool) Problems() []health.Problem {
	problems := s.dir.State.Problems()
	if lacks := s.Lacks(); lacks != "" {
		problems = append(problems, storedir.LogDamaged.Problemf("commitlog", "this replica lacks %s, and no other has supplied them yet", lacks))
	}
	return problems
}

// DismissProblems durably removes the Problems of a subject, or all if that is empty.
func (s *Spool) DismissProblems(subject string) (dismissed int, err error) {
	err = s.whileOpen(func() error {
		dismissed, err = s.dir.State.DismissProblems(subject)
		return err
	})
	return dismissed, err
}

// ForgetLoss withdraws the report of a loss whose records a leader has, unless the log has had other losses.
func (s *Spool) ForgetLoss(loss Loss) error {
	return s.whileOpen(func() error { return s.dir.ForgetSoleLoss(storedir.Loss(loss)) })
}
