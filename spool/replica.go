package spool

import (
	"context"
	"errors"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/seed"
)

// A Role says how a spool takes part in replication.
//
// In a Leader or Follower, only Commit advances the committed offset. It starts at the last checkpoint,
// so after a crash some committed records stay hidden until the first Commit. A spool changes its role
// by being reopened.
type Role = commitlog.Role

// The roles.
const (
	// Standalone commits records as soon as the flush mode counts them as stored.
	Standalone = commitlog.Standalone
	// Leader accepts messages with Append.
	Leader = commitlog.Leader
	// Follower accepts only a leader's records, with AppendRaw. Queue.Tail does not follow them. It has
	// no cursors and never touches their files, and it deletes only what RetainAs and ApplyTombstones say.
	Follower = commitlog.Follower
)

// End returns the log offset after the last appended record, committed or not.
func (s *Spool) End() int64 { return s.log.End() }

// Committed returns the log offset that bounds every reader: queues, cursors, the key index, ReadAt
// and EachRecord. Only ReadRaw reads beyond it.
func (s *Spool) Committed() int64 { return s.log.Committed() }

// Commit declares that the replicas have all records before a log offset. Committed reaches the offset
// once the flush mode also counts them as stored here. An offset that is not beyond an earlier one is
// ignored. For any other that is not a record boundary of this log, the error wraps ErrNoBoundary.
func (s *Spool) Commit(offset int64) error { return s.log.Commit(offset) }

// WaitAppended returns nil once the log ends after offset, whether or not the new records are committed.
func (s *Spool) WaitAppended(ctx context.Context, offset int64) error {
	return s.log.WaitAppended(ctx, offset)
}

// ReadRaw appends whole records from a log offset on to dst, exactly as stored and committed or not,
// and returns the offset after them. It reads at most maxBytes, unless the first record is larger.
//
// The blank record at a segment's end comes as its 8-byte header and ends the data; next is then the
// start of the next segment. Damage comes as hole records, which no queue gets. The error wraps
// segment.ErrRetired if the offset has been deleted, and ErrNoBoundary if it is not a record boundary.
// With Options.Peers it first waits for a repair of the damage, and may return nothing meanwhile.
func (s *Spool) ReadRaw(dst []byte, offset int64, maxBytes int) (data []byte, next int64, err error) {
	return s.log.Reader.ReadRaw(dst, offset, maxBytes)
}

// AppendRaw appends the result of a leader's ReadRaw to a Follower, whose log must end at offset, and
// returns the log's new end. It verifies every record first, and returns ErrBadRaw if one is wrong.
// After any other error, leading records may have been appended.
//
// The segment sizes must be equal. Records without a record CRC need Options.PlainRecords. The records
// may exceed MaxBytes as far as those of Batch.ReplaceOlder, because the leader's may have.
func (s *Spool) AppendRaw(offset int64, data []byte) (end int64, err error) {
	return s.log.AppendRaw(offset, data)
}

// FlushLocal flushes everything appended so far without waiting for Commit, and returns the log offset
// before which all records survive a power cut on this host.
func (s *Spool) FlushLocal(ctx context.Context) (flushed int64, err error) {
	err = s.log.Flush(ctx)
	return s.log.Flushed(), err
}

// Retained returns a description of the records that the spool has, for a follower's RetainAs. The bytes
// stay the same until retention changes something. They grow with the queues that begin before the log.
func (s *Spool) Retained() []byte { return s.queues.Retained().Encode() }

// RetainAs makes a Follower delete what, and only what, its leader no longer has, given the result of
// the leader's Retained. The deletion runs in the background. Until the first call after Open, a Follower
// deletes nothing, whatever its limits say.
func (s *Spool) RetainAs(description []byte) error {
	if s.o.Role != Follower {
		return errors.New("cannot follow a leader's retention: the spool is not a follower")
	}
	leader, err := seed.DecodeRetained(description)
	if err == nil {
		s.retention.RetainAs(leader)
	}
	return err
}

// RetainFrom is RetainAs for a leader that has exactly the records from a log offset on. It has no effect in other roles.
func (s *Spool) RetainFrom(logOffset int64) { s.retention.RetainAs(seed.Retained{Start: logOffset}) }
