package spool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/storedir"
)

// A Fetch returns the result of one peer's ReadIntact for the log offsets [from, to). The data is valid until
// the next call. Empty data means that the peer will never have the range, and an error that it may later.
type Fetch func(from, to int64) (start int64, data []byte, err error)

const (
	// repairPatience is how long readers wait for peers that do not respond. They also wait for a running transfer.
	repairPatience = commitlog.RepairPatience
	// The pauses between two attempts while readers wait, and afterwards.
	urgentRepairPause = 250 * time.Millisecond
	repairPause       = 3 * time.Second
	maxFetchBytes     = 1 << 20
)

// ReadIntact serves a peer's Fetch. It returns the first raw data in [from, to) that is neither damaged nor a
// substitute for lost records, and its offset. limit is the end of the history that the two logs share.
func (s *Spool) ReadIntact(from, to, limit int64) (start int64, data []byte, err error) {
	return s.log.Repairs.ReadIntact(from, to, limit, maxFetchBytes)
}

// Lacks describes the damaged or missing records that a peer may still supply, or returns "". It never waits for the disk.
func (s *Spool) Lacks() string {
	open := s.openRepairs()
	if len(open) == 0 {
		return ""
	}
	text := fmt.Sprintf("the log's bytes from offset %d to %d (%s)", open[0].From, open[0].To, open[0].Cause)
	if len(open) > 1 {
		text += fmt.Sprintf(" and %d more ranges", len(open)-1)
	}
	return text
}

// Repairing reports whether a part of [from, to) of the log is lost here, and may still come from a peer.
func (s *Spool) Repairing(from, to int64) bool {
	return slices.ContainsFunc(s.openRepairs(), func(r storedir.Repair) bool { return r.From < to && from < r.To })
}

// NeedsSeed reports whether records before the log's segments are missing. Only OpenSeeded restores those;
// a Leader that runs records them as lost.
func (s *Spool) NeedsSeed() bool {
	return slices.ContainsFunc(s.openRepairs(), func(r storedir.Repair) bool { return r.Seed })
}

// LacksQueueOffsets reports whether a peer may still supply records whose queue offsets are unknown here. A Leader
// must not append until that has ended: it could use those offsets again, and each replica would hide another message.
func (s *Spool) LacksQueueOffsets() bool {
	return slices.ContainsFunc(s.dir.Repairs(), func(r storedir.Repair) bool {
		return r.Fetchable() && (r.Unqueued || r.To > s.Dispatched())
	})
}

// markUnqueued marks the listed ranges that end after a log offset, up to which the queues are complete.
func (s *Spool) markUnqueued(complete int64) {
	for _, r := range s.dir.Repairs() {
		if r.To > complete {
			s.dir.UpdateRepair(r.From, func(r *storedir.Repair) { r.Unqueued = true })
		}
	}
}

// EndsSegment reports whether the blank record that ReadRaw has returned for a log offset is the original one.
// Otherwise it stands for lost records, and a Follower must store it with AppendToDamage.
func (s *Spool) EndsSegment(offset int64) bool { return s.log.Repairs.EndsSegment(offset) }

// AppendToDamage is AppendRaw for data whose final blank record stands for lost records, which the Follower
// then asks its peers for. Both notice hole records by themselves.
func (s *Spool) AppendToDamage(offset int64, data []byte) (end int64, err error) {
	return s.log.AppendToDamage(offset, data)
}

func (s *Spool) openRepairs() []storedir.Repair {
	return slices.DeleteFunc(slices.Clone(s.dir.Repairs()), func(r storedir.Repair) bool { return r.Abandoned })
}

