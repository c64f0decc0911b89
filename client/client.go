package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// ErrUnavailable is wrapped by errors of calls that got no answer: no
// connection, a broken one or a time-out. What the request asked for may have
// been done.
var ErrUnavailable = errors.New("no answer")

// A Client is one member of a cluster. All methods are safe for concurrent use.
// Create it with Connect, or with New and Run.
type Client struct {
	o      Options
	id     string
	logger *slog.Logger

	remote *remoting.Client
	names  *nameServers
	routes *routeTable
	keys   *message.UniqueKeys

	servers      serverTable
	slots        slotPool
	offsetTables singleflight.Group // requests for the offsets of a RocketMQ 4 broker, by address

	watch         *masterWatch
	masterChanged broadcast
	use           routeUse

	ns namespace

	members members // what heartbeats report

	closedProducers failureTally // errors of Producer.Close, which Close returns
	requests        sync.Map     // correlation id → chan *Message, for each running Producer.Request
	executing       sync.Map     // ids of the half messages whose local transactions have not ended

	disconnects atomic.Int64 // connections that have closed; a server may have restarted

	started    atomic.Bool
	closing    context.Context // ends when shutdown begins
	beginClose context.CancelFunc
	stopped    chan struct{} // closed when shutdown is complete
	result     error         // of the shutdown; valid once stopped is closed
}

// New checks o. It opens no connection and starts nothing.
func New(o Options) (*Client, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("client options: %w", err)
	}
	ip := localIP()
	c := &Client{
		o:      o,
		id:     ip.String() + "@" + o.InstanceName,
		logger: o.Logger,
		routes: newRouteTable(),
		keys:   newUniqueKeys(ip),

		ns:      namespace(o.Namespace),
		stopped: make(chan struct{}),
	}
	c.names = newNameServers(c)
	c.closing, c.beginClose = context.WithCancel(context.Background())
	connections := remoting.ClientOptions{
		ConnectTimeout: max(o.CallTimeout, remoting.DefaultConnectTimeout),

		TLS:     o.TLS,
		Unix:    slices.ContainsFunc(o.NameServers, isSocket),
		Network: o.Network,
		Signer:  o.Signer,
		Logger:  o.Logger,

		OnOutcome: o.OnOutcome,
	}
	c.watch = newMasterWatch(c, connections)
	connections.OnClose = c.connectionClosed
	connections.Table = remoting.Table{
		protocol.CheckTransactionState:       {Handler: c.checkTransaction},
		protocol.PushReplyMessageToClient:    {Handler: handler.WithHeader(c.receiveReply), Inline: true},
		protocol.NotifyConsumerIDsChanged:    {Handler: handler.WithHeader(c.membersChanged), Inline: true},
		protocol.ResetConsumerClientOffset:   {Handler: c.resetOffsets},
		protocol.GetConsumerStatusFromClient: {Handler: handler.WithHeader(c.consumerStatus)},
		protocol.GetConsumerRunningInfo:      {Handler: handler.WithHeader(c.runningInfo)},
		protocol.ConsumeMessageDirectly:      {Handler: handler.WithHeader(c.consumeDirectly)},
	}
	maps.Copy(connections.Table, o.Handlers)
	c.remote = remoting.NewClient(connections)
	return c, nil
}

// ID is the client id, ip@instanceName.
func (c *Client) ID() string { return c.id }

// Remote is the client's connections, for callers that keep several requests under way.
func (c *Client) Remote() *remoting.Client { return c.remote }

// Call sends a request to addr and returns its response, whatever its code. The
// deadline of ctx, or else Options.CallTimeout, is the time-out. A server that
// is going away is asked once more on a new connection. Errors wrap
// ErrUnavailable, and remoting.ErrNotSent when the request never left.
func (c *Client) Call(ctx context.Context, addr string, cmd *protocol.Command) (*protocol.Command, error) {
	ctx, cancel := withDefaultTimeout(ctx, c.o.CallTimeout)
	defer cancel()
	addr = c.names.locate(addr)
	server := c.server(addr)
	if server.hung.Load() && skipsHung(ctx) && c.isHung(addr) {
		return nil, fmt.Errorf("%s to %s: %w", cmd.RequestCode(), addr, errHung)
	}
	asked, responses := time.Now(), server.responses.Load()
	c.watch.waiting.Add(1)
	defer c.watch.waiting.Add(-1)
	resp, err := c.remote.Call(ctx, addr, cmd)
	if err == nil && resp.ResponseCode() == protocol.GoAway {
		resp, err = c.remote.Call(ctx, addr, cmd)
	}
	if err != nil {
		if state := c.stateError(); state != nil {
			return nil, fmt.Errorf("%s to %s: %w: %w: %w", cmd.RequestCode(), addr, state, ErrUnavailable, err)
		}
		if isTimeout(err) {
			server.recordSilence(responses)
		}
		// A host that lost its power answers nothing, and TCP would go on trying
		// for minutes: the next call gets a new connection. A caller's deadline began a
		// little before this call; a much shorter one says nothing about the host.
		if errors.Is(err, remoting.ErrTimeout) && time.Since(asked) >= c.o.CallTimeout*3/4 {
			c.remote.CloseConn(addr)
		}
		return nil, fmt.Errorf("%s to %s: %w: %w", cmd.RequestCode(), addr, ErrUnavailable, err)
	}
	server.recordResponse(resp)
	c.watch.responses.Add(1)
	return resp, nil
}

// CallOK is Call for requests that only Success answers well: any other code is
// returned as an error that wraps a *protocol.Error.
func (c *Client) CallOK(ctx context.Context, addr string, cmd *protocol.Command) (*protocol.Command, error) {
	resp, err := c.Call(ctx, addr, cmd)
	if err != nil {
		return nil, err
	}
	if err := responseError(resp); err != nil {
		return nil, fmt.Errorf("%s to %s: %w", cmd.RequestCode(), addr, err)
	}
	return resp, nil
}

// Queues returns the readable queues of a topic, sorted.
func (c *Client) Queues(ctx context.Context, topic string) ([]Queue, error) {
	route, err := c.Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	queues := make([]Queue, len(route.Read))
	for i, q := range route.Read {
		queues[i] = c.ns.unwrapQueue(q)
	}
	return queues, nil
}

// every calls f at once and then at each interval until ctx ends.
func every(ctx context.Context, interval time.Duration, f func(context.Context)) error {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		f(ctx)
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
		if err := ctx.Err(); err != nil { // a tick may be ready too
			return err
		}
	}
}

// ignoreCancelled drops the error that the end of ctx itself explains.
func ignoreCancelled(ctx context.Context, err error) error {
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil
	}
	return err
}

// withDefaultTimeout limits a context that has no deadline of its own.
func withDefaultTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, timeout)
}
