package mqtt

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/membudget"
)

const (
	unleasedBytes = 8 << 10 // that an inbox may hold without a lease
	maxPending    = 2 << 20 // bytes from which a connection is not read any more
	overhead      = 512     // bytes that a message costs in memory beside its packet
)

// An arrival is a PUBLISH or a PUBREL that has had no response yet.
type arrival struct {
	publication
	id         uint16
	release    bool // it is a PUBREL
	repeated   bool // it is a retransmission at QoS 2 of a message that has been published
	stored     bool
	unrouted   bool            // it is for local subscribers only
	isReply    bool            // it is for the sender of a request only
	hasReceipt bool            // it is of QoS 2, and its receipt is in the state storing
	messageID  string          // the unique key that its receipt prescribes, or ""
	awaits     *upstreamWait   // it is stored, and has not reached its level
	err        error           // why it is not stored
	size       int             // bytes in the inbox
	lease      membudget.Lease // empty while the inbox is within unleasedBytes
}

// due reports whether the arrival has yet to be stored.
func (a *arrival) due() bool {
	return !a.release && !a.repeated && !a.stored && !a.unrouted && !a.isReply && a.err == nil
}

// blocked reports whether the spool has refused the arrival for now, and its client waits for a response.
func (a *arrival) blocked() bool { return a.QoS > 0 && temporary(a.err) }

// forSubscribers reports whether the arrival is to be published. That includes a message of QoS 0 that
// found no free space, because it will not come again.
func (a *arrival) forSubscribers() bool {
	return a.stored || a.unrouted || a.QoS == 0 && temporary(a.err)
}

// A burst is arrivals that are stored together, and the buffer for their responses.
type burst struct {
	arrivals  []arrival
	responses []byte
	screened  int // how many of the arrivals without a response have been screened
	retry     retryState
}

// free removes the first n arrivals, and returns their bytes in the inbox.
func (b *burst) free(n int) (size int) {
	for i := range b.arrivals[:n] {
		size += b.arrivals[i].size
		b.arrivals[i].lease.Release()
	}
	b.arrivals = slices.Delete(b.arrivals, 0, n)
	return size
}

var bursts = sync.Pool{New: func() any { return new(burst) }}

// An inbox collects a connection's arrivals while the previous burst is being stored.
type inbox struct {
	budget  *membudget.Budget
	workers *pool
	store   task                   // submitted when the inbox stops being empty
	pause   func() (resume func()) // called when add has to wait
	fatal   error                  // set by store: further arrivals are discarded

	mu        sync.Mutex
	shrunk    sync.Cond
	waiting   *burst
	postponed *burst      // older than waiting; its first arrival is blocked
	timer     *time.Timer // submits store while a burst is postponed
	stopped   error       // why no burst may be postponed any more
	bytes     int         // of all arrivals without a response
}

func (in *inbox) init(c *connection) {
	in.budget, in.workers, in.store, in.pause, in.shrunk.L = c.door.o.Budget, c.door.storers, c.storeNext, c.pauseReading, &in.mu
}

// add waits for memory for a packet of size bytes, and only then has it read. One goroutine calls it.
func (in *inbox) add(ctx context.Context, size int, read func(membudget.Lease) (arrival, error)) error {
	size += overhead
	cost := 2 * size // the packet, and its record while it is stored
	lease, ok := in.reserve(size, cost, false)
	if !ok {
		var err error
		if lease, err = in.awaitMemory(ctx, size, cost); err != nil {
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
	if in.waiting == nil {
		in.waiting = bursts.Get().(*burst)
	}
	in.waiting.arrivals = append(in.waiting.arrivals, a)
	wasEmpty := in.bytes == 0
	in.bytes += size
	in.mu.Unlock()
	if wasEmpty {
		in.workers.submit(in.store)
	}
	return nil
}

func (in *inbox) awaitMemory(ctx context.Context, size, cost int) (membudget.Lease, error) {
	defer in.pause()()
	lease, ok := in.reserve(size, cost, true)
	if ok {
		return lease, nil
	}
	err := lease.Acquire(ctx, cost)
	return lease, err
}

// reserve returns the memory for a packet. With wait, it waits while the inbox can free memory by itself,
// and if ok is then false, the caller must acquire the lease. Reading ahead uses only spare memory, so
// that a client that is over its rate limit or blocked does not make other inputs wait.
func (in *inbox) reserve(size, cost int, wait bool) (lease membudget.Lease, ok bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.bytes+size > unleasedBytes {
		if in.bytes == 0 {
			lease = in.budget.Lease(membudget.Input)
			ok = lease.TryGrow(cost)
			return lease, ok
		}
		lease = in.budget.Lease(membudget.Spare)
		if ok = in.bytes < maxPending && (in.postponed == nil || !lease.Scarce()) && lease.TryGrow(cost); ok || !wait {
			return lease, ok
		}
		in.shrunk.Wait()
	}
	return lease, true
}

// take removes the oldest burst, of which there must be one. done or postpone must follow.
func (in *inbox) take() (b *burst) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.postponed != nil {
		b, in.postponed, in.timer = in.postponed, nil, nil
	} else {
		b, in.waiting = in.waiting, nil
	}
	return b
}

// done frees a burst, and reports whether more arrivals wait.
func (in *inbox) done(b *burst) (more bool) {
	size := b.free(len(b.arrivals))
	b.responses, b.screened = b.responses[:0], 0
	bursts.Put(b)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.bytes -= size
	in.shrunk.Broadcast()
	return in.bytes > 0
}

// postpone puts a burst back, of which size bytes have been freed, and submits store after a pause.
// If it returns true instead, the caller must run store at once.
func (in *inbox) postpone(b *burst, size int, pause time.Duration) (now bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.postponed, in.bytes = b, in.bytes-size
	in.shrunk.Broadcast()
	if in.stopped == nil {
		in.timer = time.AfterFunc(pause, func() { in.workers.submit(in.store) })
	}
	return in.stopped != nil
}

// stopRetries makes a blocked arrival end the connection, now or when there is one. The first cause counts.
func (in *inbox) stopRetries(cause error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.stopped == nil {
		in.stopped = cause
	}
	if in.timer != nil && in.timer.Stop() {
		in.workers.submit(in.store)
	}
}

// retriesStopped returns the cause of stopRetries, or nil.
func (in *inbox) retriesStopped() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.stopped
}

// settle waits until all arrivals are handled.
func (in *inbox) settle() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.bytes > 0 {
		in.shrunk.Wait()
	}
}

// settleUnlessBlocked is settle, but does not wait for space in the spool.
func (in *inbox) settleUnlessBlocked() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.bytes > 0 && in.postponed == nil {
		in.shrunk.Wait()
	}
}
