package replica

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica/mirror"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/spool"
)

const (
	// logFrameBytes bounds a frame of records, unless a single record is larger.
	logFrameBytes  = 512 << 10
	seedFrameBytes = 256 << 10
	// chunksPerPass bounds the state that is sent between two frames of records.
	chunksPerPass = 16
	// maxControlFrame bounds lists of tombstones and of consumer offsets.
	maxControlFrame = 32 << 20
	// commitNoticeDelay is how soon a slave learns of a commit that no records follow.
	commitNoticeDelay = 5 * time.Millisecond
	retainedInterval  = time.Second
)

// A sender streams the store to one slave, and receives its acknowledgements.
type sender struct {
	m       *master
	spool   *spool.Spool
	session *session
	conn    *wire.Conn
	limits  *limitsExchange

	// sentLog and sentSequence are raised before the write, and bound what the slave may acknowledge.
	sentLog      atomic.Int64
	sentSequence atomic.Uint64

	// Only the sending goroutine uses these fields.
	buffer           []byte
	feed             *mirror.Feed  // nil until the slave's log has caught up
	waiting          *mirror.Chunk // taken from the feed, but ahead of the sent log
	tombstoneVersion uint64
	tombstones       map[spool.Tombstone]bool // sent
	peers            []wire.Peer
	retained         []byte
	retainedUnsent   bool
	retainedAt       time.Time
	retainedStart    int64
	lastLog          time.Time
	lastHeartbeat    time.Time
	toldCommitted    int64
	toldFlags        wire.Flags
}

// serveSlave streams to a slave until the connection or the epoch ends.
func (m *master) serveSlave(conn *wire.Conn, ours, theirs *wire.Hello) {
	err := m.runSession(theirs.Peer, theirs.Store, func(ctx context.Context, session *session) error {
		var parts sync.WaitGroup
		defer parts.Wait()
		defer context.AfterFunc(ctx, conn.Close)()
		conn.SetTimeout(m.r.silenceTimeout())
		parts.Go(func() { conn.KeepAlive(ctx, m.r.heartbeatInterval()) })
		s := &sender{m: m, spool: m.store.spool, session: session, conn: conn, limits: m.r.exchangeLimits(conn, theirs)}
		defer s.limits.close()
		offset, err := s.admit(ours, theirs)
		if err == nil {
			parts.Go(func() { session.end(s.receive()) })
			err = s.stream(ctx, offset)
		}
		if ctx.Err() == nil {
			conn.Reject(err)
		}
		session.end(err)
		conn.Close()
		return err
	})
	conn.Reject(err) // reaches a slave that got no session
}

// admit returns the log offset from which the slave continues, or wire.WantSeed.
func (s *sender) admit(ours, theirs *wire.Hello) (int64, error) {
	if err := checkRelease(theirs); err != nil {
		return 0, err
	}
	if err := checkSettings(theirs, ours); err != nil {
		return 0, err
	}
	// The slave is recorded before it can get anything, so that a restart of this master asks it for its term.
	if err := s.m.r.meta.update(func(m *meta) { m.addPeer(theirs.Peer) }); err != nil {
		return 0, err
	}
	if err := wire.SendJSON(s.conn, wire.Tombstones, s.spool.Tombstones()); err != nil {
		return 0, err
	}
	join, err := s.conn.Expect(wire.Join, maxControlFrame)
	if err != nil || join.A == wire.WantSeed {
		return wire.WantSeed, err
	}
	if shared, ok := wire.SharedEnd(ours, theirs); !ok || join.A < 0 || join.A > shared {
		return 0, fmt.Errorf("the slave claims to have the log up to %d, but shares it only up to %d", join.A, shared)
	}
	if _, _, err := s.spool.ReadRaw(nil, join.A, 1); err != nil {
		return 0, err
	}
	s.sentLog.Store(join.A)
	s.m.set.acknowledge(s.session.member, position{log: join.A})
	return join.A, nil
}

// receive handles the slave's frames until one is wrong or the connection ends.
func (s *sender) receive() error {
	acked := s.m.set.view(s.session.member).acked
	for {
		f, err := s.conn.Receive(maxControlFrame)
		if err != nil {
			return err
		}
		switch f.Type {
		case wire.Ack:
			next, sent := position{f.A, uint64(f.B)}, position{s.sentLog.Load(), s.sentSequence.Load()}
			if !sent.covers(next) || !next.covers(acked) {
				return fmt.Errorf("impossible acknowledgement of offset %d and change %d: sent were %d and %d, acknowledged %d and %d",
					next.log, next.sequence, sent.log, sent.sequence, acked.log, acked.sequence)
			}
			acked = next
			s.m.set.acknowledge(s.session.member, acked)
		case wire.Commits:
			s.m.mergeCommits(s.session.peer.ID, f.Payload)
		case wire.TakeOver:
			s.session.wantsRole.Store(true)
			s.m.takeOver.Notify()
		case wire.Limits, wire.Profile:
			if err := s.limits.receive(f); err != nil {
				return err
			}
		default:
			return f.Unexpected()
		}
	}
}

