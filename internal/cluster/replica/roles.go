package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// handOverTimeout is how long a slave waits for its master to stop serving.
const handOverTimeout = serviceStopTimeout + drainTimeout + 5*time.Second

// ErrAutoNeedsRestart rejects a change of the role that a running replica cannot make.
var ErrAutoNeedsRestart = errors.New("a change of the role to or from auto needs a restart")

type requestKind int

const (
	promote requestKind = iota
	demote
	resync
)

// A request is an operator's command to the goroutine of Run.
type request struct {
	kind  requestKind
	force bool
	// configured is the configured role that causes the request, if one does.
	configured Role
	done       chan error
}

// record saves the configured role together with its effect.
func (q *request) record(m *meta) {
	if q.configured != "" {
		m.Configured = q.configured
	}
}

// execute returns the result of a request. Once Run has taken it, it is completed whatever happens to ctx.
func (r *Replica) execute(ctx context.Context, req request) error {
	req.done = make(chan error, 1)
	select {
	case r.requests <- req:
	case <-ctx.Done():
		return ctx.Err()
	case <-r.stopped:
		return errors.New("the replica has stopped")
	}
	select {
	case err := <-req.done:
		return err
	case <-r.stopped:
		return errors.New("the replica has stopped")
	}
}

// Promote makes this replica the master. A live master hands its role over, which loses nothing.
// Otherwise the replica must have everything committed, as far as it can find out; force skips that check.
func (r *Replica) Promote(ctx context.Context, force bool) error {
	if r.elections != nil {
		return r.elections.claimOffice(ctx, force)
	}
	return r.execute(ctx, request{kind: promote, force: force})
}

// Resync discards a slave's store and copies the master's. It returns once the copy has begun. Without
// a master it fails and discards nothing.
func (r *Replica) Resync(ctx context.Context) error { return r.execute(ctx, request{kind: resync}) }

// Check reports whether Configure is likely to accept the settings. It changes nothing.
func (r *Replica) Check(ctx context.Context, next Settings) error {
	if (next.Role == Auto) != (r.elections != nil) {
		return ErrAutoNeedsRestart
	}
	s := r.slave.Load()
	if s == nil || next.Role != Master || r.currentSettings().Role == Master {
		return nil
	}
	if state, l, _ := s.view(); state == Following && l.conn != nil {
		return nil // the master will hand over
	}
	if err := r.checkApacheStopped(ctx, false); err != nil {
		return err
	}
	return r.checkPromotion(r.survey(ctx, false), false)
}

// Configure applies new settings. If the role changes, it returns once the new one is saved. After an
// error the old settings are in force.
func (r *Replica) Configure(ctx context.Context, next Settings) (err error) {
	if (next.Role == Auto) != (r.elections != nil) {
		return ErrAutoNeedsRestart
	}
	old := r.currentSettings()
	r.setSettings(next)
	switch next.Role {
	case old.Role:
	case Master:
		err = r.execute(ctx, request{kind: promote, configured: Master})
	default:
		err = r.execute(ctx, request{kind: demote, configured: Slave})
	}
	if err != nil {
		r.setSettings(old)
	}
	return err
}

func (r *Replica) setSettings(s Settings) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.settings = s
	if m := r.master.Load(); m != nil {
		m.set.setMinInSync(s.MinInSync)
	}
	r.retry.Notify()
}

// promoteAtStart promotes a slave whose configured role changed to master while it was stopped. The
// slave first gets time to reach a live master, which then hands over.
func (r *Replica) promoteAtStart(ctx context.Context) {
	for logged := false; ; logged = true {
		if r.currentSettings().Role != Master || r.meta.get().Configured == Master {
			return
		}
		err := r.execute(ctx, request{kind: promote, configured: Master})
		if err == nil || ctx.Err() != nil {
			return
		}
		if !logged {
			r.log.Error("cannot become the master as configured; staying a slave and retrying", "err", err)
		}
		wake.Sleep(ctx, r.silenceTimeout())
	}
}

// requestHandOver asks a connected master to step down, and waits until its connection has ended.
func (s *slave) requestHandOver(ctx context.Context, ended <-chan struct{}, force bool) error {
	state, l, _ := s.view()
	switch {
	case l.conn == nil:
		return s.r.checkApacheStopped(ctx, force)
	case !force && s.r.proveState() != "":
		return s.r.checkPromotion(nil, false)
	case state != Following && !force:
		return fmt.Errorf("this slave is still catching up with the master at %s; promote it once it is following", l.address)
	case state != Following:
		return s.r.checkPromotion(nil, true)
	}
	go func() { _ = l.conn.Send(wire.Frame{Type: wire.TakeOver}) }() // a failure ends the connection
	wake.SleepOr(ctx, handOverTimeout, ended)
	return ctx.Err()
}

// promote saves the master's role in a new term. The slave has stopped following.
func (r *Replica) promote(ctx context.Context, req *request) error {
	peers := r.survey(ctx, req.force)
	if err := errors.Join(ctx.Err(), r.checkPromotion(peers, req.force)); err != nil {
		return err
	}
	err := r.meta.update(func(m *meta) {
		req.record(m)
		m.LatestTerm++
		m.Role, m.Term, m.Promotable, m.InSync = Master, m.LatestTerm, false, nil
		// The new master waits for the replicas that are up, so that it does not begin without a copy.
		for _, peer := range peers {
			m.addPeer(peer.Peer)
			if !req.force && !r.o.Async && !peer.Incomplete && !slices.Contains(m.InSync, peer.ID) {
				m.InSync = append(m.InSync, peer.ID)
			}
		}
	})
	if err == nil {
		r.log.Warn("promoted to master", "term", r.meta.get().Term, "forced", req.force)
	}
	return err
}
