package web

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/net/rawsocket"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol/message"
)

// An output writes batches of messages into a response, within the memory budget.
type output struct {
	*Door
	w    http.ResponseWriter
	conn net.Conn
	// unhurried lets the client take any time to read, unless other requests wait for its memory.
	unhurried bool
	written   int64 // bytes

	memory     membudget.Lease     // for the batch that is being written
	watchdog   *membudget.Watchdog // of memory
	batchBytes int                 // the part of memory that the stored form of the batch takes
}

func (d *Door) newOutput(w http.ResponseWriter, r *http.Request) output {
	return output{Door: d, w: w, conn: httpguard.VisitorOf(r).Conn, memory: d.o.Budget.Lease(membudget.Output)}
}

func (o *output) Write(p []byte) (int, error) {
	n, err := o.watchdog.Writer(o.w).Write(p)
	o.written += int64(n)
	return n, err
}

// reserve replaces the lease by one for a batch of the given bytes, and watches the client while it holds them.
func (o *output) reserve(ctx context.Context, bytes int) error {
	return o.reserveFor(ctx, bytes, bytes)
}

// reserveFor is reserve for a batch in which no message has more than largest bytes.
func (o *output) reserveFor(ctx context.Context, bytes, largest int) error {
	o.batchBytes = bytes
	size := bytes + min(3*largest, o.o.MaxMessage) // one body at a time is decompressed or encoded
	o.release()
	if size <= membudget.Allowance {
		return nil
	}
	if err := o.memory.Acquire(ctx, size); err != nil {
		return err
	}
	o.watch()
	return nil
}

func (o *output) watch() {
	o.renewDeadline()
	o.watchdog = watchResponse(&o.memory, o.w, o.conn)
}

func (o *output) renewDeadline() {
	if o.unhurried {
		_ = http.NewResponseController(o.w).SetWriteDeadline(time.Time{}) // else the write fails, too
	} else {
		bePatient(o.w)
	}
}

// watchResponse fails the response if its client stalls while other requests wait for the lease.
func watchResponse(lease *membudget.Lease, w http.ResponseWriter, conn net.Conn) *membudget.Watchdog {
	return lease.WatchOutput(func(error) { _ = http.NewResponseController(w).SetWriteDeadline(time.Now()) },
		func() int64 { return rawsocket.Unsent(conn) })
}

func (o *output) release() {
	o.watchdog.Stop()
	o.watchdog = nil
	o.memory.Release()
}

// writeEvent writes e as JSON, with the body of m.
func (o *output) writeEvent(ctx context.Context, e *Event, m *message.Message) error {
	body, plain, err := o.plainBody(ctx, m)
	if err != nil {
		return err
	}
	e.Compressed = !plain
	return e.encode(o, body)
}

// plainBody returns the decompressed body of m, within the lease. ok is false if it cannot be decompressed.
// The batch stays leased while plainBody waits for more memory, and the decompressed body is dropped meanwhile.
func (o *output) plainBody(ctx context.Context, m *message.Message) (body []byte, ok bool, err error) {
	if m.SysFlag&message.Compressed == 0 {
		return m.Body, true, nil
	}
	for {
		o.inflating.Lock()
		body, err = message.Decompress(m.SysFlag, m.Body, o.o.MaxMessage)
		o.inflating.Unlock()
		if err != nil {
			return m.Body, false, nil
		}
		missing := o.batchBytes + cap(body) - o.memory.Size()
		if len(body) <= largeBody || missing <= 0 {
			return body, true, nil
		}
		o.watchdog.Stop()
		if o.memory.TryGrow(missing) {
			o.watch()
			return body, true, nil
		}
		if err := o.memory.Grow(ctx, max(missing, firstLease)); err != nil {
			return nil, false, err
		}
		o.watch()
	}
}
