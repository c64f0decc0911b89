package spool

import (
	"context"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
)

// Errors of a Leader whose replicas are missing.
var (
	// ErrSuspended means that the spool has too few replicas; see Suspend. From Append it means that nothing was stored.
	ErrSuspended = commitlog.ErrSuspended
	// ErrUnconfirmed means that a wait ended before the replicas confirmed the records. They are in this
	// log, and may or may not be committed later. The error also wraps its cause: ErrSuspended or ErrClosed.
	ErrUnconfirmed = commitlog.ErrUnconfirmed
)

// Suspend makes Append and Writable fail with an error that wraps ErrSuspended and reason, until it is
// called with nil. An append that is already running may still succeed. WaitUnlessSuspended fails; all
// other waits continue.
func (s *Spool) Suspend(reason error) { s.log.Suspend(reason) }

// Suspended returns the error that wraps ErrSuspended while the spool is suspended, or else nil. Unlike
// Writable, it ignores all other reasons to reject messages.
func (s *Spool) Suspended() error { return s.log.Suspended() }

// WaitUnlessSuspended is WaitDurable, or FlushTo if flush is set. If the spool is suspended before the
// offset is committed, it returns an error that wraps ErrUnconfirmed.
func (s *Spool) WaitUnlessSuspended(ctx context.Context, end int64, flush bool) error {
	return s.log.WaitUnlessSuspended(ctx, end, flush)
}

// StopCommits permanently ends all waits for offsets that are not committed, including future waits, with
// an error that wraps ErrUnconfirmed and ErrClosed. Appends fail with ErrClosed. Reads and local flushes
// continue, and Run still stops cleanly.
func (s *Spool) StopCommits() { s.log.StopCommits() }
