package spool

import (
	"context"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/spool/internal/retention"
)

// Retention is the part of Options that can change while the spool runs.
type Retention struct {
	MaxAge  time.Duration // see Options.MaxAge
	MaxUsed int           // see Options.MaxUsed
}

// Retention returns the current values.
func (s *Spool) Retention() Retention { return Retention(s.retention.Policy()) }

// SetRetention changes them from the next pass of retention on.
func (s *Spool) SetRetention(r Retention) error {
	if r.MaxAge <= 0 || r.MaxUsed < 0 || r.MaxUsed > 100 {
		return fmt.Errorf("spool: keep messages for %v and use %d %% of the disk: want more than 0, and 0 to 100", r.MaxAge, r.MaxUsed)
	}
	s.retention.SetPolicy(retention.Policy(r))
	return nil
}

// Retain deletes everything that is due without waiting for the next pass. The spool must be running.
func (s *Spool) Retain(ctx context.Context) error { return s.retention.RunNow(ctx) }

// TimeLeft returns how long it is until a date by the clock of an earlier boot of this host. ok is true only if that boot
// began at the saved time, and its clock was neither set nor confirmed. Later clocks cannot place its dates, so the time
// switched off around it does not count.
func (s *Spool) TimeLeft(boot string, date time.Time) (left time.Duration, ok bool) {
	return s.retention.Left(boot, date)
}

// Shortage returns about how many bytes of the oldest messages the cursors must pass to keep appends
// from being rejected. It is 0 while there is space or the spool can free some itself. Each pass of
// retention updates it, and so does an append that the limit rejects.
func (s *Spool) Shortage() int64 { return s.retention.Shortage() }

// Limits returns what the other replicas need for Options.PeerLimits, apart from the ages of topics. It does not wait for the disk.
func (s *Spool) Limits() deletion.Limits { return s.retention.Limits() }

// DiskFull reports whether the disk lacks space, other than by holding a log as large as the replicas agree
// to keep. It may be true briefly before a deletion. It does not wait for the disk.
func (s *Spool) DiskFull() bool { return s.retention.DiskFull() }

// A Holder (retention hook) is asked before the records before a log offset are deleted. An error keeps
// them and says why. The question is repeated within seconds, so the Holder can meanwhile append copies
// of the records that it needs, with Batch.UseReserve or ReplaceOlder. Those are durable before the
// originals are deleted. An append may be waiting for a Holder, so it must not block. It may read the log with
// EachRecord and look up queues and cursors, but not call the Spool otherwise.
type Holder func(before int64) error

// HoldBy adds a Holder.
func (s *Spool) HoldBy(h Holder) { s.retention.AddHook(retention.Hook(h)) }

// DeferDeletion keeps all messages, whatever the limits, until allow is called. A caller that runs the spool before
// it has called HoldBy, KeepFor and WatchDeletions needs that.
func (s *Spool) DeferDeletion() (allow func()) { return s.retention.DeferDeletion() }

// Unread says from which offset on a local consumer has not read a queue.
type Unread = retention.Unread

// The values of Unread.Rank other than 0, which is that of consumer groups.
const (
	RankUnclaimed = -1 // messages that nothing forwards or reads
	RankImportant = 1  // commands and other messages from a downlink
)

// KeepFor sets the only function that tells a spool with KeepUnread what its local consumers have not read. MaxAge does
// not delete those messages. A lack of space does after all others that no cursor retains, but never with Options.Core.
// The function must not read messages, append, or wait for a save.
func (s *Spool) KeepFor(consumers func() []Unread) { s.retention.KeepFor(consumers) }

// KeepForReplays is KeepFor for a second function, which tells what replays have yet to read.
func (s *Spool) KeepForReplays(replays func() []Unread) { s.retention.KeepForReplays(replays) }

// IsCore returns Options.Core.
func (s *Spool) IsCore() bool { return s.o.Core }

// KeepsUnread reports whether the spool acts on KeepUnread, by its own option or by those of its replicas.
func (s *Spool) KeepsUnread() bool { return s.retention.KeepsUnread() }

// Age returns the least time for which the record at a log offset has been in the store.
func (s *Spool) Age(logOffset int64) time.Duration { return s.retention.Age(logOffset) }

// Capacity returns about how many bytes of records the store can hold, or 0 if that is unknown. It does not wait for the disk.
func (s *Spool) Capacity() int64 { return s.retention.Outlook().Bytes }

// Outlook returns Capacity, and how many bytes of records that assumes to fit into one byte of the store.
func (s *Spool) Outlook() (capacity int64, ratio float64) {
	outlook := s.retention.Outlook()
	return outlook.Bytes, outlook.Ratio
}

// StoredBytes returns the bytes of the store's records, before any compression.
func (s *Spool) StoredBytes() int64 {
	stored := s.log.RecordBytes(0, s.log.End())
	for _, f := range s.log.Retained().Files() {
		stored += f.Bytes
	}
	return stored
}

// WatchDeletions sets the only function that is told that a queue loses the messages before an offset. The call comes
// before any read skips one of them, and while the queue still has their tags. Their segment is deleted without waiting
// for it. Calls may repeat and overlap. The function must not read messages, append, or wait for a save.
func (s *Spool) WatchDeletions(watcher func(topic string, queue int32, before int64)) {
	s.queues.Deletions.WatchDeletions(watcher)
}

// EachTag calls f with the offset and the hash of the tag of each message in [from, to) of a queue. It returns
// the offset from which that is complete: the queue no longer has the earlier ones, or cannot read them.
func (s *Spool) EachTag(topic string, queue int32, from, to int64, f func(offset, tag int64)) (completeFrom int64) {
	return s.queues.Deletions.EachTag(topic, queue, from, to, f)
}

// UseBallast calls save, and once more with the space that is set aside if the disk is full.
func (s *Spool) UseBallast(save func() error) error { return s.dir.WithBallast(save) }
