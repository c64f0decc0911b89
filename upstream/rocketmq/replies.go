package rocketmq

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/upstream/forward"
)

const (
	// maxRequesters bounds the clients that wait for replies. Each has a connection to every broker that
	// received its requests.
	maxRequesters = 256
	// requesterGrace is how long an admitted client counts as connected without being found. A client
	// that has sent no heartbeat is found only once its request is stored.
	requesterGrace = time.Second
	// replyWindow is how long after a client's last forwarded request its replies are relayed.
	replyWindow = 5 * time.Minute
	// requesterHeartbeat keeps a registration alive; brokers drop it after two minutes.
	requesterHeartbeat = 30 * time.Second
)

var errTooManyRequesters = fmt.Errorf("%d other clients already wait for replies", maxRequesters)

// RelayReplies passes replies to forwarded requests on to local clients. find returns the
// connection of the client with an id, or false if it is not connected.
func (s *Driver) RelayReplies(find func(clientID string) (forward.Requester, bool)) {
	s.replies.mu.Lock()
	defer s.replies.mu.Unlock()
	s.replies.find = find
}

// ExpectReplies reserves a place for a local client that is about to store a request, or returns why
// its replies cannot be relayed. It does not wait for the network.
func (s *Driver) ExpectReplies(clientID string) error {
	if err := s.replies.recentDenial(); err != nil {
		return err
	}
	return s.replies.admit(clientID)
}

// A replyRelay registers local clients at upstream brokers. A broker pushes a reply over the
// connection that has sent a heartbeat with the requester's id, and keeps one id per connection,
// so each requester gets a connection of its own.
type replyRelay struct {
	options remoting.ClientOptions // of those connections
	group   string
	logger  *slog.Logger
	workers sync.WaitGroup

	mu            sync.Mutex
	ctx           context.Context // of run; nil while that is not running
	find          func(clientID string) (forward.Requester, bool)
	registrations map[registrationKey]*registration
	admitted      map[string]time.Time // the last request of each client that holds a place
	denial        error                // why a broker denied the last heartbeat; nil after a success
	deniedAt      time.Time
}

type registrationKey struct{ clientID, broker string }

// A registration is one requester at one broker. replyRelay.mu guards registered and lastRequest.
type registration struct {
	registrationKey
	remote      *remoting.Client
	stop        context.CancelFunc // ends the connection and the heartbeats
	registered  bool               // the open connection has sent a heartbeat
	lastRequest time.Time
}

// run keeps the connections until ctx ends.
func (r *replyRelay) run(ctx context.Context) error {
	r.mu.Lock()
	r.ctx, r.registrations = ctx, map[registrationKey]*registration{}
	r.mu.Unlock()
	<-ctx.Done()
	r.mu.Lock()
	r.ctx = nil
	r.mu.Unlock()
	r.workers.Wait()
	return nil
}

// register makes the senders of the requests among ms known to a broker. A failure is only logged,
// because a request must be forwarded like any other message.
func (r *replyRelay) register(ctx context.Context, broker string, ms []message.Message) {
	var seen map[string]bool
	for i := range ms {
		if !bytes.Contains(ms[i].Properties, []byte(message.PropertyReplyToClient)) {
			continue
		}
		id, _ := ms[i].Property(message.PropertyReplyToClient)
		if seen[id] {
			continue
		}
		if seen == nil {
			seen = map[string]bool{}
		}
		seen[id] = true
		g, err := r.unregistered(registrationKey{id, broker})
		if g != nil {
			err = r.heartbeat(ctx, g)
		}
		if err != nil {
			r.logger.Warn("cannot register a client for replies; forwarding its requests anyway", "client", id, "broker", broker, "err", err)
			return // further attempts could each take a whole timeout
		}
	}
}

// admit gives a client one of the maxRequesters places, or renews its place.
func (r *replyRelay) admit(clientID string) error {
	if r.tryAdmit(clientID) {
		return nil
	}
	r.releaseUnused()
	if r.tryAdmit(clientID) {
		return nil
	}
	return errTooManyRequesters
}

func (r *replyRelay) tryAdmit(clientID string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.admitted[clientID]; !known && len(r.admitted) >= maxRequesters {
		return false
	}
	r.admitted[clientID] = time.Now()
	return true
}

// releaseUnused frees the places and connections of clients that have left or whose reply window has passed.
func (r *replyRelay) releaseUnused() {
	r.mu.Lock()
	unused := maps.Clone(r.admitted)
	r.mu.Unlock()
	maps.DeleteFunc(unused, func(id string, last time.Time) bool {
		_, connected := r.requester(id)
		return time.Since(last) < requesterGrace || connected && time.Since(last) < replyWindow
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.admitted, func(id string, last time.Time) bool { return unused[id].Equal(last) })
	for key, g := range r.registrations {
		if _, ok := r.admitted[key.clientID]; !ok {
			r.closeLocked(g)
		}
	}
}

// recentDenial returns why a broker denied a registration, until the next attempt is overdue.
func (r *replyRelay) recentDenial() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.denial == nil || time.Since(r.deniedAt) > 2*requesterHeartbeat {
		return nil
	}
	return r.denial
}

