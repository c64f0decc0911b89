package bench

import (
	"context"
	"errors"
	"net"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	flushInterval = 500 * time.Millisecond // under asynchronous flush; a broker's default
	// writeTimeout limits how long a client that does not read can block the committer.
	writeTimeout = 2 * time.Second
)

// FloorOptions configure ServeFloor.
type FloorOptions struct {
	FS           segment.FS
	Dir          string // must exist
	SegmentBytes int64
	Sync         bool         // flush before each acknowledgement, instead of at an interval
	Ready        func() error // called once the segment is prepared
}

// ServeFloor runs a server that does only the work that no durable broker can avoid: it checksums,
// writes, flushes and acknowledges sends, and serves pulls. Its rate and CPU time are the limit for a broker.
// It returns when ctx ends, or l or the disk fails, with l and all connections closed and no file left.
func ServeFloor(ctx context.Context, l net.Listener, o FloorOptions) (err error) {
	defer func() { _ = l.Close() }()
	log, err := openFloorLog(ctx, o.FS, o.Dir, o.SegmentBytes)
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	defer func() { err = errors.Join(err, log.close()) }()
	if err := o.Ready(); err != nil {
		return err
	}
	f := &floor{log: log, sync: o.Sync, work: wake.NewSignal()}
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return f.runFlushes(ctx) })
	parts.Go(func() error { return serve(ctx, l, f.serveConn) })
	return parts.Wait()
}

// A floor is the state that all connections share.
type floor struct {
	log  *floorLog
	sync bool
	work wake.Signal // notified when waiting stops being empty

	mu      sync.Mutex   // guards waiting, and the field unflushed of each connection
	waiting []*floorConn // connections with unflushed receipts
}

// runFlushes flushes the log until ctx ends, or a write or a flush has failed.
func (f *floor) runFlushes(ctx context.Context) error {
	if f.sync {
		return f.runCommitter(ctx)
	}
	for wake.Sleep(ctx, flushInterval) {
		if err := f.log.flush(); err != nil {
			return err
		}
	}
	return nil
}

// runCommitter is the group commit: one flush covers the receipts of all connections, which go on reading meanwhile.
func (f *floor) runCommitter(ctx context.Context) error {
	var group []*floorConn
	for f.work.Wait(ctx) {
		runtime.Gosched() // lets runnable connections join this flush
		group = f.takeWaiting(group[:0])
		if err := f.log.flush(); err != nil {
			return err
		}
		for _, c := range group {
			if c.write(c.flushing) != nil {
				_ = c.conn.Close()
			}
		}
		clear(group)
	}
	return nil
}

// takeWaiting returns the waiting connections, each with its receipts moved to flushing. empty becomes the next list.
func (f *floor) takeWaiting(empty []*floorConn) (group []*floorConn) {
	f.mu.Lock()
	defer f.mu.Unlock()
	select {
	case <-f.work: // these connections must not cause a second flush
	default:
	}
	group, f.waiting = f.waiting, empty
	for _, c := range group {
		c.flushing, c.unflushed = c.unflushed, c.flushing[:0]
		c.taken.Notify()
	}
	return group
}

// sendAfterFlush passes the receipts of appended records to the committer. It blocks while c has too many waiting.
func (f *floor) sendAfterFlush(ctx context.Context, c *floorConn, receipts []byte) {
	f.mu.Lock()
	if len(c.unflushed) == 0 {
		f.waiting = append(f.waiting, c)
		f.work.Notify()
	}
	c.unflushed = append(c.unflushed, receipts...)
	full := len(c.unflushed) > bufferBytes
	f.mu.Unlock()
	if full {
		c.taken.Wait(ctx)
	}
}
