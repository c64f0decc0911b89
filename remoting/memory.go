package remoting

import (
	"context"
	"errors"
	"slices"

	"github.com/sluicemq/sluice/internal/net/rawsocket"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol"
)

// A StagingStream is a Stream whose requests take memory until Flush. A server leases that memory
// from its budget before it calls Request. If none is free, it flushes the connection's burst and
// stops reading until there is.
type StagingStream interface {
	Stream
	// StagingSize returns an upper estimate of the bytes that req takes between Request and the end
	// of Flush, apart from its frame of frameSize bytes. Unless the server rejects req, the next
	// call of Request is for req; a Flush may come between the two.
	StagingSize(req *protocol.Command, frameSize int) int
}

// leaseStaging adds size bytes to the burst. If it returns false, it has responded to req.
func (c *Conn) leaseStaging(req *protocol.Command, size int) bool {
	const step = 64 << 10 // so that a burst of small requests rarely touches the budget
	missing := c.staged + size - membudget.Allowance - c.staging.Size()
	if missing > 0 && !c.staging.TryGrow(max(missing, step)) {
		if err := c.ep.budget.CheckRequest(size); err != nil {
			c.refuse(req, protocol.MessageIllegal, err.Error())
			return false
		}
		if !c.waitFor(&c.staging, size) {
			c.turnAway(req)
			return false
		}
	}
	c.staged += size
	return true
}

// requestMemory is what one request holds of the budget until it is handled.
type requestMemory struct {
	copied  membudget.Lease // for the copy that a handler on its own goroutine gets
	decoded membudget.Lease // for what its header and body decode to
}

func (m *requestMemory) release() {
	m.copied.Release()
	m.decoded.Release()
}

func (m *requestMemory) move() requestMemory { return requestMemory{m.copied.Move(), m.decoded.Move()} }

// leaseRequest checks the size of a server's request and fills c.request. If it returns false, it has
// responded to req.
func (c *Conn) leaseRequest(rt *route, req *protocol.Command, size int) bool {
	const smallBody = 1 << 10 // a usual heartbeat or lock request, which never waits
	if c.ep.budget == nil {
		return true
	}
	if err := req.CheckHeaderSize(size); err != nil {
		c.refuseWith(req, err)
		return false
	}
	decoded := 0
	if len(req.Body) > smallBody {
		decoded = req.DecodedSize()
	}
	if rt.handler != nil && !rt.inline {
		decoded += len(req.Fields) * fieldBytes
		if c.in.large != nil { // the handler gets the frame itself
			c.request.copied = c.in.lease.Move()
		} else if !c.lease(&c.request.copied, req, size) {
			return false
		}
	}
	if decoded == 0 {
		return true
	}
	if err := c.ep.budget.CheckRequest(decoded); err != nil {
		c.refuse(req, protocol.InvalidParameter, err.Error())
		return false
	}
	return c.lease(&c.request.decoded, req, decoded)
}

// lease gives an empty lease size bytes, unless they are few. If it returns false, it has responded to req.
func (c *Conn) lease(lease *membudget.Lease, req *protocol.Command, size int) bool {
	if size <= membudget.Allowance || lease.TryGrow(size) || c.waitFor(lease, size) {
		return true
	}
	c.turnAway(req)
	return false
}

// keep returns a request or response that stays valid. The body of a large frame is not copied; its buffer is
// then reused only after Command.Recycle.
func (c *Conn) keep(req *protocol.Command) *protocol.Command {
	if c.in.large == nil || len(req.Body) == 0 {
		return req.Clone()
	}
	header := *req
	header.Body = nil
	kept := header.Clone()
	kept.Body, c.in.given = req.Body, true
	cache, buffer := c.in.cache(), c.in.large
	kept.Recycle = func() { cache.Recycle(buffer) }
	return kept
}

// waitFor acquires size bytes in the middle of a burst. It first completes the earlier requests,
// because they hold memory of the same or a later share. It returns false if the connection or the
// server ends first.
func (c *Conn) waitFor(lease *membudget.Lease, size int) bool {
	err := c.flushStreams()
	if err == nil {
		err = c.w.Drain()
	}
	if err != nil {
		c.fail(err)
		return false
	}
	err = lease.Acquire(c.ctx, size)
	c.lastRead = c.ep.now() // the peer was not idle
	return err == nil
}

// leaseFrame waits for the memory of the frame that has filled the read buffer. The peer is not
// read meanwhile.
func (c *Conn) leaseFrame(ctx context.Context) error {
	c.in.lease = c.in.budget.Lease(membudget.Input)
	if c.login.Pending() {
		c.in.lease = c.in.budget.Lease(membudget.Login)
	}
	if err := c.in.lease.Acquire(ctx, membudget.BufferSize(c.in.frameSize())); err != nil {
		if c.ep.stopping.Load() {
			return errStopping
		}
		return err
	}
	c.lastRead = c.ep.now()
	c.in.beginLarge(c.fail)
	return nil
}

// releaseMemory gives back all that the reader holds, when the connection has ended.
func (c *Conn) releaseMemory() {
	c.in.endLarge()
	c.in.spare.Release()
	c.staging.Release()
	c.w.release()
	c.w.spare.Release()
}