// abandon ends the heartbeats that wait for a broker that has been replaced.
func (r *replyRelay) abandon(broker string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, g := range r.registrations {
		if key.broker == broker {
			g.remote.Abandon(broker) // OnClose follows on another goroutine
		}
	}
}

// unregistered notes a request, and returns its sender's registration if that needs a heartbeat.
func (r *replyRelay) unregistered(key registrationKey) (*registration, error) {
	if _, connected := r.requester(key.clientID); !connected {
		return nil, nil
	}
	if err := r.admit(key.clientID); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.registrations[key]
	switch {
	case r.ctx == nil:
		return nil, errors.New("the upstream is not running")
	case g == nil:
		g = r.openLocked(key)
	}
	g.lastRequest = time.Now()
	if g.registered {
		return nil, nil
	}
	return g, nil
}

func (r *replyRelay) requester(clientID string) (forward.Requester, bool) {
	r.mu.Lock()
	find := r.find
	r.mu.Unlock()
	if find == nil {
		return nil, false
	}
	return find(clientID)
}

func (r *replyRelay) openLocked(key registrationKey) *registration {
	g, o := &registration{registrationKey: key}, r.options
	o.Table = remoting.Table{protocol.PushReplyMessageToClient: {
		Handler: func(ctx context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
			return r.relay(ctx, key.clientID, req)
		},
	}}
	o.OnClose = func(*remoting.Conn) {
		r.mu.Lock()
		defer r.mu.Unlock()
		g.registered = false
	}
	g.remote = remoting.NewClient(o)
	r.registrations[key] = g
	ctx, cancel := context.WithCancel(r.ctx)
	g.stop = cancel
	r.workers.Go(func() { _ = g.remote.Run(ctx) }) // a failure shows in the heartbeat
	r.workers.Go(func() { r.keepAlive(ctx, g) })
	return g
}

func (r *replyRelay) closeLocked(g *registration) {
	g.stop()
	if r.registrations[g.registrationKey] == g {
		delete(r.registrations, g.registrationKey)
	}
}

// keepAlive repeats the heartbeat until the requester has left or its reply window has passed.
func (r *replyRelay) keepAlive(ctx context.Context, g *registration) {
	for wake.Sleep(ctx, requesterHeartbeat) {
		if r.expire(g) {
			return
		}
		if err := r.heartbeat(ctx, g); err != nil {
			r.logger.Debug("cannot renew a client's registration for replies", "client", g.clientID, "broker", g.broker, "err", err)
		}
	}
}

// expire removes a registration that is no longer needed, and reports whether it did.
func (r *replyRelay) expire(g *registration) bool {
	_, connected := r.requester(g.clientID)
	r.mu.Lock()
	defer r.mu.Unlock()
	if connected && time.Since(g.lastRequest) < replyWindow {
		return false
	}
	r.closeLocked(g)
	return true
}

func (r *replyRelay) heartbeat(ctx context.Context, g *registration) error {
	body, err := protocol.Marshal(&protocol.HeartbeatData{
		ClientID: g.clientID, ProducerDataSet: []protocol.ProducerData{{GroupName: r.group}}, ConsumerDataSet: []protocol.ConsumerData{},
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, r.options.ConnectTimeout)
	defer cancel()
	resp, err := g.remote.Call(ctx, g.broker, protocol.NewRequest(protocol.Heartbeat, nil, body))
	if err == nil {
		err = resp.Err()
	} else {
		g.remote.CloseConns() // the connection may be dead
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if g.registered = err == nil; g.registered {
		r.denial = nil
	} else if resp != nil && (resp.ResponseCode() == protocol.NoPermission || resp.ResponseCode() == protocol.RequestCodeNotSupported) {
		r.denial, r.deniedAt = fmt.Errorf("broker %s does not let the sidecar register for replies: %w", g.broker, err), time.Now()
	}
	return err
}

// relay passes a reply on and returns the client's response, which the broker gives to the replier.
func (r *replyRelay) relay(ctx context.Context, clientID string, req *protocol.Command) (*protocol.Command, error) {
	var h protocol.PushReplyMessageRequest
	if err := req.DecodeHeader(&h); err != nil {
		return nil, err
	}
	requester, connected := r.requester(clientID)
	if !connected {
		return nil, protocol.Errorf(protocol.SystemError, "client %s is no longer connected to its sidecar", clientID)
	}
	ctx, cancel := context.WithTimeout(ctx, r.options.ConnectTimeout)
	defer cancel()
	resp, err := requester.Call(ctx, protocol.NewRequest(protocol.PushReplyMessageToClient, &h, req.Body))
	if err != nil {
		return nil, fmt.Errorf("cannot pass the reply to client %s: %w", clientID, err)
	}
	return protocol.NewResponse(resp.ResponseCode(), resp.Remark, nil, nil), nil
}
