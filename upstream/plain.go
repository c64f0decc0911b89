package upstream

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// sendHeaderBytes is about the header of a plain send, without topic and properties.
const sendHeaderBytes = 250

// plainState is what a RocketMQ sender knows about plain sends.
type plainState struct {
	ceiling atomic.Int64 // largest body that the brokers seem to accept, in bytes

	mu      sync.Mutex
	targets map[protocol.MessageQueue]*plainTarget
}

// plainTarget is the state of one upstream queue. The holder of the token owns the other fields.
type plainTarget struct {
	token     chan struct{}
	limit     int // bytes of the next request
	suspect   int // messages at the front of which one is illegal; 0: none known
	suspected int // bytes of the request that was found illegal as a whole
}

func (p *plainState) init(maxBatchBytes int) {
	p.ceiling.Store(int64(maxBatchBytes))
	p.targets = map[protocol.MessageQueue]*plainTarget{}
}

// CanDelay reports whether the cluster holds delayed messages until they are due, as far as is known.
func (s *RocketMQ) CanDelay() bool { return true }

// sendPlain makes one ordinary send request of a beginning of the rest: of as many messages as
// it takes, fewer when that is what it needs to find an illegal one.
// It is called with state.mu held, and again and again until rest is empty or it fails.
func (d *attempt) sendPlain() error {
	ctx := d.ctx
	l, err := d.s.plain.acquire(ctx, d.target)
	if err != nil {
		return err
	}
	defer func() { <-l.token }()
	f := d.s.takeFrame()
	defer d.s.putFrame(f)
	f.edge, f.compression = d.state.ledger.o.Edge, d.compression
	if err := f.pack(d.rest, min(l.limit, int(d.s.plain.ceiling.Load())), l.suspect); err != nil {
		return &RejectedError{Reason: err.Error()}
	}
	err = d.request(ctx, f)
	switch illegal := codeOf(err) == protocol.MessageIllegal || errors.Is(err, remoting.ErrTooLarge); {
	case err == nil:
		d.accept(f.count)
		d.s.storedFrame(l, f)
	case illegal && f.count == 1:
		l.suspect = 0
		return &RejectedError{Reason: protocol.AsError(err).Error()}
	case illegal:
		if l.suspect == 0 {
			l.suspected = len(f.batch.Body)
		}
		l.suspect = f.count
		return nil
	case errors.Is(err, remoting.ErrTimeout) && errors.Is(err, remoting.ErrUnknown) && ctx.Err() == nil:
		l.limit = max(len(f.batch.Body)/2, leastBatchBytes)
		d.s.client.Remote().CloseConn(d.conn.addr)
		return fmt.Errorf("%w: %w", ErrUnanswered, err)
	}
	return err
}

// request sends a frame and keeps account of what may be stored twice by it.
func (d *attempt) request(ctx context.Context, f *frame) error {
	a, ms := d.state, d.rest[:f.count]
	a.announce(d.rest)
	a.reportDuplicates(ms[0].QueueOffset, CauseUnanswered)
	ctx, cancel := context.WithTimeout(ctx, d.s.o.Timeout)
	defer cancel()
	_, err := d.s.producer.SendBatch(ctx, d.route, d.target, &f.batch)
	if errors.Is(err, remoting.ErrNotSent) {
		return err
	}
	d.s.wire.Add(uint64(sendHeaderBytes + len(d.topic) + len(f.batch.Properties) + len(f.batch.Body)))
	d.s.resent.Add(uint64(countBelow(ms, a.Sent)))
	if unknown(err) {
		a.Sent = max(a.Sent, offsetAfter(ms))
	}
	return err
}

// unknown says whether a failed request may have been stored all the same.
func unknown(err error) bool {
	var answer *protocol.Error
	if errors.As(err, &answer) {
		switch answer.Code {
		case protocol.SystemError, protocol.SystemBusy, protocol.ServiceNotAvailable:
			return true
		}
		return false
	}
	return errors.Is(err, remoting.ErrUnknown)
}

// acquire waits for the right to send to an upstream queue.
func (p *plainState) acquire(ctx context.Context, queue protocol.MessageQueue) (*plainTarget, error) {
	p.mu.Lock()
	t := p.targets[queue]
	if t == nil {
		t = &plainTarget{token: make(chan struct{}, 1), limit: firstBatchBytes}
		p.targets[queue] = t
	}
	p.mu.Unlock()
	select {
	case t.token <- struct{}{}:
		return t, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// storedFrame notes what a success says about sizes.
func (s *RocketMQ) storedFrame(l *plainTarget, f *frame) {
	if l.limit < s.o.MaxBatchBytes {
		l.limit = min(l.limit*2, s.o.MaxBatchBytes)
	}
	if l.suspect == 0 {
		return
	}
	if l.suspect = max(l.suspect-f.count, 0); l.suspect > 0 {
		return
	}
	// Every message was stored by itself, so none is illegal: together they were
	// too large.
	lower := int64(max(l.suspected/2, leastBatchBytes))
	if old := s.plain.ceiling.Load(); lower < old && s.plain.ceiling.CompareAndSwap(old, lower) {
		s.logger.Warn("broker takes smaller requests only", "bytes", lower)
	}
}
