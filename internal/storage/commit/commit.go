// Package commit is the commit point of the broker and the sidecar. Every message that they store
// enters the log through Append, and everything that depends on a stored message waits in Wait.
// A test in package test rejects direct calls to the spool's append and flush methods.
package commit

import (
	"context"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A Rule says when appended records count as committed.
type Rule uint8

const (
	// AsConfigured follows the store's flush mode: it waits for a flush only under spool.FlushSync.
	AsConfigured Rule = iota
	// Flushed waits for a flush in every flush mode.
	Flushed
)

// Append writes the records [from, to) of b, which must be whole groups, to the log in order. It
// stops at the first group that fails and returns that error; b.Result has each record's outcome.
// The records are committed once Wait has returned nil for b.End().
func Append(sp *spool.Spool, b *spool.Batch, from, to int) error {
	return sp.AppendPart(b, from, to)
}

// AppendVerbatim encodes records into the empty batch b and appends all of them or none. It is for
// the broker's own bookkeeping records, which need no validation and no admission control.
func AppendVerbatim(sp *spool.Spool, b *spool.Batch, records []message.Message) (err error) {
	b.BeginGroup()
	for i := 0; i < len(records) && err == nil; i++ {
		m := &records[i]
		_, err = b.Add(sp.Queue(m.Topic, m.QueueID), m)
	}
	if _, err := b.EndGroup(err); err != nil {
		return err
	}
	return Append(sp, b, 0, b.Len())
}

// Wait returns nil once the log is committed up to the offset end. After an error, the records
// before end may or may not survive a power cut.
func Wait(ctx context.Context, sp *spool.Spool, end int64, rule Rule) error {
	if rule == Flushed {
		return sp.FlushTo(ctx, end)
	}
	return sp.WaitDurable(ctx, end)
}

// WaitForResponse is Wait for a caller that owes a client a response. Wait outlasts a suspension of
// the spool; WaitForResponse then ends with an error that wraps spool.ErrUnconfirmed.
func WaitForResponse(ctx context.Context, sp *spool.Spool, end int64, rule Rule) error {
	return sp.WaitUnlessSuspended(ctx, end, rule == Flushed)
}

// Barrier waits until everything appended so far is flushed and committed. Call it before saving
// state that refers to stored messages, so that a power cut cannot leave the state ahead of the log.
func Barrier(ctx context.Context, sp *spool.Spool) error {
	end := sp.End()
	return Wait(ctx, sp, end, Flushed)
}
