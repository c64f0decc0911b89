package controller

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// pooledConnections is the number of idle connections to a voter: one for heartbeats and one for entries.
const pooledConnections = 2

var errSuperseded = errors.New("the leader or the voter's address has changed during the request")

// A transport is Raft's own, with retries where a failure would delay a fail-over. Raft tolerates duplicates.
type transport struct {
	*raft.NetworkTransport
	ctx   context.Context
	pause time.Duration
	// replicates reports whether this voter still leads in the term, and the server still belongs to the cluster.
	replicates func(term uint64, id raft.ServerID, address raft.ServerAddress) bool
	// supports reports whether this voter may vote for a log. Requests that pass that check go to screened.
	supports func(candidate position) bool
	screened chan raft.RPC
}

// AppendEntries repeats a request until the voter responds. Raft would back off for up to 10 s, and a voter
// that has just restarted would be of no use to the quorum for that long. Heartbeats back off only briefly.
func (t *transport) AppendEntries(id raft.ServerID, address raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	heartbeat := request.PrevLogEntry == 0 && len(request.Entries) == 0
	for {
		err := t.NetworkTransport.AppendEntries(id, address, request, response)
		// After a success Raft reads the server's entry without a lock, while a change of address may be writing it.
		// After an error it takes the lock, and repeats the request with the new address.
		if err == nil && len(request.Entries) > 0 && !t.replicates(request.Term, id, address) {
			return errSuperseded
		}
		if err == nil || heartbeat || !wake.Sleep(t.ctx, t.pause) || !t.replicates(request.Term, id, address) {
			return err
		}
	}
}

func (t *transport) RequestPreVote(id raft.ServerID, address raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse) error {
	if t.denial(request) != nil {
		return nil // not granted
	}
	return pastClosedConnections(func() error { return t.NetworkTransport.RequestPreVote(id, address, request, response) })
}

func (t *transport) RequestVote(id raft.ServerID, address raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse) error {
	if t.denial(request) != nil {
		return nil // not granted
	}
	return pastClosedConnections(func() error { return t.NetworkTransport.RequestVote(id, address, request, response) })
}

// pastClosedConnections repeats a request until it has had a new connection. Those in a follower's pool may
// date from before the other voter's restart, and each would cost a round of the election.
func pastClosedConnections(send func() error) (err error) {
	for range pooledConnections + 1 {
		if err = send(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
	}
	return err
}

// streams is Raft's share of the peer port. All its connections close when ctx ends.
type streams struct {
	ctx      context.Context
	local    raft.ServerAddress
	dial     func(ctx context.Context, store, address string) (net.Conn, error)
	accepted chan net.Conn
}

func (s *streams) Dial(target raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	store, address := splitStore(target)
	conn, err := s.dial(ctx, store, address)
	if err != nil {
		return nil, err
	}
	return s.own(conn), nil
}

// serve passes a connection to Raft, and returns when Raft has finished with it.
func (s *streams) serve(conn net.Conn) {
	owned := s.own(conn)
	select {
	case s.accepted <- owned:
		<-owned.released
	case <-s.ctx.Done():
	}
}

func (s *streams) Accept() (net.Conn, error) {
	select {
	case conn := <-s.accepted:
		return conn, nil
	case <-s.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (s *streams) Close() error   { return nil }
func (s *streams) Addr() net.Addr { return streamAddress(s.local) }

type streamAddress string

func (streamAddress) Network() string  { return "raft" }
func (a streamAddress) String() string { return string(a) }

func (s *streams) own(conn net.Conn) *stream {
	return &stream{Conn: conn, released: make(chan struct{}), stop: context.AfterFunc(s.ctx, func() { _ = conn.Close() })}
}

// A stream is a connection that Raft uses.
type stream struct {
	net.Conn
	stop     func() bool
	once     sync.Once
	released chan struct{} // closed when Raft closes the connection
}

func (s *stream) Close() error {
	s.stop()
	s.once.Do(func() { close(s.released) })
	return s.Conn.Close()
}
