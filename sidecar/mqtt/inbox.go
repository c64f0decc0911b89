package mqtt

import (
	"context"
	"sync"

	"github.com/sluicemq/sluice/internal/membudget"
)

const (
	ownRoom     = 8 << 10 // bytes that an inbox may always hold, whatever the others do
	mostPending = 2 << 20 // bytes from which a connection is not read any more
	overhead    = 512     // bytes that a message costs in memory beside its packet
)

// An arrival is a PUBLISH or a PUBREL that is not answered yet.
type arrival struct {
	publication
	id       uint16
	release  bool // it is a PUBREL
	repeated bool // it was stored before: QoS 2, sent again
	dup      bool // the client says that it may have been
	stored   bool
	awaits   *receipt        // it is stored, and short of its level
	err      error           // why it is not stored
	size     int             // bytes in the inbox
	lease    membudget.Lease // empty while the inbox is within ownRoom
}

// due tells whether the arrival is yet to be stored.
func (a *arrival) due() bool { return !a.release && !a.repeated && !a.stored && a.err == nil }

// An inbox collects what a connection brings while the burst before is being stored.
type inbox struct {
	budget *membudget.Budget

	mu      sync.Mutex
	changed sync.Cond
	waiting []arrival
	bytes   int // of all that is not answered
	closed  bool
}

func newInbox(budget *membudget.Budget) *inbox {
	in := &inbox{budget: budget}
	in.changed.L = &in.mu
	return in
}

// add waits for room for a packet of so many bytes, and only then has it read. One goroutine calls it.
func (in *inbox) add(ctx context.Context, size int, read func(membudget.Lease) (arrival, error)) error {
	size += overhead
	cost := 2 * size // the packet, and its record while it is stored
	lease, ok := in.findRoom(size, cost)
	if !ok {
		if err := lease.Acquire(ctx, cost); err != nil {
			return err
		}
	}
	a, err := read(lease)
	if err != nil {
		lease.Release()
		return err
	}
	a.size, a.lease = size, lease
	in.mu.Lock()
	defer in.mu.Unlock()
	in.waiting = append(in.waiting, a)
	in.bytes += size
	in.changed.Broadcast()
	return nil
}

// findRoom waits while the inbox can make room by itself. If ok is false, the inbox is empty and
// the caller must acquire the lease. Reading ahead takes only spare memory, so that a client that
// is over its rate limit does not make other inputs wait.
func (in *inbox) findRoom(size, cost int) (lease membudget.Lease, ok bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.bytes+size > ownRoom {
		if in.bytes == 0 {
			return in.budget.Lease(membudget.Input), false
		}
		if lease = in.budget.Lease(membudget.Spare); in.bytes < mostPending && lease.TryGrow(cost) {
			break
		}
		in.changed.Wait()
	}
	return lease, true
}

// next takes back the burst that is answered, and waits for another. It is empty at the end.
func (in *inbox) next(answered []arrival) []arrival {
	size := 0
	for i := range answered {
		size += answered[i].size
		answered[i].lease.Release()
	}
	clear(answered)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.bytes -= size
	in.changed.Broadcast()
	for len(in.waiting) == 0 && !in.closed {
		if max(cap(answered), cap(in.waiting)) > 256 { // an idle connection keeps little
			answered, in.waiting = nil, nil
		}
		in.changed.Wait()
	}
	burst := in.waiting
	in.waiting = answered[:0]
	return burst
}

// settle waits until everything is answered.
func (in *inbox) settle() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.bytes > 0 {
		in.changed.Wait()
	}
}

func (in *inbox) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.closed = true
	in.changed.Broadcast()
}
