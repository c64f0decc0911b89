package http

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/sluicemq/sluice/internal/forward"
	"github.com/sluicemq/sluice/internal/httpforward"
	"github.com/sluicemq/sluice/internal/identity"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// maxLines is the limit of the HTTP input.
const maxLines = 10_000

// A publisher is the forward.Publisher of one batch.
type publisher struct {
	ctx context.Context
	d   *Driver
	t   *forward.Transfer
}

// Open implements forward.Driver.
func (d *Driver) Open(ctx context.Context, t *forward.Transfer) forward.Publisher {
	return &publisher{ctx: ctx, d: d, t: t}
}

// Connect opens the source's cursor if the server keeps one.
func (p *publisher) Connect([]message.Message) (forward.Caps, error) {
	if st := p.t.State; st.Ticket == 0 {
		c, err := p.d.claimCursor(p.ctx, &st.Note)
		if errors.Is(err, errNoCursors) {
			return forward.Caps{Dedup: forward.DedupNone, Probes: true}, nil
		} else if err != nil {
			return forward.Caps{}, err
		}
		p.t.Resume(forward.Site{Broker: siteName, Cluster: p.d.cluster()}, &c)
	}
	return forward.Caps{Dedup: forward.DedupCursor}, nil
}

// Prepare implements forward.Publisher.
func (p *publisher) Prepare(ms []message.Message, slots []forward.Slot) (_ forward.Request, err error) {
	d, st := p.d, p.t.State
	r := &request{publisher: p, ticketed: st.Ticket != 0}
	if i := slices.IndexFunc(slots, func(s forward.Slot) bool { return s.Remembered }); i > 0 {
		ms = ms[:i]
	} else if i == 0 {
		r.slots = slots[:1]
		return r, nil
	}
	r.call = call{method: http.MethodPost, header: http.Header{httpforward.HeaderEdge: {d.Ledger().Edge()}}}
	n := 1
	if d.o.Lines || r.ticketed {
		n, err = r.fillLines(ms[:min(len(ms), maxLines)])
	} else {
		err = r.fillSingle(&ms[0])
	}
	if err != nil {
		return nil, err
	}
	r.slots, r.plainBytes = slots[:n], len(r.call.body)
	source := d.Ledger().SourceName(&st.Note)
	if r.ticketed {
		r.call.header.Set(httpforward.HeaderSource, url.QueryEscape(source))
		r.call.header.Set(httpforward.HeaderTicket, strconv.FormatInt(st.Ticket, 10))
	}
	r.call.header.Set("Idempotency-Key", idempotencyKey(source, ms[:n], &r.call))
	if d.o.Gzip {
		r.call.compress()
	}
	return r, nil
}

// export returns a message as the server gets it, and its URL. An error is a *forward.RejectedError.
func (p *publisher) export(m *message.Message) (*message.Message, *url.URL, error) {
	m, err := p.t.Export(m)
	if err != nil {
		return nil, nil, err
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
	r.ownType = r.call.header.Get("Content-Type") != typeJSON && r.d.client.headers["Content-Type"] == nil
	return nil
}

// fillLines encodes the first n of ms: those that share a URL and fit into a request.
func (r *request) fillLines(ms []message.Message) (n int, err error) {
	c, limit, hop := &r.call, r.d.size.get(), identity.Hop("")
	if ledger := r.d.Ledger(); ledger.OfSidecar() {
		hop = identity.NewHop(ledger.Edge(), r.d.destination)
	}
	c.header.Set("Content-Type", typeLines)
	for ; n < len(ms); n++ {
		m, u, err := r.export(&ms[n])
		switch {
		case n == 0 && err != nil:
			return 0, err
		case n == 0:
			c.url = u
		case err != nil || *u != *c.url || len(c.body)+len(m.Body) > limit:
			return n, nil //nolint:nilerr // the message is rejected when it is the first
		}
		e := r.entryOf(m)
		if r.ticketed {
			e.place(m, httpforward.Sequence{Queue: int32(r.t.Source.Queue), Offset: m.QueueOffset, Fingerprint: cargo.Fingerprint(&ms[n])}, hop)
		}
		longer := e.appendLine(c.body)
		if n > 0 && len(longer) > limit {
			break
		}
		c.body = longer
	}
	return n, nil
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
	id := h.Sum(nil)
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80 // version 8 of RFC 9562
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16])
}

// Close implements forward.Publisher.
func (p *publisher) Close() {}

// Explain implements forward.Publisher.
func (p *publisher) Explain(err error) error {
	if r, ok := errors.AsType[*response](err); ok && r.status == http.StatusConflict && r.fromInput() {
		return &forward.StaleError{Err: fmt.Errorf("%w: %w", forward.ErrFenced, err)}
	}
	return withPause(err)
}
