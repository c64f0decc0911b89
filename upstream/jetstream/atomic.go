package jetstream

import (
	"crypto/rand"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// Headers of an atomic batch, which a stream stores completely or not at all.
const (
	headerBatchID       = "Nats-Batch-Id"
	headerBatchSequence = "Nats-Batch-Sequence"
	headerBatchCommit   = "Nats-Batch-Commit"
	batchHeaderBytes    = 96 // upper bound for the three
)

const (
	defaultBatchLimit = 1000 // the server's default of max_batch_size
	// batchedMessageBytes is the size above which a message goes alone. The server abandons a batch
	// whose next message takes 10 s to arrive.
	batchedMessageBytes = 256 << 10
)

// batchLimit returns the size of an atomic batch, or 0 if the driver does not send those.
func (s *Driver) batchLimit() int {
	if c := s.conn.Load(); c != nil && s.orderMode(s.info.Load()) == OrderAuto {
		return int(c.batchLimit.Load())
	}
	return 0
}

// publishAtomically publishes ms[from:] in atomic batches, one at a time. A failed batch does not
// say which message is at fault, so it is halved until that message goes alone.
func (p *publication) publishAtomically(ms []message.Message, from int) error {
	size := len(ms)
	duplicates := 0 // number of consecutive messages before from that the stream already had
	for from = p.skipStored(from); from < len(ms); from = p.skipStored(from) {
		// One duplicate fails a whole batch, so a run of duplicates is published singly, in doubling steps.
		to, err := p.batchEnd(ms, from, max(duplicates, min(size, int(p.c.batchLimit.Load()))))
		if err != nil {
			return err
		}
		if duplicates > 0 {
			to = min(to, from+duplicates)
		}
		if duplicates > 0 || to == from+1 {
			if err := p.publishAndWait(ms, from, to); err != nil {
				return err
			}
			if duplicates += to - from; p.slots[to-1].Status != forward.Duplicate || to < len(ms) && p.slots[to].FirstCopy != p.slots[from].FirstCopy {
				duplicates = 0
			}
			if from, size = to, min(2*size, len(ms)); duplicates > 1 {
				size = len(ms)
			}
			continue
		}
		if err := p.commit(ms, from, to); err != nil {
			return err
		}
		first := p.slots[from]
		switch code := errorCode(first.Err); {
		case first.Stored():
			from, size = to, min(2*size, len(ms))
			continue
		case code == 0 || code == codeAtomicDisabled:
			return first.Err
		case code == codeBatchTooLarge:
			p.c.batchLimit.Store(int64(to-from) / 2)
		case code == codeBatchDuplicate && !first.FirstCopy:
			size = 1
		default:
			size = (to - from) / 2
		}
		for i := from; i < to; i++ {
			p.slots[i].Status, p.slots[i].Err = forward.Unsent, nil
		}
	}
	return nil
}

// batchEnd returns the end of the longest run of at most limit messages that can form a batch with
// ms[from]. Messages that are sent again do not share a batch with new ones.
func (p *publication) batchEnd(ms []message.Message, from, limit int) (int, error) {
	if from == len(ms)-1 {
		return len(ms), nil
	}
	e, err := p.c.takeEncoder(p.ctx)
	if err != nil {
		return 0, err
	}
	defer p.c.putEncoder(e)
	largest := min(p.maxPayload, p.info.capacity(p.subject), batchedMessageBytes)
	if p.info.Config.MaxMsgSize > 0 {
		largest = min(largest, p.info.Config.MaxMsgSize)
	}
	slots := p.slots[from:min(from+limit, len(ms))]
	for i := range slots {
		if slots[i].Remembered || slots[i].FirstCopy != slots[0].FirstCopy || e.encode(&p.envelope, &ms[from+i]) != nil || e.size()+batchHeaderBytes > largest {
			return from + max(i, 1), nil
		}
	}
	return from + len(slots), nil
}

// commit publishes ms[from:to] as one atomic batch and waits for its outcome, which all slots share.
func (p *publication) commit(ms []message.Message, from, to int) error {
	f := p.newFlight(from, to)
	f.batchID, f.failed = rand.Text()[:12], new(atomic.Bool)
	e, err := p.c.begin(p.ctx, f)
	if err != nil {
		return err
	}
	bytes := 0
	for i := from; i < to && err == nil; i++ {
		if err = e.encode(&p.envelope, &ms[i]); err != nil { // the clock was set back since batchEnd
			err = forward.ErrAfterFailure
			break
		}
		e.add(headerBatchID, f.batchID)
		e.text = strconv.AppendInt(e.text, int64(i-from+1), 10)
		e.end(headerBatchSequence)
		if i == to-1 {
			e.add(headerBatchCommit, "1")
		}
		bytes += e.size() + len(p.subject) + len("HPUB  000 000\r\n\r\n")
		err = p.c.publish(p.ctx, f, i-from, e, bytes)
	}
	p.c.seal(f, e)
	if err != nil {
		p.c.abandon(f, err)
	}
	p.c.await(p.ctx, f)
	if slices.ContainsFunc(f.slots, func(s forward.Slot) bool { return s.Status == forward.Unsent }) {
		for i := range f.slots { // without its last message, the batch cannot have been stored
			if f.slots[i].Status == forward.Unknown {
				f.slots[i].Status = forward.Refused
			}
		}
	}
	return err
}
