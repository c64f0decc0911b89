package http

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"uuid"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

// maxLines is the limit of the HTTP input.
const maxLines = 10_000

// A publisher is the forward.Publisher of one batch.
type publisher struct {
	ctx context.Context
	d   *Driver
	t   *forward.Transfer

	loaded *memory // nil until it is needed
	weight int64   // that it holds of writeHistory.sending
}

// Open implements forward.Driver.
func (d *Driver) Open(ctx context.Context, t *forward.Transfer) forward.Publisher {
	return &publisher{ctx: ctx, d: d, t: t}
}

// Connect opens the source's cursor if the server keeps one.
func (p *publisher) Connect(ms []message.Message) (forward.Caps, error) {
	if p.hasGapRecords() && (!p.d.url.PerTopic || p.d.o.Raw) { // they would be taken for data
		return forward.Caps{}, cmp.Or(p.d.verify(p.ctx, ""), forward.ErrUnwanted) // during an outage, gaps stay open
	}
	if st := p.t.State; st.Ticket == 0 {
		c, err := p.d.claimCursor(p.ctx, &st.Note)
		if errors.Is(err, errNoCursors) {
			return forward.Caps{Dedup: forward.DedupNone, Probes: true, Rounds: true, Windowed: hasWindow}, nil
		} else if err != nil {
			return forward.Caps{}, err
		}
		p.t.Resume(forward.Site{Broker: siteName, Cluster: p.d.cluster()}, &c)
	}
	return forward.Caps{Dedup: forward.DedupCursor}, nil
}

// hasWindow reports whether a message is a relayed request of an API with a time window.
func hasWindow(m *message.Message) bool {
	r := httpapi.Relayed(m.Properties)
	return r != nil && r.HasWindow()
}

func (p *publisher) hasGapRecords() bool {
	return p.t.Source.Topic == forward.GapTopic && p.t.Source.Spooled()
}

// replays reports whether a message is sent as the request that it was. Another sidecar stores it as it is.
func (p *publisher) replays(m *message.Message) bool { return !p.d.url.Input && relayTarget(m) != "" }

// Prepare implements forward.Publisher.
func (p *publisher) Prepare(ms []message.Message, slots []forward.Slot) (forward.Request, error) {
	if m := p.memory(); m.unauthorized {
		m.unauthorized = false
		if p.t.Probe { // only another request can show that the login works
			p.d.client.pool.link.RetryNow()
		}
	}
	err := p.lookUp(ms, slots)
	if err != nil {
		return nil, err
	}
	r := &round{publisher: p, slots: slots}
	if i := slices.IndexFunc(slots, func(s forward.Slot) bool { return !s.Remembered }); i > 0 {
		r.slots = slots[:i]
	} else if i == 0 {
		err = r.fill(ms, slots)
	}
	p.memory().excuse(slots[len(r.slots):])
	if err == nil && len(r.requests) > 0 && ms[len(ms)-1].QueueOffset >= p.t.State.SentBound() {
		err = p.reachServer()
	}
	return r, err
}

// reachServer leaves a connection in the pool. It precedes a save of messages as possibly sent, which would put them in
// doubt after a crash even if the server was never reached.
func (p *publisher) reachServer() error {
	c, err := p.d.client.pool.get(p.ctx)
	if err != nil {
		p.d.verified.record(err)
		return err
	}
	p.d.client.pool.put(c)
	return nil
}

// newRequest returns the request for the first of ms, and for those that share a batch of lines with it. seal must follow.
func (p *publisher) newRequest(ms []message.Message, slots []forward.Slot) (_ *request, err error) {
	d, st := p.d, p.t.State
	r := &request{publisher: p, ticketed: st.Ticket != 0}
	r.call = call{method: http.MethodPost, source: p.t.Source, header: http.Header{httpforward.HeaderEdge: {d.Ledger().Edge()}}}
	if d.o.Lines || d.o.Raw || r.ticketed {
		r.covered, err = r.fillLines(ms[:min(len(ms), maxLines)], slots)
	}
	if r.covered == 0 && err == nil {
		r.covered, err = 1, r.fillSingle(&ms[0])
	}
	if err != nil {
		return nil, err
	}
	ms, r.size = ms[:r.covered], len(r.call.body)
	r.source = d.Ledger().SourceName(&st.Note)
	if r.ticketed {
		r.call.header.Set(httpforward.HeaderSource, url.QueryEscape(r.source))
		r.call.header.Set(httpforward.HeaderTicket, strconv.FormatInt(st.Ticket, 10))
	}
	r.call.api = httpapi.Of(d.client.asReceived(r.call))
	r.call.api.Prepare(r.call.url)
	r.call.mayLackTenant = p.t.Unproven()
	if property(&ms[0], httpprops.Leftover) != "" || r.dated {
		httpapi.ForgetRequest(r.call.header)
	}
	r.key = idempotencyKey(r.source, ms, &r.call)
	for i := range ms {
		if !slots[i].Remembered {
			r.members = append(r.members, member{slot: &slots[i], key: r.key, actions: 1, logOffset: ms[i].PhysicalOffset})
		}
	}
	if err := r.findWrites(ms); err != nil {
		return nil, err
	}
	if overtaken := r.firstOvertaken(); overtaken != nil && len(r.members) > 1 { // its message goes alone
		at := slices.IndexFunc(slots, func(s forward.Slot) bool { return s.Offset == overtaken.slot.Offset })
		return p.newRequest(ms[:max(at, 1)], slots)
	} else if overtaken != nil {
		if err := r.leaveOutOvertaken(); err != nil {
			return nil, err
		}
	}
	if r.resume() {
		r.key = idempotencyKey(r.source, ms, &r.call)
	}
	if r.target != "" && p.joins() {
		r.allowJoining(&ms[0])
	}
	return r, nil
}

