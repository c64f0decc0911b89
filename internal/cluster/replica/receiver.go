package replica

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica/mirror"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool"
)

const (
	// pendingStateFrames bounds the frames that wait for the state goroutine.
	pendingStateFrames = 16
	commitsInterval    = time.Second
	lossInterval       = time.Second
)

// A receiver applies a master's stream. Records are appended by the goroutine that reads. Flushes and
// state files have a goroutine each, so that neither delays the other.
type receiver struct {
	slave  *slave
	store  *store
	conn   *wire.Conn
	master wire.Peer
	limits *limitsExchange

	state    chan wire.Frame
	ackDue   wake.Signal
	sequence atomic.Uint64 // of the last applied change; 0 until the snapshot is installed
}

// receive follows the master until the connection ends.
func (s *slave) receive(ctx context.Context, conn *wire.Conn, master wire.Peer, limits *limitsExchange) error {
	c := &receiver{
		slave: s, store: s.r.store.Load(), conn: conn, master: master, limits: limits,
		state: make(chan wire.Frame, pendingStateFrames), ackDue: wake.NewSignal(),
	}
	defer limits.close()
	// The master's service starts once this slave is in sync, and must have these offsets and limits by then.
	if err := cmp.Or(c.sendCommits(), limits.sendIfDue(time.Now())); err != nil {
		return err
	}
	attempt := ctx
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	var parts sync.WaitGroup
	for _, run := range []func(context.Context) error{c.read, c.applyState, c.acknowledge, c.forwardCommits, c.watchLosses, c.watchState, limits.run} {
		parts.Go(func() { end(run(ctx)) })
	}
	<-ctx.Done()
	if attempt.Err() != nil {
		conn.Reject(errors.New("it is stopping, or executing a promote or resync command"))
	} else {
		conn.Reject(context.Cause(ctx))
	}
	conn.Close()
	parts.Wait()
	return context.Cause(ctx)
}

func (c *receiver) read(ctx context.Context) error {
	limit := max(c.store.spool.SegmentBytes(), maxControlFrame)
	for {
		f, err := c.conn.Receive(limit)
		if err == nil {
			err = c.handle(ctx, f)
		}
		if err != nil {
			return err
		}
	}
}