// Reserve makes space in w.Buf for a response of up to size bytes. On a server it may write out
// the responses collected so far, and then wait for memory while slow peers hold all of it. A
// stream calls it before it builds a large response.
func (w *Writer) Reserve(size int) {
	if cap(w.Buf)-len(w.Buf) >= size || w.c == nil {
		return
	}
	want := max(len(w.Buf)+size, min(2*cap(w.Buf), keepWriter))
	if w.lease.Size() == 0 && (want <= membudget.Allowance || want <= keepWriter && w.spare.TryResize(want)) {
		w.Buf = append(make([]byte, 0, want), w.Buf...)
		return
	}
	if w.Drain() != nil {
		w.Buf = nil // nobody will read the response
	}
	if cap(w.Buf) < size {
		w.borrow(size)
	}
}

// borrow replaces the empty w.Buf by a leased buffer, until the next Drain.
func (w *Writer) borrow(size int) {
	w.acquire(membudget.BufferSize(size))
	w.borrowed, w.own = w.c.ep.budget.Buffer(size), w.Buf
	w.Buf = w.borrowed.Bytes[:0]
}

// acquire waits for size bytes of output, also while the server stops, because responses are still
// owed then. If the connection ends first it returns without a lease, and the write will fail.
func (w *Writer) acquire(size int) {
	w.awaitDeferred() // before the lease, which must not wait for a commit
	_ = w.lease.Acquire(w.c.open, size)
}

// cover accounts for a buffer that has grown without Reserve.
func (w *Writer) cover() {
	size := cap(w.Buf)
	if size <= max(membudget.Allowance, w.spare.Size()) || w.lease.Size() > 0 || w.borrowed != nil {
		return
	}
	if size > keepWriter || !w.spare.TryResize(size) {
		w.spare.Release()
		w.acquire(size)
	}
}

// release empties w.Buf, and keeps its memory only if that needs no output lease.
func (w *Writer) release() {
	if w.spare.Size() > 4*len(w.Buf) && len(w.Buf) > 0 && w.spare.Scarce() {
		w.spare.Release() // busier connections need it
	}
	if w.borrowed != nil {
		w.c.ep.budget.Recycle(w.borrowed)
		w.Buf, w.own, w.borrowed = w.own, nil, nil
	}
	if w.Buf = w.Buf[:0]; cap(w.Buf) > max(membudget.Allowance, w.spare.Size()) {
		w.Buf = nil
	}
	w.lease.Release()
}

// WriteSized is Write for frames of up to size bytes. On a server, large ones wait for memory
// before appendFrames is called, and WriteSized returns once the socket has accepted them.
func (c *Conn) WriteSized(size int, appendFrames func(dst []byte) []byte) error {
	if size <= membudget.Allowance || c.ep.budget == nil {
		return c.Write(appendFrames)
	}
	// Only one can be written at a time. Memory for the others would make the peer keep itself waiting.
	c.sizedTurn <- struct{}{}
	defer func() { <-c.sizedTurn }()
	if err := c.out.cause(); err != nil {
		return err
	}
	w := Writer{c: c, lease: c.ep.budget.Lease(membudget.Output)}
	defer w.release()
	w.borrow(size)
	w.Buf = appendFrames(w.Buf)
	return w.send()
}

// replyLarge sends a response of a server within the budget.
func (c *Conn) replyLarge(frame *protocol.Command) (err error) {
	const header = 1 << 10
	writeErr := c.WriteSized(len(frame.Body)+header, func(dst []byte) []byte {
		dst = frame.AppendTo(dst)
		if err = c.ep.checkFrame(len(dst)); err != nil {
			return nil
		}
		return dst
	})
	return errors.Join(err, writeErr)
}

// delivered estimates the bytes that the peer has received.
func (c *Conn) delivered() int64 { return c.written.Load() - rawsocket.Unsent(c.raw) }

// writeInTurn writes p in chunks, without copying it into the queue. It waits for the write in progress, and
// keeps the order by writing the queue first.
func (c *Conn) writeInTurn(p []byte, chunk int) error {
	o := &c.out
	o.mu.Lock()
	if o.writing && o.err == nil {
		turn := make(chan struct{})
		o.turns = append(o.turns, turn)
		o.mu.Unlock()
		<-turn
		o.mu.Lock()
	}
	if o.err != nil {
		defer o.mu.Unlock()
		return o.err
	}
	o.writing = true
	queued := o.takeLocked()
	o.accepted, o.handed = o.accepted+uint64(len(p)), o.handed+uint64(len(p))
	o.mu.Unlock()
	if !c.writeTaken(queued) || !c.writeChunks(p, chunk) {
		return o.cause()
	}
	c.finishWriting(queued)
	return nil
}

// writeChunks is writeTaken in several writes, so that a watchdog sees their progress.
func (c *Conn) writeChunks(p []byte, chunk int) bool {
	for part := range slices.Chunk(p, chunk) {
		if !c.writeTaken(part) {
			return false
		}
	}
	return true
}
