package client

import (
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A popBatch is messages of one pop, as stored.
type popBatch struct {
	sub      *subscription
	messages []*Message
	expires  time.Time // the broker then delivers them again
}

// popSurplus holds the popped messages that did not fit into the result of a Receive. A Receive pops only
// after it has found none, so there is at most one batch for each concurrent call.
type popSurplus struct {
	added wake.Signal

	mu      sync.Mutex
	batches []popBatch // oldest first
}

// popCount returns how many messages to ask for, so that they probably fit MaxBytes.
func (p *PopConsumer) popCount(sub *subscription) int {
	return min(max(p.m.o.maxBytes/(int(sub.plainSize.Load())+1), 1), p.batchSize)
}

// handOut returns the first messages of a batch, decompressed, up to MaxBytes. The others become surplus.
func (p *PopConsumer) handOut(b popBatch) (ms []*Message) {
	if len(b.messages) == 0 {
		return nil
	}
	bytes := 0
	for len(b.messages) > 0 && bytes < p.m.o.maxBytes {
		m := p.m.decompress(b.messages[0])
		ms, b.messages, bytes = append(ms, m), b.messages[1:], bytes+cachedSize(m)
	}
	b.sub.plainSize.Store(int64(bytes / len(ms)))
	b.sub.stats.consumed.add(len(ms), 0)
	if len(b.messages) > 0 {
		p.m.cache.budget.add(pulledBytes, cachedSize(b.messages...))
		p.surplus.mu.Lock()
		defer p.surplus.mu.Unlock()
		p.surplus.batches = append(p.surplus.batches, b)
		p.surplus.added.Notify()
	}
	return ms
}

// takeSurplus removes and returns the oldest batch that has not expired. It is empty if there is none.
func (p *PopConsumer) takeSurplus() popBatch {
	s := &p.surplus
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.batches) > 0 {
		b := s.batches[0]
		s.batches[0], s.batches = popBatch{}, s.batches[1:]
		p.m.cache.budget.add(pulledBytes, -cachedSize(b.messages...))
		if time.Now().Before(b.expires) {
			if len(s.batches) > 0 {
				s.added.Notify()
			}
			return b
		}
	}
	return popBatch{}
}