// runRepairs fetches the listed ranges until ctx ends.
func (s *Spool) runRepairs(ctx context.Context) {
	s.log.Repairs.SetRunning(new(askPeers(ctx, s.o.Peers)))
	defer s.log.Repairs.SetRunning(nil)
	for logged := ""; ctx.Err() == nil; {
		var retry <-chan time.Time
		if err := s.repair(ctx); err != nil && ctx.Err() == nil {
			if err.Error() != logged {
				s.o.Logger.Warn("cannot repair the log yet; retrying", "err", err)
			}
			logged, retry = err.Error(), time.After(s.postponeRepairs())
		}
		s.log.CommittedSignal().Notify() // the dispatcher may have been waiting
		select {
		case <-s.dir.RepairDue:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// askPeers returns a commitlog.AskPeers that fails with context.Canceled once ctx has ended.
func askPeers(ctx context.Context, peers func(context.Context) iter.Seq[Fetch]) commitlog.AskPeers {
	return func(from, to int64) (first int64, data []byte, failure error) {
		for began := time.Now(); ; {
			first, data, failure = to, nil, nil
			for fetch := range peers(ctx) {
				start, fetched, err := fetch(from, to)
				if len(fetched) > 0 && from <= start && start < first {
					first, data = start, slices.Clone(fetched)
				}
				if first == from {
					return first, data, nil
				}
				failure = errors.Join(failure, err)
			}
			if failure == nil || time.Since(began) >= repairPatience || !wake.Sleep(ctx, urgentRepairPause) {
				return first, data, cmp.Or(ctx.Err(), failure)
			}
		}
	}
}

// repair asks each peer for the listed ranges, and abandons those that all have denied. The steps for a range,
// and what a power cut after each leaves:
//
//	listed in the loss log   the damage; the next run asks again
//	records overwritten      any mixture of old and new sectors, still listed
//	queues saved             the records and their entries, still listed
//	taken off the list       the repaired log
func (s *Spool) repair(ctx context.Context) (err error) {
	if len(s.dir.Repairs()) == 0 {
		return nil
	}
	s.reviewRepairs()
	s.dir.SaveLosses()
	end := s.log.End() // a Follower lists a range just before it appends the substitute
	asked := slices.DeleteFunc(slices.Clone(s.dir.Repairs()), func(r storedir.Repair) bool { return r.To > end })
	if !slices.ContainsFunc(asked, storedir.Repair.Fetchable) {
		return nil
	}
	defer s.dir.SaveLosses()
	for fetch := range s.o.Peers(ctx) {
		if err = errors.Join(err, s.fetchAll(fetch, asked)); len(s.remaining(asked)) == 0 {
			return nil
		}
	}
	if err = errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	for _, r := range s.remaining(asked) {
		err = errors.Join(err, s.abandon(r))
	}
	return err
}

// reviewRepairs handles the ranges whose segments have been deleted.
func (s *Spool) reviewRepairs() {
	for _, r := range s.dir.Repairs() {
		switch {
		case r.Seed && !r.Abandoned && s.o.Role == Leader:
			s.dir.AbandonRepair(r)
			s.dir.RemoveRepairs(r.From, r.To)
		case r.Seed || r.To > s.log.Base():
		case r.Abandoned || r.To <= s.log.Begin():
			s.dir.RemoveRepairs(r.From, r.To)
		default: // the copy of the segment's retained records may lack some
			s.dir.UpdateRepair(r.From, func(r *storedir.Repair) { r.Seed = true })
			s.dir.RepairDue.Notify()
		}
	}
}

// remaining returns the parts of some ranges that are still to be fetched.
func (s *Spool) remaining(asked []storedir.Repair) []storedir.Repair {
	return slices.DeleteFunc(slices.Clone(s.dir.Repairs()), func(r storedir.Repair) bool {
		return !r.Fetchable() || !slices.ContainsFunc(asked, func(a storedir.Repair) bool { return a.From <= r.From && r.To <= a.To })
	})
}

// fetchAll restores what one peer has of some ranges. A failure in one range does not stop the others.
func (s *Spool) fetchAll(fetch Fetch, asked []storedir.Repair) (failure error) {
	var done int64 // a record may extend from one range into the next
	for _, r := range s.remaining(asked) {
		for r.From = max(r.From, done); r.From < r.To; r.From = done {
			start, data, err := fetch(r.From, r.To)
			if err == nil && len(data) > 0 {
				done, err = s.restore(r, start, data)
			}
			if failure == nil && !errors.Is(err, ErrBadRaw) { // that peer's records will never fit
				failure = err
			}
			if err != nil || len(data) == 0 {
				break
			}
		}
	}
	return failure
}

// restore stores fetched data in the range r, and returns the offset after it.
func (s *Spool) restore(r storedir.Repair, start int64, data []byte) (end int64, err error) {
	if end, err = s.log.Repairs.Overwrite(r, start, data); err != nil {
		return 0, err
	}
	s.o.Logger.Info("repaired the log from another replica", "from", start, "to", end)
	return end, s.finishRepair(start, end)
}

// finishRepair makes the intact records in [from, to) readable, and takes them off the list.
func (s *Spool) finishRepair(from, to int64) error {
	restored, err := s.queues.Restore(from, to)
	if err == nil && restored.Rebuild {
		s.o.Logger.Warn("repaired messages precede their queue's first offset; the next start or role change rebuilds the queues")
		s.checkpoints.requestRebuild()
	}
	if err == nil && (restored.Changed || restored.Rebuild) {
		err = s.checkpoints.save()
	}
	if err == nil {
		s.dir.RemoveRepairs(from, to)
	}
	return err
}

// abandon records as lost what no peer has, except leading records that are intact here after all.
func (s *Spool) abandon(r storedir.Repair) error {
	found, err := s.log.Reader.Inspect(r.From, r.To, math.MaxInt64)
	if err == nil && found.IntactTo > r.From {
		err = s.finishRepair(r.From, found.IntactTo)
	}
	if r.From = found.IntactTo; err == nil && r.From < r.To {
		s.dir.AbandonRepair(r)
	}
	return err
}

// postponeRepairs lets readers skip the ranges that are overdue, and returns the pause before the next attempt.
func (s *Spool) postponeRepairs() time.Duration {
	pause := repairPause
	s.markUnqueued(s.Dispatched())
	s.dir.SaveLosses() // before the dispatcher, and so a checkpoint, can pass those ranges
	for _, r := range s.dir.Repairs() {
		switch {
		case !r.Awaited():
		case time.Since(r.Found) < repairPatience:
			pause = urgentRepairPause
		default:
			s.dir.UpdateRepair(r.From, func(r *storedir.Repair) { r.Overdue = true })
		}
	}
	return pause
}
