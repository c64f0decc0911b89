package broker

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/internal/commands"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// lander stores what sidecars forward, each message once and by the usual rules of
// admission: it answers requests 7301 to 7303 (docs/contributing/extensions.md, "Idempotent produce").
type lander struct {
	commands *commands.Service
	*producePath
	brokerName string
	edges      *fleet.Table
	barrier    func() error // Replication.Barrier, or nil
}

func (l *lander) routes() remoting.Table {
	streams := &remoting.StreamFactory{New: func(c *remoting.Conn) remoting.Stream {
		return &landStream{lander: l, conn: c, contacts: l.edges.Tracker(), limiter: limiterOf(l.edges, c)}
	}}
	return remoting.Table{
		protocol.OpenLanding:  {Handler: handler.WithHeader(l.open)},
		protocol.LandMessages: {Stream: streams},
		protocol.TallyLanded:  {Handler: handler.WithHeader(l.tally), Limit: 8},
	}
}

// cursorOf names the cursor of a request. The guard has checked that its user has signed it, or its edge has sent it.
func cursorOf(c *remoting.Conn, req *protocol.Command, h *protocol.OpenLandingRequest) (landing.ID, error) {
	const maxSource = 1024
	if err := cmp.Or(message.ValidateTopic(h.Topic), cargo.CheckEdge(h.Edge)); err != nil {
		return landing.ID{}, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	user, _ := req.Fields.Get(signature.AccessKey)
	if len(user)+len(h.Source) > maxSource {
		return landing.ID{}, protocol.Errorf(protocol.InvalidParameter, "user and source have more than %d bytes", maxSource)
	}
	if id := access.EdgeOf(c); id != nil {
		return landing.EnrolledID(id.Origin(), h.Source), nil
	}
	return landing.IDOf(user, h.Edge, h.Source), nil
}

func (l *lander) open(ctx context.Context, c *remoting.Conn, req *protocol.Command, h *protocol.OpenLandingRequest) (*protocol.Command, error) {
	id, err := cursorOf(c, req, h)
	if err != nil {
		return nil, err
	}
	l.edges.Touch(hostID(c, h.Edge), edgePeer(c, req))
	if err := l.checkRelease(c, req, h); err != nil {
		return nil, err
	}
	if err := limiterOf(l.edges, c).Check(); err != nil { // before the edge uploads a batch
		return nil, err
	}
	var claim protocol.OpenLandingResponse
	former, given := req.Fields.Get(protocol.FieldFormerCursor)
	if given && string(former) != id.String() {
		if !id.MayRead(former) { // not logged: an edge that has joined again under a new id asks for it
			return nil, protocol.Errorf(protocol.NoPermission, "the cursor is that of another enrolled edge")
		}
		claim, err = l.cursors.Read(former)
	} else {
		claim, err = l.cursors.Claim(ctx, id)
	}
	if err == nil && l.barrier != nil {
		// Without new records the claim has waited for no slave, and a deposed master's cursor is out of date.
		err = l.barrier()
	}
	if err != nil {
		return nil, storeError(err)
	}
	claim.MaxBody = int32(min(l.maxMessage, math.MaxInt32))
	resp := protocol.NewResponse(protocol.Success, "", &claim, nil)
	resp.AddField(protocol.FieldDerives, "1")
	if err := l.backpressure(edgeQueueOf(c, h)); err != nil { // the cursor is still needed, to settle unknown outcomes and to find losses
		resp.AddField(fleet.FieldWait, protocol.AsError(err).Remark)
	}
	if given && claim.Next == 0 { // a wiped broker is in no route, and must not pass for another one at its address
		resp.AddField("bname", l.brokerName)
	}
	return resp, nil
}

// checkRelease returns an error if a request comes from an edge that is too old.
func (l *lander) checkRelease(c *remoting.Conn, req *protocol.Command, h *protocol.OpenLandingRequest) error {
	return l.edges.CheckRelease(hostID(c, h.Edge), func() fleet.Peer { return edgePeer(c, req) })
}

func edgeQueueOf(c *remoting.Conn, h *protocol.OpenLandingRequest) edgeQueue {
	return edgeQueue{hostID(c, h.Edge), h.Source, h.Topic}
}

// backpressure returns why an edge has to keep the messages of a queue for now, or nil.
func (l *lander) backpressure(q edgeQueue) error {
	err := l.unread.Admit(q.topic)
	if err == nil && l.admitForwarded != nil {
		err = l.admitForwarded(q.topic)
	}
	if errcode.ReasonOf(err) == errcode.ShortOfSpace {
		l.waiting.rejected(q)
	}
	return err
}

func (l *lander) tally(ctx context.Context, c *remoting.Conn, req *protocol.Command, h *protocol.TallyLandedRequest) (*protocol.Command, error) {
	id, err := cursorOf(c, req, &h.OpenLandingRequest)
	if err != nil {
		return nil, err
	}
	found, err := l.cursors.Tally(ctx, id, h)
	if err != nil {
		return nil, err
	}
	return protocol.NewJSONResponse(nil, &found)
}

// A landStream appends the requests of a connection in their order. Each burst waits for the disk on a
// goroutine of its own, so that the next are read meanwhile and share a flush.
type landStream struct {
	*lander
	conn     *remoting.Conn
	contacts fleet.Tracker
	limiter  *fleet.Limiter
	pace     fleet.Pace
	waiting  atomic.Int32
	burst    []landedRequest
}

// A landedRequest is a request that has been appended or rejected, and has no response yet.
type landedRequest struct {
	asked      *protocol.Command
	began, due time.Time
	landed     int
	end        int64
	err        error
}

// Up to maxJoined requests of up to maxJoinedBytes each are answered together.
const maxJoined, maxJoinedBytes = 128, 4 << 10

// maxLandWaits bounds those goroutines; beyond, the connection's reader waits itself.
const maxLandWaits = 32

// Request lands a request and sees to its answer.
func (s *landStream) Request(req *protocol.Command, w *remoting.Writer) {
	s.limiter.Hold(s.conn.Context(), &s.pace, len(req.Body))
	began := time.Now()
	u := unloading{lander: s.lander, conn: s.conn, req: req}
	var due time.Time
	err := s.limiter.Check()
	if err == nil {
		err = u.run()
		due = s.limiter.Charge(&s.pace, len(req.Body))
	}
	if errors.Is(err, spool.ErrFull) {
		s.lander.waiting.rejected(edgeQueueOf(s.conn, &u.header.OpenLandingRequest))
	} else if u.landed > 0 {
		s.lander.waiting.delivered(edgeQueueOf(s.conn, &u.header.OpenLandingRequest), u.born)
	}
	if u.last.Cursor != (landing.ID{}) { // the header is valid
		s.contacts.Touch(hostID(s.conn, u.header.Edge), began, func() fleet.Peer { return edgePeer(s.conn, req) })
	}
	if u.landed > 0 {
		s.contacts.Count(u.landed, len(req.Body))
	}
	alone := due.After(began) || len(req.Body) > maxJoinedBytes
	if alone {
		s.Flush(w)
	}
	asked := &protocol.Command{Opaque: req.Opaque, Coding: req.Coding, Flag: req.Flag}
	s.burst = append(s.burst, landedRequest{asked, began, due, u.landed, u.end, err})
	if alone || len(s.burst) == maxJoined {
		s.Flush(w)
		_ = w.Drain() // the next request may wait
	}
}

// Flush has the requests since the last call answered in one write.
func (s *landStream) Flush(w *remoting.Writer) {
	burst := s.burst
	s.burst = nil
	waits := slices.ContainsFunc(burst, func(r landedRequest) bool { return r.end > 0 || r.due.After(r.began) })
	if waits && s.waiting.Load() < maxLandWaits {
		s.waiting.Add(1)
		if s.conn.Go(func(context.Context) {
			defer s.waiting.Add(-1)
			frames := s.appendResponses(nil, burst)
			_ = s.conn.Write(func(dst []byte) []byte { return append(dst, frames...) }) // who is gone asks for the cursor
		}) {
			return
		}
		s.waiting.Add(-1)
	}
	w.Buf = s.appendResponses(w.Buf, burst)
}

// appendResponses returns once the messages are durable and the edge's rate allows the responses.
func (s *landStream) appendResponses(dst []byte, burst []landedRequest) []byte {
	for _, r := range burst {
		resp := s.outcome(r.began, r.landed, r.end, r.err)
		s.limiter.Wait(s.conn.Context(), r.due)
		dst = remoting.AppendResponse(dst, r.asked, s.limiter.Announce(resp))
	}
	return dst
}

// outcome is the answer to a request, once the log is durable up to end. err is why no more landed.
func (l *lander) outcome(began time.Time, landed int, end int64, err error) *protocol.Command {
	if landed > 0 {
		if flushErr := commit.WaitForResponse(context.Background(), l.spool, end, commit.AsConfigured); flushErr != nil {
			landed, err = 0, flushErr
		}
		l.counters.SendLatency.Add(time.Since(began), landed)
	}
	h := &protocol.LandMessagesResponse{Landed: int32(landed), RetryAfter: retryAfter(err).Milliseconds()}
	if err == nil {
		return protocol.NewResponse(protocol.Success, "", h, nil)
	}
	if !errors.Is(err, landing.ErrStale) && errcode.ReasonOf(err) != errcode.ShortOfSpace { // these only wait
		l.counters.Refused.Add(1)
	}
	return errcode.Response(storeError(err), h)
}

// retryAfter is how long an edge should keep its bytes to itself after a refusal by the store.
func retryAfter(err error) time.Duration {
	switch {
	case errors.Is(err, spool.ErrStalled), errors.Is(err, spool.ErrSuspended):
		return time.Second
	case errors.Is(err, spool.ErrFull), errors.Is(err, spool.ErrDisk), errors.Is(err, spool.ErrBroken):
		return 5 * time.Second
	}
	return 0
}
