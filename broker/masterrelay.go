package broker

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// maxTunnels bounds the client connections that a Standby relays at once. The master closes idle tunnels.
	maxTunnels = 512
	// smallFrame is the largest frame from the master that takes no share of masterRelay.memory.
	smallFrame = 8 << 10
	// redialPause is how long a connection's requests are rejected at once after a failed dial.
	redialPause = 250 * time.Millisecond
	// tunnelClosed is added to tunnel.pending when the tunnel ends, and keeps it negative.
	tunnelClosed = math.MinInt64 / 2
)

// relayedCodes are the requests of producers and consumers that need a master. Forwarded batches are not among
// them: their sessions belong to one master.
var relayedCodes = []protocol.RequestCode{
	protocol.SendMessage, protocol.SendMessageV2, protocol.SendBatchMessage, protocol.SendReplyMessage, protocol.SendReplyMessageV2,
	protocol.EndTransaction, protocol.RecallMessage, protocol.ConsumerSendMsgBack, protocol.LockBatchMQ, protocol.UnlockBatchMQ,
	protocol.PopMessage, protocol.AckMessage, protocol.BatchAckMessage, protocol.ChangeMessageInvisibleTime,
	protocol.PeekMessage, protocol.Notification, protocol.PollingInfo,
}

// lookupCodes are the name server's requests that a sidecar serves.
var lookupCodes = []protocol.RequestCode{protocol.GetRouteInfoByTopic, protocol.GetBrokerClusterInfo, protocol.GetAllTopicListFromNameServer}

// NewRelay returns a server on Options.Listeners that serves nothing itself, for a sidecar that is no longer the
// master. It passes requests on through Replication.DialMaster, and the master checks the clients' rights.
func NewRelay(o Options) (*remoting.Server, error) {
	o.setDefaults()
	return remoting.NewServer(
		remoting.ServerOptions{Listeners: o.Listeners, TLS: o.TLS, TLSOnly: o.TLSOnly, OtherHosts: o.OtherHosts, Budget: o.Budget, Logger: o.Logger},
		relayRoutes(&o, slices.Concat(Codes(), lookupCodes)))
}

// A masterRelay passes requests on to the master, for clients whose routes are out of date. Each client
// connection gets a tunnel of its own, so requests keep their order, numbers and signatures. None is repeated.
type masterRelay struct {
	dial    func(context.Context, netip.AddrPort) (net.Conn, error)
	tunnels *semaphore.Weighted
	memory  *semaphore.Weighted // bytes of large frames from the master
	log     *slog.Logger
}

// relayRoutes returns the routes that relay some requests, or nil if there is no way to the master.
func relayRoutes(o *Options, codes []protocol.RequestCode) remoting.Table {
	if o.Replication.DialMaster == nil {
		return nil
	}
	relay := &masterRelay{
		dial: o.Replication.DialMaster, tunnels: semaphore.NewWeighted(maxTunnels), memory: semaphore.NewWeighted(remoting.DefaultMaxFrame), log: o.Logger,
	}
	streams := &remoting.StreamFactory{New: func(c *remoting.Conn) remoting.Stream { return &relayStream{masterRelay: relay, client: c} }}
	table := remoting.Table{}
	for _, code := range codes {
		table[code] = remoting.Route{Stream: streams}
	}
	return table
}

// findsMaster reports whether a request comes from Sluice's SDK or a forwarder. A rejection makes these look up
// the new master at once, which is better than a relay. Apache's Go client has another version.
func findsMaster(req *protocol.Command) bool {
	return req.Language == protocol.LanguageGo && req.Version == protocol.CurrentVersion
}

// A relayStream relays the requests of one client connection.
type relayStream struct {
	*masterRelay
	client   *remoting.Conn
	tunnel   atomic.Pointer[tunnel] // nil while there is none
	redialAt time.Time
}

// Request passes req on, or rejects it if it has certainly not reached a master.
func (s *relayStream) Request(req *protocol.Command, w *remoting.Writer) {
	switch {
	case !findsMaster(req) && (s.tunnel.Load().send(req) || s.open().send(req)):
	case slices.Contains(lookupCodes, req.RequestCode()): // only a lost connection makes clients try another name server
		s.client.Close()
	default:
		w.Buf = remoting.AppendResponse(w.Buf, req, slaveRejection(req.RequestCode()))
	}
}

// Flush writes out the requests. Their responses come through the tunnel's own goroutine.
func (s *relayStream) Flush(*remoting.Writer) {
	if t := s.tunnel.Load(); t != nil {
		t.write(func(out *bufio.Writer) error { return out.Flush() })
	}
}

