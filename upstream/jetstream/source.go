package jetstream

import (
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/upstream/forward"
)

// A natsSource is the state of a source that has batches in flight or is retrying. Other sources
// have none. The source's State guards it.
type natsSource struct {
	chain *chain
	// recheck means that a message may exceed the stream's capacity. The next attempt inspects the stream.
	recheck bool
	// wrongStream means that another stream has answered. Publishes then name the expected one.
	wrongStream bool
	// interruptedReads counts consecutive checks of duplicates that ended with the connection.
	interruptedReads atomic.Int32
	// interruptedLookups counts the lookups that did. Only Start uses it.
	interruptedLookups int
}

// A chain is a batch and those that continue it.
type chain struct {
	conn   *natsConn
	failed atomic.Bool // one of its messages is not stored; no more may be published

	flights []*flight // those that may be unfinished; used only by Start
}

// natsSources holds the active sources of a sender. Its mutex is a leaf.
type natsSources struct {
	mu     sync.Mutex
	active map[forward.Source]*natsSource
}

func (t *natsSources) activate(id forward.Source) *natsSource {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.active[id] == nil {
		t.active[id] = new(natsSource)
	}
	return t.active[id]
}

func (t *natsSources) remove(id forward.Source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.active, id)
}