func (c *receiver) handle(ctx context.Context, f wire.Frame) error {
	sp := c.store.spool
	switch f.Type {
	case wire.Log, wire.LogToDamage:
		err := c.appendLog(f)
		commitErr := sp.Commit(min(f.B, sp.End())) // a full store can delete only what is committed
		c.ackDue.Notify()
		if err != nil {
			return fmt.Errorf("this slave cannot store records; check its disk and free space: %w", err)
		}
		return commitErr
	case wire.State, wire.Retained:
		if f.A > sp.End() {
			return fmt.Errorf("%w: state for offset %d, but the log ends at %d", wire.ErrBadFrame, f.A, sp.End())
		}
		f.Payload = bytes.Clone(f.Payload)
		select {
		case c.state <- f:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	case wire.Tombstones:
		tombstones, err := wire.DecodeJSON[[]spool.Tombstone](f)
		if err != nil {
			return err
		}
		return sp.ApplyTombstones(tombstones)
	case wire.Heartbeat:
		return c.heartbeat(f)
	case wire.Peers:
		return c.savePeers(f)
	case wire.Limits, wire.Profile:
		return c.limits.receive(f)
	}
	return f.Unexpected()
}

func (c *receiver) heartbeat(f wire.Frame) error {
	if len(f.Payload) != 1 {
		return f.Unexpected()
	}
	r, sp, flags := c.slave.r, c.store.spool, wire.Flags(f.Payload[0])
	// A listed slave that is catching up after a reconnect lacks only uncommitted records.
	promotable := flags&wire.Listed != 0 && (r.promotable() || flags&wire.InSync != 0)
	r.delisted.Store(!promotable)
	if err := r.meta.update(func(m *meta) { m.Promotable, m.Dispensable = promotable, flags&wire.Required == 0 }); err != nil {
		return err
	}
	state := Following
	if c.sequence.Load() == 0 {
		state = CatchingUp
	}
	c.slave.update(state, func(l *link) {
		l.end, l.inSync, l.stalled = f.B, flags&wire.InSync != 0, flags&wire.Stalled != 0
	})
	defer c.ackDue.Notify()
	return sp.Commit(min(f.A, sp.End()))
}

// savePeers adopts the master's list, so that the slaves find each other after a promotion.
func (c *receiver) savePeers(f wire.Frame) error {
	peers, err := wire.DecodeJSON[[]wire.Peer](f)
	if err != nil {
		return err
	}
	r := c.slave.r
	return r.meta.update(func(m *meta) {
		former := m.Peers
		m.Peers = slices.DeleteFunc(peers, func(p wire.Peer) bool { return p.ID == r.o.ID })
		m.addPeer(c.master)
		r.forgetClocks(former, m.Peers)
	})
}

// applyState applies state frames in order, each once the log before it is flushed.
func (c *receiver) applyState(ctx context.Context) (err error) {
	r, sp := c.slave.r, c.store.spool
	target := mirror.NewTarget(r.o.Store.FS, r.o.Store.Dir, c.store.standby.StateChanged)
	target.KeepManifest(sp.State())
	defer func() { err = errors.Join(err, target.Close()) }()
	for flushed := int64(0); ; {
		var f wire.Frame
		select {
		case f = <-c.state:
		case <-ctx.Done():
			return ctx.Err()
		}
		if f.Type == wire.Retained {
			if err := sp.RetainAs(f.Payload); err != nil {
				return err
			}
			continue
		}
		if flushed < f.A {
			if flushed, err = sp.FlushLocal(ctx); err != nil {
				return err
			}
		}
		if err := r.applyChunk(target.Apply, f.Payload); err != nil {
			return fmt.Errorf("this slave cannot store state files; check its disk and free space: %w", err)
		}
		if uint64(f.B) <= c.sequence.Load() {
			continue
		}
		if c.sequence.Load() == 0 {
			if err := r.stateRestored(); err != nil {
				return err
			}
			if err := r.meta.update(func(m *meta) { m.Incomplete = false }); err != nil {
				return err
			}
			c.slave.update(Following, func(*link) {})
		}
		c.sequence.Store(uint64(f.B))
		c.ackDue.Notify()
	}
}

// acknowledge flushes the log and reports the position, whenever something has arrived.
func (c *receiver) acknowledge(ctx context.Context) error {
	for r, joined := c.slave.r, false; c.ackDue.Wait(ctx); {
		flushed, err := c.store.spool.FlushLocal(ctx)
		if err != nil {
			return err
		}
		sequence := c.sequence.Load()
		r.noteProgress(c.store, sequence)
		if !joined && sequence > 0 { // a restored slave must not look restored after it has counted towards a commit
			joined = true
			_ = r.progress.save(true) // a failure only leaves the progress too low
			r.reportChange()
		}
		if err := c.conn.Send(wire.Frame{Type: wire.Ack, A: flushed, B: int64(sequence)}); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (c *receiver) forwardCommits(ctx context.Context) error {
	for wake.Sleep(ctx, commitsInterval) {
		if err := c.sendCommits(); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// watchLosses makes a slave join again once it needs a seed.
func (c *receiver) watchLosses(ctx context.Context) error {
	for wake.Sleep(ctx, lossInterval) {
		if sp := c.store.spool; sp.NeedsSeed() {
			return fmt.Errorf("this store lacks %s, and joins again for a new copy", sp.Lacks())
		}
	}
	return ctx.Err()
}

func (c *receiver) sendCommits() error {
	commits := c.store.standby.Commits()
	if len(commits) == 0 {
		return nil
	}
	return c.conn.Send(wire.Frame{Type: wire.Commits, Payload: commits})
}
