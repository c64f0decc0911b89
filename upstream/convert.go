package upstream

import (
	"errors"

	"github.com/sluicemq/sluice/upstream/forward"
)

// This file converts between the released types and those of the delivery core.

func convertAll[From, To any](list []From, convert func(From) To) (converted []To) {
	for _, value := range list {
		converted = append(converted, convert(value))
	}
	return converted
}

func (n Note) core() forward.Note {
	return forward.Note{
		Source: forward.Source(n.Source), Epoch: n.Epoch, Renewed: n.Renewed, Alias: n.Alias, First: n.First, Sent: n.Sent, Acked: n.Acked, Fingerprint: n.Fingerprint,
		LostFrom: n.LostFrom, LostTo: n.LostTo, LostElsewhere: n.LostElsewhere, Stream: n.Stream, Offsets: n.Offsets,
		AckedAt: n.AckedAt, Addr: n.Addr, ReplayedTo: n.ReplayedTo, Target: n.Target, Landed: n.Landed,
		Former: forward.QueuePosition(n.Former), Site: forward.Site(n.Site),
		PreviousSite: forward.PreviousSite{Site: forward.Site(n.PreviousSite.Site), Landed: n.PreviousSite.Landed, LeftAt: n.PreviousSite.LeftAt},
	}
}

func publicNote(n forward.Note) Note {
	return Note{
		Source: Source(n.Source), Epoch: n.Epoch, Renewed: n.Renewed, Alias: n.Alias, First: n.First, Sent: n.Sent, Acked: n.Acked, Fingerprint: n.Fingerprint,
		LostFrom: n.LostFrom, LostTo: n.LostTo, LostElsewhere: n.LostElsewhere, Stream: n.Stream, Offsets: n.Offsets,
		AckedAt: n.AckedAt, Addr: n.Addr, ReplayedTo: n.ReplayedTo, Target: n.Target, Landed: n.Landed,
		Former: QueuePosition(n.Former), Site: Site(n.Site),
		PreviousSite: PreviousSite{Site: Site(n.PreviousSite.Site), Landed: n.PreviousSite.Landed, LeftAt: n.PreviousSite.LeftAt},
	}
}

func (r Range) core() forward.Range {
	return forward.Range{
		Source: forward.Source(r.Source), From: r.From, To: r.To, Cause: forward.Cause(r.Cause), At: r.At,
		Unresolved: r.Unresolved, Unreceived: forward.Unreceived(r.Unreceived),
	}
}

func publicRange(r forward.Range) Range {
	return Range{Source: Source(r.Source), From: r.From, To: r.To, Cause: Cause(r.Cause), At: r.At, Unresolved: r.Unresolved, Unreceived: Unreceived(r.Unreceived)}
}

func (s Stats) core() forward.Stats {
	return forward.Stats{
		Stored: s.Stored, Resent: s.Resent, Duplicates: s.Duplicates, Rejected: s.Rejected, WireBytes: s.WireBytes,
		Uncertain: s.Uncertain, Ranges: convertAll(s.Ranges, Range.core),
	}
}

func publicStats(s forward.Stats) Stats {
	return Stats{
		Stored: s.Stored, Resent: s.Resent, Duplicates: s.Duplicates, Rejected: s.Rejected, WireBytes: s.WireBytes,
		Uncertain: s.Uncertain, Ranges: convertAll(s.Ranges, publicRange),
	}
}

func (b Batch) core() forward.Batch {
	return forward.Batch{
		Source: forward.Source(b.Source), Topic: b.Topic, Compression: forward.Compression(b.Compression),
		Messages: b.Messages, OrderingKey: b.OrderingKey, Continues: b.Continues,
	}
}

func publicBatch(b forward.Batch) Batch {
	return Batch{
		Source: Source(b.Source), Topic: b.Topic, Compression: Compression(b.Compression),
		Messages: b.Messages, OrderingKey: b.OrderingKey, Continues: b.Continues,
	}
}

func coreError(err error) error {
	if rejected, ok := errors.AsType[*RejectedError](err); ok {
		return &forward.RejectedError{Reason: rejected.Reason, NotBefore: rejected.NotBefore}
	}
	if after := RetryAfter(err); after > 0 {
		return &forward.BusyError{After: after, Err: err}
	}
	return err
}

func publicError(err error) error {
	if rejected := forward.Rejection(err); rejected != nil {
		return &RejectedError{Reason: rejected.Reason, NotBefore: rejected.NotBefore}
	}
	if after := forward.RetryAfter(err); after > 0 {
		return &BusyError{After: after, Err: err}
	}
	return err
}

type corePending struct{ pending Pending }

func (p corePending) Wait() forward.Result {
	r := p.pending.Wait()
	r.Err = coreError(r.Err)
	return forward.Result{Accepted: r.Accepted, Unconfirmed: r.Unconfirmed, Err: r.Err}
}

type publicPending struct{ pending forward.Pending }

func (p publicPending) Wait() Result {
	r := p.pending.Wait()
	r.Err = publicError(r.Err)
	return Result{Accepted: r.Accepted, Unconfirmed: r.Unconfirmed, Err: r.Err}
}
