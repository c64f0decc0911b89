package kafka

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/upstream/forward"
)

// This file sends without transactions. A batch whose outcome is unknown goes again unchanged, before any other of
// its source, and the broker recognizes it by its sequence.

const (
	// producerLifetime is how long after a batch's timestamp a broker is trusted to recognize it. That is half the default
	// of producer.id.expiration.ms, which allows for a clock in the wrong time zone.
	producerLifetime = 12 * time.Hour
	// maxResends limits the uploads of a batch that may be too large for what the link has become.
	maxResends = 8
)

// sendIdempotent sends new batches.
func (r *request) sendIdempotent() error {
	if err := r.stampBatches(); err != nil {
		for _, b := range r.batches {
			r.session.sequences.release(b)
		}
		return err
	}
	r.produce(nil, r.batches)
	r.watch()
	failed := firstFailed(r.batches)
	for _, b := range r.batches {
		status := b.status()
		for _, i := range b.slots {
			slot := &r.slots[i]
			slot.Status = status
			delete(r.retry.messages, slot.Offset)
			if failed != nil && b.sequence != nil {
				b.offsets = append(b.offsets, slot.Offset)
				r.retry.messages[slot.Offset] = sentMessage{cargo.Fingerprint(&r.messages[i]), status}
			}
		}
		if status == forward.Unknown && b.sequence != nil {
			r.retry.unanswered = append(r.retry.unanswered, b)
			if !r.slots[b.slots[len(b.slots)-1]].FirstCopy { // its messages are reported already
				b.resends = maxResends - 1
			}
		} else {
			r.session.sequences.release(b)
		}
	}
	if failed != nil {
		r.session.keep(r.transfer.Source, r.retry, r.slots[0].Offset)
		return r.diagnose(r.batches)
	}
	r.session.keep(r.transfer.Source, r.retry, r.end())
	return nil
}

// stampBatches gives each batch its stamp, with a sequence unless the cluster forbids that.
func (r *request) stampBatches() error {
	for _, b := range r.batches {
		b.stamp, b.stampedAt = r.stamp(b), time.Now()
		if refusal := r.d.unsequenced.Load(); refusal != nil && time.Since(refusal.at) < inspectionInterval {
			continue
		}
		switch err := r.session.sequences.lend(r.ctx, r.d.cluster, b); {
		case isDefinite(err):
			r.d.unsequenced.Store(&idempotenceRefusal{err, time.Now()})
		case err != nil:
			return err
		default:
			r.d.unsequenced.Store(nil)
			b.stamp.sequence = *b.sequence
		}
	}
	return nil
}

// resend sends the unanswered batches again. It leaves their outcomes in the retry, for the next request.
func (r *request) resend() (err error) {
	for _, b := range r.batches {
		b.sent = false
		// The broker goes by the batch's timestamp, which seems too young here if the clock has gone back. That of a newest
		// record may have any age.
		age := max(time.Since(b.stampedAt), time.Since(time.UnixMilli(b.stamp.timestamp)))
		if !b.expired && (age > producerLifetime || b.stamp.timeSource == fromNewestRecord) {
			if b.trustedEnd, err = r.d.cluster.offset(r.ctx, b.partition, latest); err != nil && !isUndeliverable(err) {
				return err
			}
			b.expired = true
		}
	}
	r.produce(nil, r.batches)
	r.retry.unanswered = slices.DeleteFunc(slices.Clone(r.batches), r.settleResent)
	r.watch()
	if failed := firstFailed(r.retry.unanswered); failed != nil {
		return r.closeOf(failed)
	}
	return nil
}

// settleResent records the result of a batch that has gone again. It returns false if that must go once more.
func (r *request) settleResent(b *batch) bool {
	outage := forward.ClosedByPeer(b.err) && r.transfer.Trial && !r.tried
	if b.sent && !isResponse(b.err) && !outage && b.lastOffset() > r.messages[len(r.messages)-1].QueueOffset {
		b.resends++ // the caller has reduced its batches
	}
	switch {
	case b.err == nil, hasCode(b.err, kerr.DuplicateSequenceNumber):
		b.err = nil
		r.session.sequences.release(b)
		for _, offset := range b.offsets {
			r.retry.messages[offset] = sentMessage{r.retry.messages[offset].fingerprint, forward.Stored}
		}
		// The broker has appended the batch after it may have forgotten the producer, and a first copy fits before it.
		if b.expired && b.start() >= max(b.trustedEnd, b.before.End+int64(b.count)) {
			r.d.Ledger().Report(r.transfer.Source, b.offsets[0], b.lastOffset()+1, forward.CauseUnanswered)
		}
	case isUndeliverable(b.err), b.resends >= maxResends:
		for _, offset := range b.offsets { // so the core reports them
			delete(r.retry.messages, offset)
		}
	default:
		return false
	}
	return true
}

// isUndeliverable reports whether a batch would fail in the same way if it went again unchanged.
func isUndeliverable(err error) bool {
	_, missing := errors.AsType[*missingError](err)
	return missing || errors.Is(err, errNoPartition) || isDefinite(err) && !hasCode(err, mayBeStored...)
}
