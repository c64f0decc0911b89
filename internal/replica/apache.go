package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/sluicemq/sluice/internal/replica/classic"
	"github.com/sluicemq/sluice/internal/replica/wire"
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

// followApache follows an Apache master for one connection.
func (s *slave) followApache(ctx context.Context) error {
	r := s.r
	r.mu.Lock()
	hint := r.hint
	if r.settings.Master != "" {
		hint.replication = r.settings.Master
	}
	r.mu.Unlock()
	if hint == (masterHint{}) {
		return errors.New("no master is known: set replication.master, or start one that registers at the name server")
	}

	restart := func(start int64) (*spool.Spool, error) {
		err := s.discard(func(o spool.Options) (*spool.Spool, error) { return spool.OpenEmptyAt(o, start) })
		if err == nil {
			err = r.meta.update(func(m *meta) { m.Seeding = false })
		}
		return r.store.Load().spool, err
	}
	if r.meta.get().Seeding || s.resync.Load() != nil {
		if _, err := restart(0); err != nil {
			return err
		}
	}
	if r.store.Load().spool.End() == 0 {
		if err := r.meta.update(func(m *meta) { m.Incomplete = m.Incomplete || !m.Promotable }); err != nil {
			return err
		}
	}
	err := classic.Follow(ctx, classic.FollowOptions{
		Network: r.o.Network, Signer: r.o.Signer, Logger: r.log, HAAddress: hint.replication, BrokerAddress: hint.broker,
		FS: r.o.Store.FS, Dir: r.o.Store.Dir, Settings: r.o.Match, Spool: r.store.Load().spool, Restart: restart,
		Changed: func(name string) { r.store.Load().standby.StateChanged(name) },
		Progress: func(masterEnd int64, complete bool) {
			state := CatchingUp
			if complete && r.meta.update(func(m *meta) { m.Incomplete, m.Promotable = false, true }) == nil {
				state = Following
			}
			s.update(state, func(l *link) { l.address, l.end, l.inSync = hint.replication, masterEnd, complete })
		},
	})
	switch {
	case errors.Is(err, classic.ErrDiverged):
		return needsOperator("%w; %s", err, resyncAdvice)
	case errors.Is(err, classic.ErrMismatch):
		return operatorError{err}
	}
	return fmt.Errorf("cannot follow the Apache master: %w", err)
}