// seal completes a request that gets no more messages.
func (r *request) seal() {
	if r.joined() {
		r.assemble()
	}
	r.call.header.Set("Idempotency-Key", r.key)
	if r.d.o.Gzip && r.call.header["Content-Encoding"] == nil {
		r.call.body = httpapi.Encode("gzip", r.call.body)
		r.call.header.Set("Content-Encoding", "gzip")
	}
}

// export returns a message as the server gets it, and its URL. An error is a *forward.RejectedError.
func (p *publisher) export(stored *message.Message) (*message.Message, *url.URL, error) {
	m, err := p.t.Export(stored)
	if err != nil {
		return nil, nil, err
	}
	if p.d.url.Input {
		keepCompressed(m, stored)
		p.keepAcceptedAt(m)
	}
	u, err := p.d.url.For(m)
	if err != nil {
		return nil, nil, &forward.RejectedError{Reason: err.Error()}
	}
	return m, u, nil
}

func (p *publisher) entryOf(m *message.Message) *entry {
	return newEntry(m, cmp.Or(p.t.KeyProperty, p.t.OrderingKey), p.d.url.Input)
}

func (r *request) fillSingle(m *message.Message) (err error) {
	if m, r.call.url, err = r.export(m); err != nil {
		return err
	}
	r.entryOf(m).describe(&r.call)
	if r.d.url.Input {
		return nil
	}
	if err := r.d.client.restore(&r.call, m); err != nil {
		return &forward.RejectedError{Reason: err.Error()}
	}
	r.target = relayTarget(m)
	r.call.body, err = r.datePoints(m, r.call.url, r.call.header.Get("Content-Encoding"), r.call.body)
	if err != nil {
		return err
	}
	encoded := r.call.header["Content-Encoding"] != nil
	if r.d.o.Raw && r.target == "" && !encoded && httpapi.BeginsWithAction(m.Body) {
		r.call.body = appendRaw(nil, m.Body)
		r.call.header.Set("Content-Type", typeLines)
	}
	return nil
}

// fillLines encodes the first n of ms: those that can share a URL and a media type, and fit into a request. n is 0 if the
// first one needs a request of its own.
func (r *request) fillLines(ms []message.Message, slots []forward.Slot) (n int, err error) {
	c, limit, hop := &r.call, r.d.size.get(), identity.Hop("")
	if ledger := r.d.Ledger(); ledger.OfSidecar() {
		hop = identity.NewHop(ledger.Edge(), r.d.destination)
	}
	for ; n < len(ms) && !r.replays(&ms[n]); n++ {
		if slots[n].Remembered {
			continue
		}
		m, u, err := r.export(&ms[n])
		contentType := typeLines
		if err == nil && r.d.o.Raw {
			contentType = rawType(m)
		}
		if err == nil && r.d.o.Raw && contentType != "" {
			m.Body, err = r.datePoints(m, u, "", m.Body)
		}
		if err == nil && n > 0 {
			contentType = r.d.client.sharedType(c, m.Body, contentType)
		}
		switch {
		case n == 0 && (err != nil || contentType == ""):
			return 0, err
		case n == 0:
			c.url = u
		case err != nil || *u != *c.url || contentType == "" || len(c.body)+len(m.Body) > limit:
			return n, nil //nolint:nilerr // the message is rejected when it is the first
		}
		longer := r.appendLine(m, &ms[n], hop)
		if n > 0 && len(longer) > limit {
			break
		}
		c.body = longer
		c.header.Set("Content-Type", contentType)
	}
	return n, nil
}

// appendLine returns the body with m, which is the exported form of stored.
func (r *request) appendLine(m, stored *message.Message, hop identity.Hop) []byte {
	if r.d.o.Raw {
		return appendRaw(r.call.body, m.Body)
	}
	e := r.entryOf(m)
	if r.ticketed {
		e.place(m, httpforward.Sequence{Queue: int32(r.t.Source.Queue), Offset: m.QueueOffset, Fingerprint: cargo.Fingerprint(stored)}, hop)
	}
	return e.appendLine(r.call.body)
}

// idempotencyKey returns a UUID that is the same for each repeat of a request, and differs for other messages with
// the same content. An operator's replay renames the source, and so is no repeat.
func idempotencyKey(source string, ms []message.Message, c *call) string {
	h := sha256.New()
	_, _ = fmt.Fprintf(h, "%q %q %q\n", source, c.url.RequestURI(), c.header) // a map is printed in the order of its keys
	for i := range ms {
		_, _ = fmt.Fprintln(h, ms[i].QueueOffset, cargo.Fingerprint(&ms[i]))
	}
	h.Write(c.body)
	return uuidOf(h)
}

func uuidOf(h hash.Hash) string {
	id := h.Sum(nil)
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80 // version 8 of RFC 9562
	return uuid.UUID(id).String()
}

// Explain implements forward.Publisher.
func (p *publisher) Explain(err error) error {
	if r, ok := errors.AsType[*response](err); ok && r.status == http.StatusConflict && r.fromInput() {
		return &forward.StaleError{Err: fmt.Errorf("%w: %w", forward.ErrFenced, err)}
	}
	return withPause(err)
}
