package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool"
)

// The pause between two searches for the master doubles between these bounds.
const (
	minRetryPause = 20 * time.Millisecond
	maxRetryPause = time.Second
)

var errNoMaster = errors.New("no master is known: set replication.master, or start one that registers at the name server")

// A slave is the time in which a replica follows.
type slave struct {
	r *Replica
	// resync is an operator's pending request to discard the store. The next join takes it.
	resync atomic.Pointer[request]
	relay  atomic.Pointer[relayTarget]

	mu      sync.Mutex
	state   State
	problem string
	link    link
	// joinedLast is true if the last attempt failed after it had joined a master. Its problem may recur, and
	// is reported until the slave follows again. Any other problem is solved once the slave joins.
	joinedLast bool
	// lostMaster is when the slave was last served, or began.
	lostMaster time.Time
}

// A link is a slave's view of its current master.
type link struct {
	conn    *wire.Conn // nil without a master, and for Apache's
	address string
	term    int64
	end     int64 // of the master's log
	inSync  bool
	stalled bool // the master cannot commit
}

// served reports whether the slave follows a master that can commit.
func (l *link) served() bool { return l.conn != nil && !l.stalled }

// follow follows masters until ctx ends or the replica is promoted.
func (r *Replica) follow(ctx context.Context) error {
	s := &slave{r: r, state: Searching, lostMaster: time.Now()}
	r.slave.Store(s)
	defer r.slave.Store(nil)
	defer s.failResync(errors.New("this replica has been elected or is stopping"))
	backoff := wake.Backoff{Min: minRetryPause, Max: maxRetryPause}
	for ctx.Err() == nil && r.meta.get().Role == Slave {
		// Nobody may be there to restart the process, and reopening checks the disk just as well.
		if r.elections != nil && errors.Is(r.store.Load().spool.Writable(), spool.ErrBroken) {
			r.closeStore()
		}
		if _, err := r.runningStore(Slave); err != nil {
			return err
		}
		r.markStarted()
		if r.elections != nil && r.elections.takeOffice() {
			return nil
		}
		began, term := time.Now(), r.meta.get().LatestTerm
		if err := s.supervise(ctx, backoff.Next()); err != nil {
			return err
		}
		if time.Since(began) > maxRetryPause+r.silenceTimeout() || r.meta.get().LatestTerm > term {
			backoff.Reset()
		}
	}
	return nil
}

// supervise runs one connection and the pause after it, and executes the operator's requests meanwhile.
func (s *slave) supervise(ctx context.Context, pause time.Duration) error {
	r := s.r
	attemptCtx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	stop := func() { cancel(); <-ended }
	defer stop()
	go func() {
		defer close(ended)
		s.disconnected(attemptCtx, s.attempt(attemptCtx))
	}()

	var timeout <-chan time.Time
	var retry, elected <-chan struct{}
	if r.elections != nil {
		elected = r.elections.elected
	}
	for running := (<-chan struct{})(ended); ; {
		select {
		case <-running:
			running, timeout, retry = nil, time.After(pause), r.retry
		case <-timeout:
			return nil
		case <-retry:
			return nil
		case <-elected:
			if _, l, _ := s.view(); l.conn == nil || l.term < r.elections.client.View().Record.LatestTerm() {
				return nil
			}
		case <-ctx.Done():
			return nil
		case req := <-r.requests:
			switch req.kind {
			case promote:
				if err := s.requestHandOver(ctx, ended, req.force); err != nil {
					req.done <- err
					continue
				}
				stop()
				req.done <- r.promote(ctx, &req)
				return nil
			case resync:
				stop()
				s.resync.Store(&req)
				return nil
			default:
				req.done <- r.meta.update(req.record)
			}
		}
	}
}

