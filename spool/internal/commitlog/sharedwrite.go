package commitlog

import (
	"runtime"
	"sync"
)

// Small concurrent appends share one write. The first to arrive leads: it waits for the append lock while
// others join, then writes the records of all members in their order of arrival and wakes them.
const (
	// maxMemberBytes is the largest append that joins. For a larger one, the copy costs more than a system call.
	maxMemberBytes = 32 << 10
	// maxSharedBytes bounds a shared write, and so the buffer that the log keeps for it.
	maxSharedBytes = 256 << 10
	// maxYields is how often a leader lets other goroutines run while further appends keep joining.
	maxYields = 3
	// maxYieldInterval is the number of writes between two yields when nobody joins. A yield wakes an
	// idle thread, which would slow down a lone producer.
	maxYieldInterval = 64
)

// A member is the part of a batch that waits for a shared write. Between join and the end of the
// write, the leader owns the member's batch.
type member struct {
	from, to int // entries
	ordered  bool
	next     *Batch
	err      error
	written  sync.WaitGroup
}

// A writeGroup lists the members of the next shared write.
type writeGroup struct {
	mu          sync.Mutex
	first, last *Batch // nil if no group is open; first leads
	bytes       int

	yieldIn, yieldInterval int // writes until the next yield, and between the last two
}

// records returns the encoded records of the entries [from, to).
func (b *Batch) records(from, to int) []byte { return b.buf[b.entries[from].start:b.entries[to-1].end] }

// appendShared appends the entries [from, to) of b together with those of concurrent callers.
func (w *writer) appendShared(b *Batch, from, to int, ordered bool) error {
	if err := w.log.stalled(w.log.stall.now()); err != nil {
		b.fail(from, to, err)
		return err
	}
	m := &b.member
	m.from, m.to, m.ordered, m.next = from, to, ordered, nil
	leads, yield := w.group.join(b)
	if !leads {
		m.written.Wait()
		return m.err
	}
	if yield {
		w.group.gather(b)
	}
	err := w.lock()
	w.group.close(b, yield)
	if err == nil {
		w.appendMembers(b)
		w.unlock()
		w.notifyWritten()
	} else {
		failMembers(b, err)
	}
	for other := m.next; other != nil; {
		woken := &other.member
		other, woken.next = woken.next, nil
		woken.written.Done()
	}
	m.next = nil
	return m.err
}

// join adds b to the open group, or makes it the leader of a new one if there is none or it is full.
func (g *writeGroup) join(b *Batch) (leads, yield bool) {
	size := len(b.records(b.member.from, b.member.to))
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.first == nil || g.bytes+size > maxSharedBytes {
		g.first, g.last, g.bytes = b, b, size
		return true, g.yieldIn == 0
	}
	b.member.written.Add(1)
	g.last.member.next, g.last = b, b
	g.bytes += size
	return false, false
}

// gather lets runnable goroutines join the leader's group. A write to the page cache is so short that
// otherwise hardly any append would arrive during one.
func (g *writeGroup) gather(leader *Batch) {
	last := leader
	for range maxYields {
		runtime.Gosched()
		g.mu.Lock()
		grew := g.first == leader && g.last != last
		last = g.last
		g.mu.Unlock()
		if !grew {
			return
		}
	}
}

// close ends the leader's group. Yields become rarer while they find no other append.
func (g *writeGroup) close(leader *Batch, yielded bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.first == leader {
		g.first, g.last = nil, nil
	}
	switch {
	case leader.member.next != nil:
		g.yieldIn, g.yieldInterval = 0, 0
	case yielded:
		g.yieldIn = g.yieldInterval
		g.yieldInterval = min(2*g.yieldInterval+1, maxYieldInterval)
	default:
		g.yieldIn = max(g.yieldIn-1, 0)
	}
}

// appendMembers stores the members of a closed group and sets their outcomes. The caller holds the append lock.
func (w *writer) appendMembers(leader *Batch) {
	if err := w.admit(NoReserve); err != nil {
		failMembers(leader, err)
		return
	}
	w.advanceStoreTime()
	size := int64(0)
	for b := leader; b != nil; b = b.member.next {
		size += int64(len(b.records(b.member.from, b.member.to)))
	}
	if size <= w.free() {
		w.writeMembers(leader)
		return
	}
	// At a segment's end, each member gets the outcome that it would get alone.
	for b := leader; b != nil; b = b.member.next {
		b.member.err = w.appendLocked(b, b.member.from, b.member.to, b.member.ordered)
	}
}

// writeMembers stores all members or none, with one write that ends like that of writeRun.
func (w *writer) writeMembers(leader *Batch) {
	buf := w.sharedBuf[:0]
	for b := leader; b != nil; b = b.member.next {
		b.seal(b.member.from, b.member.to, w.end+int64(len(buf)), w.storeTime)
		buf = append(buf, b.records(b.member.from, b.member.to)...)
	}
	end := w.end + int64(len(buf))
	w.sharedBuf = append(buf, padding[:markerLen+toPageEnd(end+markerLen)]...)
	if err := w.write(w.sharedBuf); err != nil {
		for b := leader; b != nil; b = b.member.next {
			b.unseal(b.member.from, b.member.to)
		}
		failMembers(leader, err)
		return
	}
	for b, offset := leader, w.end; b != nil; b = b.member.next {
		w.log.recent.addRun(b, b.member.from, b.member.to) // before End moves, so that followers find the summaries
		b.advanceTails(b.member.from, b.member.to)
		offset += int64(len(b.records(b.member.from, b.member.to)))
		b.end, b.member.err = offset, nil
	}
	w.setEnd(end)
}

func failMembers(leader *Batch, err error) {
	for b := leader; b != nil; b = b.member.next {
		b.fail(b.member.from, b.member.to, err)
		b.member.err = err
	}
}
