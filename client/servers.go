package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// maxServers bounds the table. A full one starts again, because all of its content is learned again.
	maxServers = 4096
	// minPingInterval is the least time between two pings of a hung server.
	minPingInterval = time.Second
	// How long messages that any queue suits avoid a broker after a send to it has failed or timed out.
	pauseAfterFailure = time.Second
	pauseAfterTimeout = 10 * time.Second
)

var errHung = fmt.Errorf("%w: %w: the server has not responded since an earlier request timed out", ErrUnavailable, ErrNotSent)

// A serverTable has the health and the capabilities of each broker and name server, by address. Client.Call fills
// it. Sends, look-ups and rebalances read it to pass over a server, which they never do when they have no other.
type serverTable struct {
	mu     sync.RWMutex
	byAddr map[string]*server
}

// A server is what the client knows of one address. It is safe for concurrent use.
type server struct {
	responses atomic.Int64
	hung      atomic.Bool // a request timed out, and no response has come since it was made
	pinging   atomic.Bool
	version   atomic.Int32 // of its last response; 0 if unknown

	// storesRetries says that the server is Apache's, or that it ignored the numbers of the last send that it stored.
	storesRetries atomic.Bool

	lastSend    atomic.Int64              // how long the last send took that was stored or timed out, as a time.Duration
	pausedUntil atomic.Pointer[time.Time] // see pauseAfterFailure; nil after a stored send
}

// server returns the entry of an address that a route or the options name.
func (c *Client) server(addr string) *server {
	t := &c.servers
	addr = c.names.locate(addr)
	t.mu.RLock()
	s := t.byAddr[addr]
	t.mu.RUnlock()
	if s != nil {
		return s
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byAddr == nil || len(t.byAddr) >= maxServers {
		t.byAddr = make(map[string]*server)
	}
	if t.byAddr[addr] == nil {
		t.byAddr[addr] = new(server)
	}
	return t.byAddr[addr]
}

// forgetVersions follows a closed connection, after which another release may listen at an address.
func (t *serverTable) forgetVersions() {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, s := range t.byAddr {
		s.version.Store(0)
	}
}

func (s *server) recordResponse(resp *protocol.Command) {
	s.version.Store(resp.Version)
	if resp.Language == protocol.LanguageJava {
		s.storesRetries.Store(true)
	}
	s.responses.Add(1)
	s.hung.Store(false)
}

// recordSilence marks the server as hung, unless it has responded since its count of responses was before.
func (s *server) recordSilence(before int64) {
	if s.responses.Load() == before {
		s.hung.Store(true)
	}
}

// recordSend records an attempt to send. A broker whose disk hangs responds to all other requests.
func (s *server) recordSend(took time.Duration, err error) {
	switch {
	case err == nil:
		s.lastSend.Store(int64(took))
		s.pausedUntil.Store(nil)
	case isTimeout(err):
		s.lastSend.Store(int64(max(2*took, pauseAfterTimeout))) // it would have taken longer
		s.pausedUntil.Store(new(time.Now().Add(pauseAfterTimeout)))
	case retryable(err) && !errors.Is(err, context.Canceled):
		if until, old := time.Now().Add(pauseAfterFailure), s.pausedUntil.Load(); old == nil || old.Before(until) {
			s.pausedUntil.Store(&until)
		}
	}
}

func (s *server) paused() bool {
	until := s.pausedUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// isTimeout reports whether a request, or the attempt to connect for it, has run out of time.
func isTimeout(err error) bool {
	cause, ok := errors.AsType[net.Error](err)
	return errors.Is(err, remoting.ErrTimeout) || ok && cause.Timeout()
}

// isHung reports whether a server is hung. If so, it pings the server in the background, so that no caller has to
// risk a request to notice its recovery.
func (c *Client) isHung(addr string) bool {
	s := c.server(addr)
	if !s.hung.Load() {
		return false
	}
	if !s.pinging.Swap(true) {
		go c.awaitRecovery(addr, s)
	}
	return true
}

// awaitRecovery pings a hung server once.
func (c *Client) awaitRecovery(addr string, s *server) {
	defer s.pinging.Store(false)
	began := time.Now()
	_, err := c.ping(c.closing, addr)
	if err != nil || time.Since(began) >= minPingInterval {
		// The whole server was silent, so its next response shows that it accepts sends again.
		s.recordSend(0, nil)
	}
	if err != nil {
		wake.Sleep(c.closing, minPingInterval)
	}
}

// ping makes a request that has no effect. Any response shows the server's health and version, even a denial.
func (c *Client) ping(ctx context.Context, addr string) (*protocol.Command, error) {
	request := c.routeRequest(DefaultTopic, 0, 0) // Apache's name server 4 ignores the requests of brokers
	if !slices.Contains(c.names.Addrs, c.names.locate(addr)) {
		body, err := protocol.Marshal(&protocol.HeartbeatData{
			ClientID: c.id, ProducerDataSet: []protocol.ProducerData{}, ConsumerDataSet: []protocol.ConsumerData{},
		})
		if err != nil {
			return nil, fmt.Errorf("cannot encode the heartbeat: %w", err)
		}
		request = protocol.NewRequest(protocol.Heartbeat, nil, body)
	}
	return c.Call(ctx, addr, request)
}

// briefly returns the context of a request whose response hardly matters. It is canceled after a second, and has no
// deadline: a server that is silent for so short a time must not count as hung.
func briefly(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(time.Second, cancel)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

type skipHungKey struct{}

// skippingHung returns a context whose calls to a hung server fail at once with errHung. It is for work that
// involves several servers and is repeated until it is complete.
func skippingHung(ctx context.Context) context.Context {
	return context.WithValue(ctx, skipHungKey{}, true)
}

func skipsHung(ctx context.Context) bool { return ctx.Value(skipHungKey{}) != nil }
