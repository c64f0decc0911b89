package upstream

import (
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// request is one idempotent produce request in flight. Each names the end of the previous one as the
// expected cursor, so the broker stores none after one that failed.
type request struct {
	messages    int
	end         int64 // offset after the last message
	fingerprint int64 // of the last message
	replied     <-chan reply
}

const (
	// maxRequestBytes keeps a request in the processor's cache.
	maxRequestBytes = 256 << 10
	// maxRetryAfter bounds the pause that a broker can ask for.
	maxRetryAfter = 5 * time.Minute
)

// exceedsLimit reports whether the broker has announced that it rejects a message of this size. Such a
// message is not sent, so neither it nor the messages after it waste the link.
func (c *brokerConn) exceedsLimit(m *message.Message) bool {
	limit := int(c.maxBody.Load())
	return limit > 0 && len(m.Body) > limit
}

// launch sends one request with the first of the remaining messages.
func (a *attempt) launch() error {
	st, limit, n := a.state, min(a.s.o.MaxBatchBytes, maxRequestBytes), 0
	for size := 0; n < len(a.rest) && (n == 0 || !a.conn.exceedsLimit(&a.rest[n])); n++ {
		if size += cargo.EntryBytes + len(a.rest[n].Body) + len(a.rest[n].Properties); n > 0 && size > limit {
			break
		}
	}
	if err := st.announce(a.rest); err != nil {
		return err
	}
	ms, compression := a.rest[:n], a.compression
	if compression == Auto {
		compression = Zstd
	}
	f := a.s.takeFrame()
	defer a.s.putFrame(f)
	h := protocol.LandMessagesRequest{OpenLandingRequest: st.cursorName(a.topic), QueueID: a.target.QueueID, Ticket: st.ticket, After: st.next}
	body := f.load(&h, ms, compression)
	replied := a.conn.start(a.ctx, protocol.NewRequest(protocol.LandMessages, &h, body))
	a.requests = append(a.requests, request{n, offsetAfter(ms), cargo.Fingerprint(&ms[n-1]), replied})
	a.rest, st.next = a.rest[n:], offsetAfter(ms)
	select {
	case r := <-replied:
		replied <- r
		return r.err // do not dial again for each request
	default:
		return nil
	}
}

// collect waits for the responses to the batch's requests, up to the first failure.
func (a *attempt) collect() Result {
	st, r := a.state, a.result
	for _, req := range a.requests {
		stored, err := a.response(req)
		st.mu.Lock()
		switch {
		case st.failed:
			err = ErrRestart
		case err == nil:
			st.acknowledgeTo(req.end, req.fingerprint)
			st.Landed = req.end
		case !errors.Is(err, remoting.ErrNotSent) && codeOf(err) != protocol.LandingStale:
			st.Sent, st.halted = max(st.Sent, st.next), true // until the cursor is opened again
		}
		st.mu.Unlock()
		a.s.stored.Add(uint64(stored))
		if r.Accepted += stored; err != nil {
			r.Err = err
			break
		}
	}
	return r
}

// response returns how many messages of a request are stored, and why not all.
func (a *attempt) response(req request) (stored int, err error) {
	resp, err := a.conn.await(a.ctx, req.replied)
	if errors.Is(err, remoting.ErrTooLarge) {
		return 0, &RejectedError{Reason: err.Error()}
	}
	if err != nil {
		return 0, err
	}
	var h protocol.LandMessagesResponse
	if resp.DecodeHeader(&h) == nil { // a rejection by the authorizer has no header
		stored = int(h.Landed)
	}
	err = resp.Err()
	switch {
	case stored < 0 || stored > req.messages || (err == nil) != (stored == req.messages):
		return 0, fmt.Errorf("broker %s responds with %s for %d of %d messages", a.conn.addr, resp.ResponseCode(), stored, req.messages)
	case err == nil:
		return stored, nil
	case resp.ResponseCode() == protocol.MessageIllegal:
		return stored, &RejectedError{Reason: err.Error()}
	case h.RetryAfter > 0:
		err = &BusyError{After: time.Duration(min(h.RetryAfter, maxRetryAfter.Milliseconds())) * time.Millisecond, Err: err}
	}
	return stored, fmt.Errorf("cannot store in %s queue %d of %s: %w", a.topic, a.target.QueueID, a.target.BrokerName, err)
}