// stream sends everything from offset on, until ctx ends or something fails.
func (s *sender) stream(ctx context.Context, offset int64) error {
	defer func() {
		if s.feed != nil {
			s.feed.Close()
		}
	}()
	if offset == wire.WantSeed {
		if err := s.sendSeed(ctx); err != nil {
			return fmt.Errorf("cannot seed the slave: %w", err)
		}
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for ctx.Err() == nil {
		busy, err := s.sendPass()
		if err != nil {
			return err
		}
		if busy {
			continue
		}
		pause := s.m.r.heartbeatInterval()
		if s.toldCommitted < s.sentLog.Load() && time.Since(s.lastLog) < pause {
			pause = commitNoticeDelay
		}
		timer.Reset(pause)
		select {
		case <-s.session.more:
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

func (s *sender) sendSeed(ctx context.Context) error {
	w := bufio.NewWriterSize(seedWriter{s.conn}, seedFrameBytes)
	start, err := s.spool.WriteSeed(ctx, w)
	if err == nil {
		err = w.Flush()
	}
	if err != nil {
		return err
	}
	s.sentLog.Store(start)
	return s.conn.Send(wire.Frame{Type: wire.Seed})
}

type seedWriter struct{ conn *wire.Conn }

func (w seedWriter) Write(p []byte) (int, error) {
	for part := range slices.Chunk(p, seedFrameBytes) {
		if err := w.conn.Send(wire.Frame{Type: wire.Seed, Payload: part}); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// sendPass sends some of everything that is due, and reports whether more is.
func (s *sender) sendPass() (busy bool, err error) {
	now := time.Now()
	if err := s.limits.sendIfDue(now); err != nil {
		return false, err
	}
	// A slave whose disk is as full as the master's needs the space of a deleted segment at once.
	start, _, _ := s.spool.Extent()
	if now.Sub(s.retainedAt) >= retainedInterval || start != s.retainedStart {
		retained := s.spool.Retained()
		s.retainedUnsent = s.retainedUnsent || !bytes.Equal(retained, s.retained)
		s.retained, s.retainedAt, s.retainedStart = retained, now, start
	}
	// The bounds follow the cursors that permit them. A slave that is catching up gets them at once,
	// because it may need the space.
	stateBusy, err := s.sendState()
	if err == nil && s.retainedUnsent && !stateBusy && s.waiting == nil {
		s.retainedUnsent = false
		err = s.conn.Send(wire.Frame{Type: wire.Retained, Payload: s.retained})
	}
	if err != nil {
		return false, err
	}
	end := s.spool.End()
	if s.sentLog.Load() < end {
		s.lastLog = now
		if err := s.sendLog(); err != nil {
			return false, err
		}
	}
	caughtUp := s.sentLog.Load() >= end
	if caughtUp && s.feed == nil {
		s.feed, stateBusy = s.m.store.source.Attach(s.session.more.Notify), true
	}
	return stateBusy || !caughtUp || s.waiting != nil, s.sendHeartbeat(now)
}

func (s *sender) sendLog() error {
	if s.buffer == nil || cap(s.buffer) > 4*logFrameBytes {
		s.buffer = make([]byte, wire.HeaderSize, 64<<10)
	}
	offset := s.sentLog.Load()
	data, next, err := s.spool.ReadRaw(s.buffer[:wire.HeaderSize], offset, logFrameBytes)
	if err != nil {
		return err
	}
	s.buffer = data
	if err := s.sendTombstones(); err != nil {
		return err
	}
	s.sentLog.Store(next)
	s.toldCommitted = s.spool.Committed()
	return s.conn.SendInPlace(s.logFrameType(offset, next, len(data)-wire.HeaderSize), offset, s.toldCommitted, data)
}

// sendTombstones sends the new topic deletions. It is called after reading and before sending anything
// that may have followed one.
func (s *sender) sendTombstones() error {
	version := s.spool.TombstoneVersion()
	if s.tombstones != nil && version == s.tombstoneVersion {
		return nil
	}
	var fresh []spool.Tombstone
	all := map[spool.Tombstone]bool{}
	for _, t := range s.spool.Tombstones() {
		if all[t] = true; !s.tombstones[t] {
			fresh = append(fresh, t)
		}
	}
	if s.tombstones, s.tombstoneVersion = all, version; len(fresh) == 0 {
		return nil
	}
	return wire.SendJSON(s.conn, wire.Tombstones, fresh)
}

// sendState sends the changes of mirrored files that the sent log covers, and reports whether there are more.
func (s *sender) sendState() (more bool, err error) {
	if s.feed == nil {
		return false, nil
	}
	for range chunksPerPass {
		if s.waiting == nil {
			chunk, ok, err := s.feed.Next()
			if err != nil || !ok {
				return false, err
			}
			s.waiting = &chunk
		}
		chunk := s.waiting
		if chunk.LogEnd > s.sentLog.Load() {
			return false, nil
		}
		if err := s.sendTombstones(); err != nil {
			return false, err
		}
		s.waiting = nil
		s.sentSequence.Store(max(chunk.Sequence, s.sentSequence.Load()))
		if err := s.conn.Send(wire.Frame{Type: wire.State, A: chunk.LogEnd, B: int64(chunk.Sequence), Payload: chunk.Data}); err != nil {
			return false, err
		}
	}
	return true, nil
}

// sendHeartbeat tells the slave what has changed about it and its group, and at intervals anyway.
func (s *sender) sendHeartbeat(now time.Time) error {
	if peers := s.m.r.meta.get().Peers; !slices.Equal(peers, s.peers) {
		s.peers = peers
		if err := wire.SendJSON(s.conn, wire.Peers, peers); err != nil {
			return err
		}
	}
	flags, committed := s.m.set.view(s.session.member).flags, s.spool.Committed()
	commitDue := committed != s.toldCommitted && now.Sub(s.lastLog) >= commitNoticeDelay
	if flags == s.toldFlags && !commitDue && now.Sub(s.lastHeartbeat) < s.m.r.heartbeatInterval() {
		return nil
	}
	if err := s.sendTombstones(); err != nil {
		return err
	}
	s.toldFlags, s.toldCommitted, s.lastHeartbeat = flags, committed, now
	return s.conn.Send(wire.Frame{Type: wire.Heartbeat, A: committed, B: s.spool.End(), Payload: []byte{byte(flags)}})
}
