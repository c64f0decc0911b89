package prelogin

import (
	"context"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// An Entry is one connection of a Table. A nil *Entry is a connection that needs no login.
type Entry struct {
	table   *Table
	source  *source
	conn    net.Conn
	granted chan struct{} // closed when the entry has a slot, or has left
	left    atomic.Bool

	// Guarded by Table.mu, which is taken before that of Table.bulk.
	stage   stage
	since   time.Time // when the stage began
	onEvict func()
	bulk    *Entry // in Table.bulk
}

// Pending reports whether the connection has yet to log in.
func (e *Entry) Pending() bool { return e != nil && !e.left.Load() }

// update calls change with the table locked, unless the entry has left.
func (e *Entry) update(change func()) {
	if !e.Pending() {
		return
	}
	e.table.mu.Lock()
	defer e.table.unlock()
	if e.Pending() {
		change()
		e.table.grantLocked()
	}
}

// Leave ends the entry, because its connection has logged in or has ended. It may be called again.
func (e *Entry) Leave() {
	if e.Pending() {
		e.update(e.removeLocked)
	}
}

// OnEvict sets a function that ends the waits which closing the socket does not end. It must not block or use the entry.
func (e *Entry) OnEvict(f func()) { e.update(func() { e.onEvict = f }) }

// AwaitSlot returns when the entry has a slot or has been evicted, or when ctx ends, which must end the connection too.
// The result takes the place of conn, below TLS. It may be called once.
func (e *Entry) AwaitSlot(ctx context.Context, conn net.Conn) net.Conn {
	if e == nil {
		return conn
	}
	e.await(ctx.Done())
	return &meteredConn{Conn: conn, entry: e, stop: ctx.Done()}
}

func (e *Entry) await(stop <-chan struct{}) {
	e.update(func() { e.moveLocked(waiting) })
	select {
	case <-e.granted:
	case <-stop:
	}
	runtime.Gosched() // returns after the goroutines that are ready have run
	e.update(e.endWaitLocked)
}

// endWaitLocked also takes an entry that has stopped waiting out of the queue, where it would get a slot and never start.
func (e *Entry) endWaitLocked() {
	if e.stage == waiting {
		e.moveLocked(connected)
	}
	e.startedLocked()
}

func (e *Entry) startedLocked() {
	if e.table.starting == e {
		e.table.starting = nil
	}
}

func (e *Entry) awaitBulkSlot(stop <-chan struct{}) {
	e.update(func() {
		bulk := e.table.bulk
		bulk.mu.Lock()
		defer bulk.mu.Unlock()
		e.bulk = bulk.addLocked(e.source.key, e.conn)
		e.bulk.onEvict = e.onEvict
	})
	if e.bulk != nil {
		e.bulk.await(stop)
	}
}

func (e *Entry) classSize() int { return e.source.byStage[e.stage] }

func (e *Entry) list() *[]*Entry { return &e.table.lists[min(e.stage, firstFlight)] }

func (e *Entry) linkLocked(s stage) {
	e.stage, e.since = s, time.Now()
	e.table.resizeLocked(e.source, s, 1)
	*e.list() = append(*e.list(), e)
}

func (e *Entry) unlinkLocked() {
	e.table.resizeLocked(e.source, e.stage, -1)
	i := slices.Index(*e.list(), e)
	if i == 0 { // as is usual for an eviction
		(*e.list())[0], *e.list() = nil, (*e.list())[1:]
		return
	}
	*e.list() = slices.Delete(*e.list(), i, i+1)
}

func (e *Entry) moveLocked(s stage) {
	e.unlinkLocked()
	e.linkLocked(s)
}

func (e *Entry) removeLocked() {
	e.left.Store(true)
	e.startedLocked()
	e.unlinkLocked()
	e.source.total--
	if e.source.total == 0 {
		delete(e.table.sources, e.source.key)
	}
	if e.stage < firstFlight {
		close(e.granted)
	}
	e.bulk.Leave()
}

func (e *Entry) evictLocked() {
	e.table.evicted = append(e.table.evicted, e.conn)
	if e.onEvict != nil {
		e.onEvict()
	}
	e.removeLocked()
}

// A meteredConn tells its entry of the connection's progress.
type meteredConn struct {
	net.Conn
	entry    *Entry
	stop     <-chan struct{}
	received int // bytes, until they reach bulkBytes
}

func (c *meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.received < bulkBytes {
		c.received += n
		if c.received >= bulkBytes {
			c.entry.awaitBulkSlot(c.stop)
		}
	}
	return n, err
}

func (c *meteredConn) Write(p []byte) (int, error) {
	c.entry.update(func() {
		if s := c.entry.stage; firstFlight <= s && s < lastFlight {
			c.entry.moveLocked(s + 1)
		}
	})
	return c.Conn.Write(p)
}

// IsTLSFault reports whether a handshake has failed because of the peer's TLS, and not because the connection was lost.
// Most errors of crypto/tls have no type.
func IsTLSFault(err error) bool { return strings.Contains(err.Error(), "tls: ") }
