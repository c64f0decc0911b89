package mqtt

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// errOneByOne ends a batch after one message, whose outcome decides whether more may follow.
var errOneByOne = fmt.Errorf("%w: its first message was sent alone", forward.ErrRestart)

// headStart lets the messages that have waited for a new connection go before a trial that may close it again.
const headStart = time.Millisecond

// A request is the Publisher of a batch, and its only Request.
type request struct {
	d    *Driver
	ctx  context.Context
	t    *forward.Transfer
	flow *flow
	ms   []message.Message
	sent bool // Settle will be called
	// unsaved means that Send may have changed the table of topics.
	unsaved bool

	// Guarded by the connection's mu until Settle.
	slots      []forward.Slot // nil once they are settled
	dropped    []flight       // acknowledged, although nobody subscribes
	unanswered int
	answered   chan struct{} // closed when unanswered reaches 0; nil unless Wait waits
}

// Open implements forward.Driver.
func (d *Driver) Open(ctx context.Context, t *forward.Transfer) forward.Publisher {
	return &request{d: d, ctx: ctx, t: t}
}

func (r *request) Connect([]message.Message) (_ forward.Caps, err error) {
	r.flow, err = r.d.join(r.ctx, r.t.Source)
	return forward.Caps{Dedup: forward.DedupNone, Pipelined: true, Unlocked: true, Probes: true}, err
}

func (r *request) Prepare(ms []message.Message, slots []forward.Slot) (forward.Request, error) {
	r.ms, r.slots = ms, slots
	return r, nil
}

func (r *request) Close() {
	if r.ms = nil; r.flow != nil && !r.sent {
		r.d.leave(r.t.Source, r.flow)
	}
}

func (r *request) Explain(err error) error { return err }

// Send returns when all messages are in the connection's buffer.
func (r *request) Send() (n int, err error) {
	r.sent = true
	if r.t.Trial {
		err = r.d.trying.LockContext(r.ctx)
		if err != nil {
			return 0, err
		}
		defer r.d.trying.Unlock()
	}
	for {
		n, err = r.publishAll()
		if n > 0 || !r.lostConnectionToOthers(err) {
			return n, err
		}
		err = r.d.reconnect(r.ctx, r.flow)
		if err != nil {
			return 0, err
		}
	}
}

// lostConnectionToOthers reports whether the server has closed the connection at the messages of other sources, while this
// request waited for its turn. That is no failure of its source.
func (r *request) lostConnectionToOthers(err error) bool {
	_, waited := errors.AsType[*forward.StaleError](err)
	if !waited || r.ctx.Err() != nil {
		return false
	}
	c := r.flow.conn
	r.d.mu.Lock()
	defer r.d.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refused && r.flow.batches == 1 && !r.flow.failed.Load()
}

func (r *request) publishAll() (n int, err error) {
	for c := r.flow.conn; n < len(r.ms); n++ {
		if s := &r.slots[n]; s.Remembered && s.Stored() {
			continue
		} else if s.Remembered {
			return n + 1, forward.ErrAfterFailure
		}
		m, err := r.t.Export(&r.ms[n])
		if err != nil {
			return n, err
		}
		p, err := r.d.encode(m, &c.limits, r.d.Ledger().Local())
		if err != nil {
			return n, err
		}
		if r.t.Trial {
			err = r.runTrial(&p, n)
		} else {
			err = r.publish(&p, n)
		}
		if err != nil {
			return n, err
		}
		// While the server refuses a message, each attempt would let more of the later ones overtake it.
		if r.t.Retrying {
			return n + 1, errOneByOne
		}
	}
	return n, nil
}

// publish waits for room, and sends one message. After an error it is not sent.
func (r *request) publish(p *publication, slot int) error {
	c := r.flow.conn
	if err := c.turn.LockContext(r.ctx); err != nil {
		return err
	}
	defer c.turn.Unlock()
	return r.publishInTurn(p, slot)
}

// runTrial is publish for a trial. A close counts only if the server then accepts a connection, because a crash looks the same.
func (r *request) runTrial(p *publication, slot int) error {
	wake.Sleep(r.ctx, headStart)
	if err := r.publishAlone(p, slot); err != nil {
		return err
	}
	c := r.flow.conn
	c.mu.Lock()
	closed, ok := errors.AsType[*forward.ClosedError](r.slots[slot].Err)
	c.mu.Unlock()
	if ok && c.index == 0 {
		next, err := r.d.connected(r.ctx)
		closed.Tried = err == nil && next.server == c.server
	}
	return nil
}

