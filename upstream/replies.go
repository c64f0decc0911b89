package upstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// maxRequesters bounds the connections that are open for replies.
	maxRequesters = 256
	// replyWindow is how long after a client's last forwarded request its replies are relayed.
	replyWindow = 5 * time.Minute
	// requesterHeartbeat keeps a registration alive; brokers drop it after two minutes.
	requesterHeartbeat = 30 * time.Second
)

var errTooManyRequesters = fmt.Errorf("%d clients already wait for replies", maxRequesters)

// A Requester is the connection of a local client that waits for replies.
type Requester interface {
	Call(context.Context, *protocol.Command) (*protocol.Command, error)
}

// RelayReplies passes replies to forwarded requests on to local clients. find returns the
// connection of the client with an id, or false if it is not connected.
func (s *RocketMQ) RelayReplies(find func(clientID string) (Requester, bool)) {
	s.replies.mu.Lock()
	defer s.replies.mu.Unlock()
	s.replies.find = find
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
	find          func(clientID string) (Requester, bool)
	registrations map[registrationKey]*registration
}

type registrationKey struct{ clientID, broker string }

// A registration is one requester at one broker. replyRelay.mu guards registered and lastRequest.
type registration struct {
	registrationKey
	remote      *remoting.Client
	registered  bool // the open connection has sent a heartbeat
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
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.registrations[key]
	switch {
	case r.ctx == nil:
		return nil, errors.New("the upstream is not running")
	case g == nil && len(r.registrations) >= maxRequesters:
		return nil, errTooManyRequesters
	case g == nil:
		g = r.openLocked(key)
	}
	g.lastRequest = time.Now()
	if g.registered {
		return nil, nil
	}
	return g, nil
}

func (r *replyRelay) requester(clientID string) (Requester, bool) {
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
	r.workers.Go(func() { _ = g.remote.Run(ctx) }) // a failure shows in the heartbeat
	r.workers.Go(func() {
		defer cancel()
		r.keepAlive(ctx, g)
	})
	return g
}

// keepAlive repeats the heartbeat until the requester has left or its reply window has passed.
func (r *replyRelay) keepAlive(ctx context.Context, g *registration) {
	for {
		select {
		case <-time.After(requesterHeartbeat):
		case <-ctx.Done():
			return
		}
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
	delete(r.registrations, g.registrationKey)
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
	g.registered = err == nil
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
