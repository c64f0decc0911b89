package rocketmq

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/upstream/forward"
)

// request is one idempotent produce request in flight. Each names the end of the previous one as the
// expected cursor, so the broker stores none after one that failed.
type request struct {
	*publisher
	conn   *brokerConn
	target protocol.MessageQueue
	slots  []forward.Slot

	call   pendingCall
	stored int // messages, once Wait has returned
	err    error
}

const (
	// maxRequestBytes keeps a request in the processor's cache.
	maxRequestBytes = 256 << 10
	// Up to smallBatch bytes shrink more in a tunnel's context than on their own.
	// It is below the batches of the smallest window, from which the scheduler learns how a backlog shrinks.
	smallBatch = 1 << 10
	// smallLiveBatch takes its place for live data. With its header, the request still fits into the tunnel's window.
	smallLiveBatch = 6 << 10
	// maxRetryAfter bounds the pause that a broker can ask for.
	maxRetryAfter = 5 * time.Minute
)

// exceedsLimit reports whether the broker has announced that it rejects a message of this size. Such a
// message is not sent, so neither it nor the messages after it waste the link.
func (c *brokerConn) exceedsLimit(m *message.Message) bool {
	limit := int(c.maxBody.Load())
	return limit > 0 && len(m.Body) > limit
}

// Send sends the first of the remaining messages.
func (r *request) Send() (n int, err error) {
	limit := min(r.s.o.MaxBatchBytes, maxRequestBytes)
	size := 0 // with the first message that does not fit
	for ; n < len(r.rest) && (n == 0 || !r.conn.exceedsLimit(&r.rest[n])); n++ {
		size += cargo.EntryBytes + len(r.rest[n].Body) + len(r.rest[n].Properties)
		if n > 0 && size > limit {
			break
		}
	}
	st, compression := r.state, r.t.Compression
	small := size <= smallBatch || size <= smallLiveBatch && !r.t.Backlog
	if small && r.conn.reliesOnTunnel() {
		compression = forward.Uncompressed
	} else if compression == forward.Auto {
		compression = forward.Zstd
	}
	f := r.s.takeFrame()
	defer r.s.putFrame(f)
	h := protocol.LandMessagesRequest{OpenLandingRequest: r.s.cursorName(&st.Note, r.topic), QueueID: r.target.QueueID, Ticket: st.Ticket, After: st.Next}
	derive := small && r.conn.derives.Load() // it costs both ends a checksum, which a backlog is spared
	body := f.load(&h, r.rest[:n], compression, derive, st.ReplayedTo)
	r.t.WireBytes += frameBytes + len(body)
	r.call = r.conn.startOn(r.ctx, protocol.NewRequest(protocol.LandMessages, &h, body), r.t.Apart)
	r.slots, st.Next = r.slots[:n], r.rest[n-1].QueueOffset+1
	select {
	case early := <-r.call.replied:
		r.call.replied <- early
		return n, early.err // do not dial again for each request
	default:
		return n, nil
	}
}

// Wait implements forward.Request.
func (r *request) Wait() { r.stored, r.err = r.response() }

// Settle implements forward.Request.
func (r *request) Settle() forward.Response {
	forward.Mark(r.slots[:r.stored], forward.Stored)
	if !errors.Is(r.err, remoting.ErrNotSent) && codeOf(r.err) != protocol.LandingStale {
		forward.Mark(r.slots[r.stored:], forward.Unknown) // until the cursor is opened again
	}
	return forward.Response{Err: r.err}
}

// response returns how many messages of a request are stored, and why not all.
func (r *request) response() (stored int, err error) {
	resp, err := r.conn.await(r.ctx, r.call)
	if errors.Is(err, remoting.ErrTooLarge) {
		return 0, &forward.RejectedError{Reason: err.Error()}
	}
	if err != nil {
		return 0, err
	}
	var h protocol.LandMessagesResponse
	if resp.DecodeHeader(&h) == nil { // a rejection by the authorizer has no header
		stored = int(h.Landed)
		r.s.noteRate(resp)
	}
	err = responseError(resp)
	switch {
	case stored < 0 || stored > len(r.slots) || (err == nil) != (stored == len(r.slots)):
		return 0, fmt.Errorf("broker %s responds with %s for %d of %d messages", r.conn.addr, resp.ResponseCode(), stored, len(r.slots))
	case err == nil:
		return stored, nil
	case resp.ResponseCode() == protocol.MessageIllegal:
		return stored, &forward.RejectedError{Reason: err.Error()}
	case h.RetryAfter > 0:
		err = &forward.BusyError{After: time.Duration(min(h.RetryAfter, maxRetryAfter.Milliseconds())) * time.Millisecond, Err: err, Fault: true}
	}
	return stored, fmt.Errorf("cannot store in %s queue %d of %s: %w", r.topic, r.target.QueueID, r.target.BrokerName, err)
}

// noteRate keeps the rate in a response of a kind that has fleet.FieldRate.
func (s *Driver) noteRate(resp *protocol.Command) {
	var rate int64
	if text, limited := resp.Fields.Get(fleet.FieldRate); limited {
		rate, _ = strconv.ParseInt(string(text), 10, 64) // the broker enforces one that is malformed
	}
	s.rate.Store(max(rate, 0))
}