// publishAlone sends a message as the only one on its connection, and waits for the outcome.
func (r *request) publishAlone(p *publication, slot int) error {
	c := r.flow.conn
	if err := c.reserve(r.ctx); err != nil {
		return &forward.StaleError{Err: err}
	}
	defer c.turn.Unlock()
	select {
	case <-c.closed:
		return &forward.ClosedError{Err: c.failure()}
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	case <-time.After(r.t.Idle):
	}
	began := time.Now()
	if err := r.publishInTurn(p, slot); err != nil {
		return err
	}
	_ = c.await(r.ctx, c.emptyLocked) // the slot has the outcome
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &r.slots[slot]
	if end, ok := errors.AsType[*disconnectError](s.Err); ok && end.code != codeFailure {
		s.Err = end.refusal(c, p.topic)
	} else if closed, ok := errors.AsType[*forward.ClosedError](s.Err); ok {
		closed.Err = fmt.Errorf("%w, after %d bytes to %q", closed.Err, p.size(), serverText(p.topic))
		closed.After = time.Since(began)
	}
	return nil
}

func (r *request) publishInTurn(p *publication, slot int) error {
	c, failed, full := r.flow.conn, false, false
	state := r.d.state.Load()
	if p.retain { // in the turn, which decides the order at the server
		r.unsaved, p.value = true, digestOf(p.topic, p.payload)
		p.superseded = !state.mayRetain(p)
		r.d.retaining.Notify()
	}
	if c.session.mayEcho(p.topic) {
		sum := p.value
		if !p.retain {
			sum = digestOf(p.topic, p.payload)
		}
		r.unsaved, p.echo = true, echoDigest(sum, p.id)
		state.changeTopic(p.topic, func(row *topicRow) { row.Echoed = true })
		state.echoes.awaitRoom(r.ctx)
	}
	err := c.await(r.ctx, func() bool {
		failed, full = r.flow.failed.Load(), full || len(c.flights) >= c.window
		return failed || c.publishLocked(p, r, slot)
	})
	switch {
	case err != nil: // a new connection may cure it
		return &forward.StaleError{Err: err}
	case failed:
		return forward.ErrAfterFailure
	case full:
		r.d.windowFull(c)
	}
	return nil
}

func (r *request) sentLocked(slot int) {
	r.unanswered++
	r.slots[slot].Status = forward.Unknown
}

func (r *request) resolvedLocked(f *flight, status forward.Status, err error) {
	if status == forward.Stored && f.value != 0 {
		r.d.state.Load().noteRetained(f.topic, f.value)
	}
	if r.slots == nil {
		return
	}
	switch end, disconnected := errors.AsType[*disconnectError](err); {
	case disconnected && forward.RetryAfter(err) > 0:
		err = &forward.SuspectError{Err: err, Settings: "the server's quota", Code: int(end.code)}
	case disconnected, forward.ClosedByPeer(err):
		err = &forward.ClosedError{Err: err}
	}
	r.slots[f.slot].Status, r.slots[f.slot].Err = status, err
	if status != forward.Stored {
		r.flow.failed.Store(true)
	} else if f.dropped && r.t.Source.Topic != forward.GapTopic { // gap records stay visible at the edge
		r.dropped = append(r.dropped, *f)
	}
	if r.unanswered--; r.unanswered == 0 && r.answered != nil {
		close(r.answered)
	}
}

func (r *request) Wait() {
	if r.unsaved {
		r.d.state.Load().flushOrLog()
	}
	c := r.flow.conn
	c.mu.Lock()
	answered := make(chan struct{})
	if r.answered = answered; r.unanswered == 0 {
		close(answered)
	}
	c.mu.Unlock()
	select {
	case <-answered:
	case <-r.ctx.Done():
	}
}

func (r *request) Settle() forward.Response {
	c := r.flow.conn
	c.mu.Lock()
	slots := r.slots
	r.slots = nil
	c.mu.Unlock()
	for i := range slots {
		if _, refused := errors.AsType[refusedError](slots[i].Err); refused {
			r.d.refusedOn(c, slots[i].Err)
		} else if slots[i].Status == forward.Unknown && slots[i].Err == nil {
			slots[i].Err = context.Cause(r.ctx)
		}
	}
	for _, f := range r.dropped {
		r.d.Ledger().ReportUnreceived(r.t.Source, slots[f.slot].Offset, forward.Unreceived{Messages: 1, Topic: serverText(f.topic), Stored: f.stored})
	}
	r.d.leave(r.t.Source, r.flow)
	return forward.Response{}
}
