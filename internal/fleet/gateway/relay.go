package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// bucketsPerCall keeps the rows of a large table within a frame.
const bucketsPerCall = 8

// A relay makes the tables of enrollments of brokers and name servers converge. It watches each, merges its changes
// into a copy in memory, and passes them on. So the servers need not know each other, and any number of gateways can
// do this at once.
type relay struct {
	table   enroll.Table
	client  *remoting.Client
	changed wake.Signal
	running sync.WaitGroup

	mu    sync.Mutex
	peers map[string]*peer // by address
	heard map[string]bool  // the addresses with which a round has succeeded
}

// A peer is a server, for as long as one connection to it works.
type peer struct {
	wanted wake.Signal
	next   *round // has not begun; guarded by the relay's mutex
}

// A round leaves the relay and a peer with all that either knew when it began.
type round struct {
	done chan struct{}
	err  error
}

func newRound() *round { return &round{done: make(chan struct{})} }

func (r *round) end(err error) {
	r.err = err
	close(r.done)
}

// peerLocked returns the peer for an address. A new one begins with a round, and ends with the client at the latest.
func (r *relay) peerLocked(ctx context.Context, address string) *peer {
	if r.peers[address] == nil {
		p := &peer{wanted: wake.NewSignal(), next: newRound()}
		r.peers[address] = p
		r.running.Go(func() {
			err := r.serve(context.WithoutCancel(ctx), address, p)
			r.mu.Lock()
			defer r.mu.Unlock()
			delete(r.peers, address)
			p.next.end(err)
		})
		p.wanted.Notify()
	}
	return r.peers[address]
}

// follow makes a server a peer, and reports whether the relay has ever had its table.
func (r *relay) follow(ctx context.Context, address string) (heard bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.peerLocked(ctx, address)
	return r.heard[address]
}

// sync waits for a round with a server. Concurrent callers share one.
func (r *relay) sync(ctx context.Context, address string) error {
	r.mu.Lock()
	p := r.peerLocked(ctx, address)
	next := p.next
	r.mu.Unlock()
	p.wanted.Notify()
	select {
	case <-next.done:
		return next.err
	case <-ctx.Done():
		return fmt.Errorf("%s has not compared the table of enrollments yet: %w", address, context.Cause(ctx))
	}
}

// serve runs a peer's rounds until the connection ends.
func (r *relay) serve(ctx context.Context, address string, p *peer) error {
	conn, err := r.client.Conn(ctx, address)
	if err != nil {
		return err
	}
	r.running.Go(func() { p.watch(ctx, conn) })
	for supported := true; p.wanted.Wait(conn.Context()); {
		r.mu.Lock()
		current := p.next
		p.next = newRound()
		r.mu.Unlock()
		if supported {
			err = r.reconcile(ctx, conn)
		}
		if errors.Is(err, fleet.ErrUnsupported) { // Apache's server, or an older one that keeps its own table
			supported, err = false, nil
		}
		r.mu.Lock()
		r.heard[address] = r.heard[address] || err == nil
		r.mu.Unlock()
		current.end(err)
	}
	return fmt.Errorf("the connection to %s has ended", address)
}

// watch asks for a round whenever the peer's table changes.
func (p *peer) watch(ctx context.Context, conn *remoting.Conn) {
	var seen uint64
	for {
		resp, err := callExchange(ctx, conn, enroll.Exchange{Watch: &seen}, enroll.WatchTime+recordTimeout)
		if err != nil {
			return
		}
		if resp.Digest.Sum() != seen {
			p.wanted.Notify()
		}
		seen = resp.Digest.Sum()
	}
}

func (r *relay) reconcile(ctx context.Context, conn *remoting.Conn) error {
	theirs, err := callExchange(ctx, conn, enroll.Exchange{}, recordTimeout)
	if err != nil {
		return err
	}
	ours := r.table.Digest()
	defer r.spread(ours)
	for buckets := range slices.Chunk(ours.Differences(theirs.Digest), bucketsPerCall) {
		resp, err := callExchange(ctx, conn, enroll.Exchange{Rows: r.table.Rows(buckets), Buckets: buckets}, recordTimeout)
		if err == nil {
			err = r.table.Merge(resp.Rows)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// spread asks for a round with every peer if the table has changed.
func (r *relay) spread(before enroll.Digest) {
	if r.table.Digest() == before {
		return
	}
	r.changed.Notify()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.peers {
		p.wanted.Notify()
	}
}

// callExchange closes the connection after a failure, so that the next survey or tunnel begins again.
func callExchange(ctx context.Context, conn *remoting.Conn, req enroll.Exchange, timeout time.Duration) (*enroll.Exchanged, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	body, _ := json.Marshal(req) // the rows are valid JSON
	resp := new(enroll.Exchanged)
	if err := fleet.Caller(conn.Call).Decode(ctx, protocol.NewRequest(protocol.ExchangeEnrollments, nil, body), resp); err != nil {
		if !errors.Is(err, fleet.ErrUnsupported) {
			conn.Close()
		}
		return nil, fmt.Errorf("cannot exchange the table of enrollments with %s: %w", conn.RemoteAddr(), err)
	}
	return resp, nil
}
