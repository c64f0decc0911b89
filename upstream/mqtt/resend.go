package mqtt

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// Devices publish some retained messages only once. A server that has lost the session may have lost those too, so it
// gets the site's own again. That is why a site with an MQTT input has a persistent session even without a downlink.

const (
	resendBatch = 32      // values that have the connection to themselves; the backlog goes between two batches
	resendBytes = 1 << 20 // end a batch early, because a template can make each value large
	rateAWS     = 50      // values per second, which is half of what AWS IoT allows
	// maxReplayWait bounds the wait for the server's own retained messages.
	maxReplayWait = 30 * time.Second
	// maxCloses is how many connections may end at a value, by the server's close or its silence, before that is left out.
	maxCloses = 3
	// maxCurrent bounds resend.current. The input cannot retain more values.
	maxCurrent = 1 << 19
)

// retainedRefused is reported when an MQTT server that had lost the session has refused retained values that were sent again.
var retainedRefused = health.Kind{Code: "mqtt-retained-refused", Severity: health.Notice,
	Fix: "Allow these topics at the server, and let the devices publish their values again."}

// A resend is the progress after one loss of the session. A restart begins it again. It is guarded by sessionState.mu.
type resend struct {
	current map[digest]bool // the topics whose value has crossed the bridge since, in either direction
	closes  map[string]int  // by topic
}

func newResend() *resend { return &resend{current: map[digest]bool{}, closes: map[string]int{}} }

// noteCurrent spares a topic from being resent.
func (s *sessionState) noteCurrent(topic string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.refused, topic)
	if s.resend != nil && len(s.resend.current) < maxCurrent {
		s.resend.current[digestOf(topic, nil)] = true
	}
}

// addRefusals reports the values that the server still lacks after a resend.
func (s *sessionState) addRefusals(found *health.List, upstream string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.refused) > 0 {
		topic := slices.Min(slices.Collect(maps.Keys(s.refused)))
		found.Addf(retainedRefused, upstream, "upstream %s had lost its session, and has not taken %d retained values again, such as that of %q: %v",
			upstream, len(s.refused), serverText(topic), s.refused[topic])
	}
}

// dueResend returns nil if the server lacks nothing.
func (s *sessionState) dueResend() *resend {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resend
}

// endResend records that r is complete, unless the session has been lost again.
func (s *sessionState) endResend(r *resend) {
	s.mu.Lock()
	if s.resend == r {
		s.setSessionLocked(false)
	}
	s.mu.Unlock()
	s.flushOrLog()
}

// keepsRetained reports whether the site has an MQTT input.
func (d *Driver) keepsRetained() bool { return d.Ledger().Local().Retained() != nil }

// hasRetained reports whether the site has a retained value for this upstream.
func (d *Driver) hasRetained() bool {
	if values := d.Ledger().Local().Retained(); values != nil {
		for range values {
			return true
		}
	}
	return false
}

// startResend gives a new connection the resend that is due, if any.
func (d *Driver) startResend(c *connection, state *sessionState) {
	due := state.dueResend()
	if due == nil || !d.keepsRetained() {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.stopped {
		d.running.Go((&resender{due, d, c, state}).run)
	}
}

// A resender carries out a resend on one connection.
type resender struct {
	*resend
	d     *Driver
	c     *connection
	state *sessionState
}

// run returns when the server has all values, or the connection is closed.
func (r *resender) run() {
	if r.d.hasRetained() && r.c.session != nil {
		r.awaitReplays()
	}
	var batch []publication
	var bytes int
	for m := range r.d.Ledger().Local().Retained() {
		m.Properties = message.AppendProperty(m.Properties, forward.PropertyEdge, r.d.Ledger().Edge())
		p, err := r.d.encode(m, &r.c.limits, nil)
		if err != nil && r.lacks(&p) {
			r.settle(p.topic, &forward.Slot{Status: forward.Refused, Err: err})
		}
		if err != nil || !p.retain { // a server without retained messages has its own notice
			continue
		}
		// A value at which a connection has ended goes alone, so that no other is blamed.
		if r.closesAt(p.topic) > 0 {
			if !r.send(batch) || !r.send([]publication{p}) {
				return
			}
			batch, bytes = nil, 0
		} else if batch, bytes = append(batch, p), bytes+p.size(); len(batch) == resendBatch || bytes >= resendBytes {
			if !r.send(batch) {
				return
			}
			batch, bytes = nil, 0
		}
	}
	if r.send(batch) {
		r.state.endResend(r.resend)
	}
}

// awaitReplays lets the server show which values it still has. Those may be newer than the site's.
func (r *resender) awaitReplays() {
	replays := &r.c.session.replays
	for seen, end := int64(-1), time.Now().Add(maxReplayWait); seen != replays.Load() && time.Now().Before(end); {
		seen = replays.Load()
		if wake.SleepOr(context.Background(), quietTime, r.c.closed) || r.c.ping(context.Background()) != nil {
			return
		}
	}
}

func (r *resender) closesAt(topic string) int {
	r.state.mu.Lock()
	defer r.state.mu.Unlock()
	return r.closes[topic]
}

// lacks reports whether the server needs a value. That holds for as long as the caller has the turn.
func (r *resender) lacks(p *publication) bool {
	row := r.state.topic(p.topic)
	inBacklog := p.logOffset >= r.c.backlogStart && (p.logOffset > row.Offset || row == topicRow{})
	r.state.mu.Lock()
	defer r.state.mu.Unlock()
	return !inBacklog && !r.current[digestOf(p.topic, nil)]
}

// send publishes the values that the server lacks, and pauses. It returns false if the connection is closed.
func (r *resender) send(batch []publication) bool {
	c := r.c
	if c.reserve(context.Background()) != nil {
		return false
	}
	sent, slots := r.publish(batch)
	c.turn.Unlock()
	for i := range sent {
		if !r.settle(sent[i].topic, &slots[i]) {
			return false
		}
	}
	rate := time.Duration(forward.BacklogRate)
	if isAWS(c.server.Address) {
		rate = rateAWS
	}
	wake.SleepOr(context.Background(), time.Duration(len(sent))*time.Second/rate, c.closed)
	return c.open()
}

// publish returns the values that it has sent, with their outcomes. The caller has reserved the connection.
func (r *resender) publish(batch []publication) (sent []*publication, outcomes []forward.Slot) {
	outcomes = make([]forward.Slot, len(batch))
	for i := range batch {
		p := &batch[i]
		if !r.lacks(p) {
			continue
		}
		p.logOffset = max(p.logOffset, r.state.topic(p.topic).Offset)
		// Each value has a request and a flow of its own, so that a refusal stops no other.
		single := &request{d: r.d, ctx: context.Background(), t: new(forward.Transfer), flow: &flow{conn: r.c}, slots: outcomes}
		if single.publishInTurn(p, len(sent)) != nil {
			break
		}
		sent = append(sent, p)
	}
	_ = r.c.await(context.Background(), r.c.emptyLocked) // the slots have the outcomes
	return sent, outcomes
}

// settle returns false if a value has had no response.
func (r *resender) settle(topic string, s *forward.Slot) bool {
	r.state.mu.Lock()
	defer r.state.mu.Unlock()
	if _, closed := errors.AsType[*forward.ClosedError](s.Err); closed || errors.Is(s.Err, forward.ErrUnanswered) {
		r.closes[topic]++
	}
	if s.Status == forward.Refused || s.Status == forward.Unknown && r.closes[topic] >= maxCloses {
		r.current[digestOf(topic, nil)], r.state.refused[topic] = true, s.Err
	}
	return s.Status != forward.Unknown
}
