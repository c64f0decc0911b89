package remoting

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/sched/membudget"
)

// maxDeferred bounds the bursts of one connection whose responses are deferred and not yet written.
// Beyond it the reader waits, so a peer that does not read is not read either.
const maxDeferred = 4

// deferredBursts tracks the Deferred values of a connection until their responses are written.
type deferredBursts struct {
	count   atomic.Int32
	written sync.WaitGroup
	last    chan struct{} // closed when the newest background write has ended; only Respond uses it
}

// A Deferred holds the staging memory of a burst whose responses another goroutine will send. Meanwhile
// the connection is read on. The responses that its reader writes later wait, so all keep their order.
type Deferred struct {
	c     *Conn
	lease membudget.Lease
}

// Defer lets a stream respond to the current burst after Flush has returned. If ok is true, the caller
// must call Respond exactly once, and the connection does not end before that. Otherwise it must
// respond through w. A stream may call Defer only when the server has called its Flush.
func (w *Writer) Defer() (d Deferred, ok bool) {
	c := w.c
	if c == nil || len(w.Buf) > 0 || len(c.touched) != 1 || c.deferred.count.Load() >= maxDeferred {
		return Deferred{}, false
	}
	if !c.staging.TryGrow(membudget.Allowance) { // the next burst uses the allowance again
		return Deferred{}, false
	}
	c.deferred.count.Add(1)
	c.deferred.written.Add(1)
	return Deferred{c, c.staging.Move()}, true
}

// awaitDeferred makes the reader's Writer wait for earlier responses.
func (w *Writer) awaitDeferred() {
	if w == &w.c.w && w.c.deferred.count.Load() > 0 {
		w.c.deferred.written.Wait()
	}
}

// Respond calls appendFrames, which must append whole frames to w.Buf, and sends them. It never waits for
// the peer or for memory, so one goroutine can respond on many connections. The calls for one connection
// must not overlap, and must follow the order of Defer. w must be a zero Writer or one from an earlier call.
// A panic ends the connection.
func (d *Deferred) Respond(w *Writer, appendFrames func(w *Writer)) {
	c := d.c
	w.Buf = w.Buf[:0]
	if err := c.flushStream(appendFrames, w); err != nil {
		c.fail(err)
		w.Buf = w.Buf[:0]
	}
	frames := w.Buf
	socket, ok := c.stream.(nonblockingWriter)
	switch {
	case len(frames) == 0:
		d.end()
	case !ok || c.deferred.writing() || !c.out.tryBegin(len(frames)):
		d.writeInBackground(frames, func(frames []byte) { _ = c.writeInTurn(frames, watchedChunk) }) // the reader reports a failure
	default:
		d.writeNow(socket, frames)
	}
}

// A nonblockingWriter is a connection that can be written without waiting; see rawsocket.Wrap.
type nonblockingWriter interface {
	TryWrite(p []byte) (n int)
}

// writing reports whether a background write has yet to end.
func (b *deferredBursts) writing() bool {
	select {
	case <-b.last:
		b.last = nil
	default:
	}
	return b.last != nil
}

// tryBegin makes the caller the writer of n bytes, unless the outbox has a writer or is closed.
func (o *outbox) tryBegin(n int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.writing || o.err != nil {
		return false
	}
	o.writing, o.accepted, o.handed = true, o.accepted+uint64(n), o.handed+uint64(n)
	return true
}

// writeNow writes what the socket accepts at once. A goroutine writes the rest, and what others have queued meanwhile.
func (d *Deferred) writeNow(socket nonblockingWriter, frames []byte) {
	c, n := d.c, socket.TryWrite(frames)
	c.written.Add(int64(n))
	c.lastWrite.Store(int64(c.ep.now()))
	if n == len(frames) && !c.rewind(nil) {
		d.end()
		return
	}
	d.writeInBackground(frames[n:], func(rest []byte) {
		if c.writeChunks(rest, watchedChunk) {
			c.finishWriting(nil)
		}
	})
}

// writeInBackground passes a copy of frames to write, after the earlier background writes. The copy keeps its part
// of the lease, so a peer that does not read is evicted when others wait for that memory.
func (d *Deferred) writeInBackground(frames []byte, write func(frames []byte)) {
	c, moved := d.c, Deferred{d.c, d.lease.Move()} // the caller may reuse d and frames
	moved.lease.Shrink(len(frames))
	frames = bytes.Clone(frames)
	previous, done := c.deferred.last, make(chan struct{})
	c.deferred.last = done
	go func() {
		defer moved.end()
		defer close(done)
		defer moved.lease.WatchOutput(c.fail, c.delivered).Stop()
		if previous != nil {
			<-previous
		}
		write(frames)
	}()
}

func (d *Deferred) end() {
	d.lease.Release()
	d.c.deferred.count.Add(-1)
	d.c.deferred.written.Done()
}
