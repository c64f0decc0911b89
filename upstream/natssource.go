package upstream

import (
	"sync"
	"sync/atomic"
)

// maxRemembered bounds the outcomes that a sender remembers for retries. Without them, a retry
// relies on the stream's duplicate detection.
const maxRemembered = 1 << 16

// A natsSource is the state of a source that has batches in flight or is retrying. Other sources
// have none. The source's deliveryState guards it.
type natsSource struct {
	epoch      string
	generation uint64
	chain      *chain

	// retrying means that the last attempt failed for a transient reason. The next one inspects the
	// stream and publishes its first message alone.
	retrying bool
	// wrongStream means that another stream has answered. Publishes then name the expected one.
	wrongStream bool
	// interruptedReads counts consecutive checks of duplicates that ended with the connection.
	interruptedReads atomic.Int32

	// outcomes holds, by offset, the answers to messages after one that was not accepted.
	outcomes    map[int64]slot
	outcomesEnd int64
	order       orderCheck
}

// A chain is a batch and those that continue it.
type chain struct {
	conn   *natsConn
	failed atomic.Bool // one of its messages is not stored; no more may be published

	flights []*flight // those that may be unfinished; used only by Start

	// Guarded by the source's deliveryState.
	unsettled int  // batches whose Wait has not returned
	broken    bool // a Wait has returned an error, so the caller ignores the later results
}

// natsSources holds the active sources of a sender. Its mutex is a leaf.
type natsSources struct {
	remembered atomic.Int64 // outcomes of all sources

	mu     sync.Mutex
	active map[Source]*natsSource
}

func (t *natsSources) lookup(id Source) *natsSource {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.active[id]
}

func (t *natsSources) activate(id Source) *natsSource {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.active == nil {
		t.active = map[Source]*natsSource{}
	}
	if t.active[id] == nil {
		t.active[id] = new(natsSource)
	}
	return t.active[id]
}

func (t *natsSources) remove(id Source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.active, id)
}

// remember keeps the outcome of a message for the next attempt, if there is room.
func (t *natsSources) remember(source *natsSource, s slot) {
	if _, known := source.outcomes[s.offset]; !known {
		if t.remembered.Load() >= maxRemembered {
			return
		}
		t.remembered.Add(1)
	}
	if source.outcomes == nil {
		source.outcomes = map[int64]slot{}
	}
	source.outcomes[s.offset], source.outcomesEnd = s, max(source.outcomesEnd, s.offset+1)
}

func (t *natsSources) forget(source *natsSource, offset int64) {
	if _, known := source.outcomes[offset]; known {
		delete(source.outcomes, offset)
		t.remembered.Add(-1)
	}
}

func (t *natsSources) forgetAll(source *natsSource) {
	t.remembered.Add(-int64(len(source.outcomes)))
	source.outcomes, source.outcomesEnd = nil, 0
}