// attempt finds the master and follows it until the connection ends.
func (s *slave) attempt(ctx context.Context) error {
	if s.r.followsApache() {
		return s.followApache(ctx)
	}
	conn, ours, theirs, err := s.findMaster(ctx)
	if err != nil && s.r.o.FollowApache && s.resync.Load() != nil {
		return s.followApache(ctx) // the operator returns to an Apache master
	}
	if err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	var parts sync.WaitGroup
	defer parts.Wait()
	defer conn.Close()
	defer context.AfterFunc(ctx, conn.Close)()
	conn.SetTimeout(s.r.silenceTimeout())
	parts.Go(func() { conn.KeepAlive(ctx, s.r.heartbeatInterval()) })

	if err = s.join(conn, &ours, &theirs); err == nil {
		s.relayTo(ctx, &theirs)
		err = s.receive(ctx, conn, theirs.Peer, s.r.exchangeLimits(conn, &theirs))
	}
	if ctx.Err() == nil {
		conn.Reject(err)
	}
	end(err)
	return fmt.Errorf("master %s: %w", theirs.Address, err)
}

// findMaster returns a connection to the first replica that is the master of the latest term.
func (s *slave) findMaster(ctx context.Context) (conn *wire.Conn, ours, theirs wire.Hello, err error) {
	var failure error
	addresses, advice := s.r.addresses(), "; if the group has none, run 'sluice replica promote' on a slave"
	if s.r.elections != nil {
		addresses, advice = s.r.elections.masterAddresses(), ""
	}
	for _, address := range addresses {
		ours = s.r.hello()
		ours.Follow = true
		conn, theirs, err = s.r.dial(ctx, address, ours)
		if err == nil && theirs.Master && theirs.Term >= s.r.meta.get().LatestTerm {
			return conn, ours, theirs, nil
		}
		if err == nil {
			conn.Close()
			err = fmt.Errorf("%s is not the master%s", address, advice)
		}
		if failure == nil {
			failure = fmt.Errorf("cannot find the master: %w", err)
		}
	}
	if failure == nil && s.r.elections != nil {
		failure = errNoElection
	} else if failure == nil {
		failure = errNoMaster
	}
	return nil, ours, theirs, failure
}

// failResync ends a pending resync, if there is one.
func (s *slave) failResync(err error) {
	if req := s.resync.Swap(nil); req != nil {
		req.done <- fmt.Errorf("nothing was discarded: %w", err)
	}
}

// disconnected records why an attempt ended.
func (s *slave) disconnected(ctx context.Context, err error) {
	s.failResync(err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.joinedLast = s.link.address != ""
	if s.link.served() {
		s.lostMaster = time.Now()
	}
	if s.link.conn != nil {
		defer s.r.reportChange()
	}
	s.link, s.state = link{end: s.link.end}, Searching
	if ctx.Err() != nil {
		return
	}
	_, stopped := errors.AsType[operatorError](err)
	switch {
	case err.Error() == s.problem:
	case stopped:
		s.r.log.Error("replication has stopped", "err", err)
	default:
		s.r.log.Warn("not following a master; retrying", "err", err)
	}
	if s.problem = err.Error(); stopped {
		s.state = Stopped
	}
}

// update changes what the slave reports about itself.
func (s *slave) update(state State, change func(*link)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	served := s.link.served()
	if change(&s.link); s.link.served() != served {
		s.lostMaster = time.Now()
		s.r.reportChange()
	}
	if !s.joinedLast {
		s.problem = ""
	}
	if state == Following && s.state != Following {
		s.r.log.Info("following the master", "master", s.link.address)
		s.problem = ""
	}
	s.state = state
}

func (s *slave) view() (State, link, string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state, s.link, s.problem
}

// unserved returns how long the slave has had no master that can commit.
func (s *slave) unserved() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link.served() {
		return 0
	}
	return time.Since(s.lostMaster)
}

// leaveOlderMaster ends the connection to a master whose term is below the given one.
func (s *slave) leaveOlderMaster(term int64) {
	if _, l, _ := s.view(); l.conn != nil && l.term < term {
		l.conn.Close()
	}
}