// open returns a new tunnel, or nil. The client's connection is not read while it waits for a master.
func (s *relayStream) open() *tunnel {
	if time.Now().Before(s.redialAt) || !s.tunnels.TryAcquire(1) {
		return nil
	}
	master, err := s.dial(s.client.Context(), s.client.RemoteAddr())
	if err != nil {
		s.log.Debug("cannot relay a client to the master", "remote", s.client.RemoteAddr(), "err", err)
		s.redialAt = time.Now().Add(redialPause)
		s.tunnels.Release(1)
		return nil
	}
	t := &tunnel{master: master, out: bufio.NewWriter(master)}
	s.tunnel.Store(t)
	if !s.client.Go(func(ctx context.Context) { s.end(t, s.receive(ctx, t)) }) {
		s.end(t, remoting.ErrClosed)
	}
	return t
}

// end releases a tunnel. Requests without a response may have been executed, so the client loses its connection
// too, as it would have at the master.
func (s *relayStream) end(t *tunnel, cause error) {
	_ = t.master.Close()
	s.tunnel.CompareAndSwap(t, nil)
	s.tunnels.Release(1)
	if t.pending.Add(tunnelClosed) > tunnelClosed {
		s.log.Debug("lost the master with relayed requests in flight", "remote", s.client.RemoteAddr(), "err", cause)
		s.client.Close()
	}
}

// receive passes the master's frames to the client until either connection ends.
func (s *relayStream) receive(ctx context.Context, t *tunnel) error {
	defer context.AfterFunc(ctx, func() { _ = t.master.Close() })()
	for in := bufio.NewReader(t.master); ; {
		if err := s.passFrame(ctx, t, in); err != nil {
			return err
		}
	}
}

func (s *relayStream) passFrame(ctx context.Context, t *tunnel, in *bufio.Reader) error {
	length, err := in.Peek(4)
	if err != nil {
		return err
	}
	size := 4 + int64(binary.BigEndian.Uint32(length))
	if size > remoting.DefaultMaxFrame {
		return fmt.Errorf("%w: %d bytes", remoting.ErrTooLarge, size)
	}
	if size > smallFrame {
		if err := s.memory.Acquire(ctx, size); err != nil {
			return err
		}
		defer s.memory.Release(size)
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(in, frame); err != nil {
		return err
	}
	var cmd protocol.Command
	if err := cmd.Decode(frame[4:]); err != nil {
		return err
	}
	if !cmd.IsResponse() {
		s.askClient(ctx, t, &cmd)
		return nil
	}
	t.pending.Add(-1)
	return s.client.WriteSized(len(frame), func(dst []byte) []byte { return append(dst, frame...) })
}

// askClient passes on a request of the master, such as the reply to a request message, and returns the response.
func (s *relayStream) askClient(ctx context.Context, t *tunnel, req *protocol.Command) {
	if req.IsOneWay() {
		_ = s.client.OneWay(req) // the master expects no outcome
		return
	}
	resp, err := s.client.Call(ctx, req)
	if err != nil {
		resp = protocol.NewResponse(protocol.SystemError, err.Error(), nil, nil)
	}
	t.write(func(out *bufio.Writer) error {
		_, err := out.Write(remoting.AppendResponse(nil, req, resp))
		return errors.Join(err, out.Flush())
	})
}

// A tunnel is the connection to the master for one client connection.
type tunnel struct {
	master  net.Conn
	pending atomic.Int64 // requests that await a response

	writing longlock.Mutex
	out     *bufio.Writer
}

// send queues a request. It returns false, and sends nothing, if t is nil or has ended.
func (t *tunnel) send(req *protocol.Command) bool {
	responses := int64(1)
	if req.IsOneWay() {
		responses = 0
	}
	if t == nil || t.pending.Add(responses) < 0 {
		return false
	}
	t.write(func(out *bufio.Writer) error {
		withoutBody := *req // a large body is not copied
		withoutBody.Body = nil
		header := withoutBody.AppendTo(out.AvailableBuffer())
		binary.BigEndian.PutUint32(header, uint32(len(header)-4+len(req.Body)))
		_, _ = out.Write(header) // the next write repeats an error
		_, err := out.Write(req.Body)
		return err
	})
	return true
}

// write runs f with a deadline, and ends the tunnel if it fails.
func (t *tunnel) write(f func(*bufio.Writer) error) {
	t.writing.Lock()
	defer t.writing.Unlock()
	if t.master.SetWriteDeadline(time.Now().Add(remoting.DefaultWriteTimeout)) != nil || f(t.out) != nil {
		_ = t.master.Close()
	}
}
