package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/sluicemq/sluice/internal/cluster/replica/classic"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
)

// acceptApache returns the function that serves an Apache slave, if its address is allowed.
func (r *Replica) acceptApache(conn net.Conn) (serve func(), err error) {
	from, m := sockets.AddrPort(conn.RemoteAddr()), r.master.Load()
	switch {
	case !slices.ContainsFunc(r.o.ApacheSlaves, func(p netip.Prefix) bool { return p.Contains(from.Addr().Unmap()) }):
		return nil, errors.New("it looks like an Apache slave, and its address is not in replication.classic_allow")
	case m == nil:
		return nil, errors.New("it looks like an Apache slave, and this replica is not the master")
	}
	return func() {
		_ = m.runSession(wire.Peer{ID: apacheID, Address: from.String()}, "", func(ctx context.Context, s *session) error {
			return classic.ServeSlave(ctx, conn, m.store.spool, r.log, func(offset int64) {
				m.set.acknowledge(s.member, position{offset, allSequences})
			})
		})
	}, nil
}

// followsApache reports whether this slave's master is Apache's. A store with epochs has been led by a
// Sluice master since, for example by this replica after the migration.
func (r *Replica) followsApache() bool { return r.o.FollowApache && len(r.meta.get().Epochs) == 0 }

// apacheMaster returns the addresses of the Apache master. One or both may be empty.
func (r *Replica) apacheMaster() masterHint {
	r.mu.Lock()
	defer r.mu.Unlock()
	hint := r.hint
	hint.replication = cmp.Or(r.settings.Master, hint.replication)
	return hint
}

// checkApacheStopped returns an error if this slave's Apache master accepts connections. It would
// not hand over, and producers that know it would go on sending to it.
func (r *Replica) checkApacheStopped(ctx context.Context, force bool) error {
	hint := r.apacheMaster()
	address := cmp.Or(hint.broker, hint.replication)
	if force || !r.followsApache() || address == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.silenceTimeout())
	defer cancel()
	if conn, err := r.o.Network.Dial(ctx, address); err == nil {
		_ = conn.Close() // nothing was sent
		return fmt.Errorf("the Apache master at %s is running and cannot hand over; stop it first", address)
	}
	return nil
}

// followApache follows an Apache master for one connection.
func (s *slave) followApache(ctx context.Context) error {
	r, hint := s.r, s.r.apacheMaster()
	if hint == (masterHint{}) {
		return errNoMaster
	}
	if r.store.Load().spool.End() == 0 {
		if err := r.meta.update(func(m *meta) { m.Incomplete = m.Incomplete || !m.Promotable }); err != nil {
			return err
		}
	}
	if err := r.store.Load().spool.State().Follow(); err != nil {
		return err
	}
	err := classic.Follow(ctx, classic.FollowOptions{
		Network: r.o.Network, Signer: r.o.Signer, Logger: r.log, HAAddress: hint.replication, BrokerAddress: hint.broker,
		FS: r.o.Store.FS, Dir: r.o.Store.Dir, Settings: r.o.Match, Spool: r.store.Load().spool,
		Restart: s.restartLog, Discard: r.meta.get().Seeding || s.resync.Load() != nil, SegmentBytes: r.o.Store.SegmentBytes,
		Changed:  func(name string) { r.store.Load().standby.StateChanged(name) },
		Progress: func(masterEnd int64, complete bool) { s.apacheProgress(hint, masterEnd, complete) },
	})
	switch {
	case errors.Is(err, classic.ErrDiverged):
		return needsOperator("%w; %s", err, resyncAdvice)
	case errors.Is(err, classic.ErrMismatch):
		return operatorError{err}
	}
	return fmt.Errorf("cannot follow the Apache master: %w", err)
}

// restartLog replaces the log by an empty one that begins at start. The store stays incomplete.
func (s *slave) restartLog(start int64) (*spool.Spool, error) {
	err := s.discard(func(o spool.Options) (*spool.Spool, error) { return spool.OpenEmptyAt(o, start) })
	if err == nil {
		err = s.r.meta.update(func(m *meta) { m.Seeding = false })
	}
	return s.r.store.Load().spool, err
}

// apacheProgress records how far the slave is. Apache keeps no in-sync set, so a slave counts as in sync
// from the moment at which it has caught up until it finds itself behind on a new connection.
func (s *slave) apacheProgress(master masterHint, masterEnd int64, complete bool) {
	behind := s.r.store.Load().spool.End() < masterEnd
	err := s.r.meta.update(func(m *meta) {
		m.Incomplete = m.Incomplete && !complete
		m.Promotable = complete || m.Promotable && !behind
	})
	if err == nil && complete && s.r.lacks() != "" {
		err = s.r.stateRestored()
	}
	if err != nil {
		s.r.log.Error("cannot save the slave's progress; retrying", "err", err)
	}
	state := CatchingUp
	if complete && err == nil {
		state = Following
	}
	s.update(state, func(l *link) {
		l.address, l.end, l.inSync = cmp.Or(master.replication, master.broker), masterEnd, state == Following
	})
}
