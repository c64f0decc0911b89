package web

import (
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

// This file serves another sidecar's HTTP upstream; see package httpforward.

func fromSidecar(r *http.Request) bool { return r.Header[httpforward.HeaderEdge] != nil }

func sourceOf(r *http.Request) (ingest.Source, error) {
	s := ingest.Source{Edge: r.Header.Get(httpforward.HeaderEdge), Name: r.Header.Get(httpforward.HeaderSource)}
	if err := cargo.CheckEdge(s.Edge); err != nil {
		return s, invalid("%s: %v", httpforward.HeaderEdge, err)
	}
	if s.Name == "" {
		return s, invalid("%s is missing", httpforward.HeaderSource)
	}
	return s, nil
}

// openCursor responds with the cursor of a source, which does not depend on the topic.
func (d *Door) openCursor(w http.ResponseWriter, r *http.Request, c ingest.Client, _ string) error {
	if !fromSidecar(r) {
		w.Header().Set("Allow", http.MethodPost)
		return withStatus(http.StatusMethodNotAllowed, "OPTIONS is only for a sidecar that forwards; "+basicForms)
	}
	source, err := sourceOf(r)
	if err != nil {
		return err
	}
	cursor, err := d.ingest.OpenCursor(r.Context(), c, source)
	if err != nil {
		return err
	}
	bePatient(w)
	w.Header().Set(httpforward.HeaderCursor, httpforward.FormatCursor(cursor))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// storeForwarded stores a batch and moves its cursor, or does neither.
func (p *submission) storeForwarded() error {
	source, err := sourceOf(p.r)
	if err != nil {
		return err
	}
	ticket, err := strconv.ParseInt(p.r.Header.Get(httpforward.HeaderTicket), 10, 64)
	if err != nil || ticket <= 0 || !p.format.batch {
		return invalid("%s: want the ticket of a cursor, and JSON lines", httpforward.HeaderTicket)
	}
	p.body.unhurried, p.format.key = true, "" // the cursor takes the place of an idempotency key
	messages, err := p.receiveLines()
	if err != nil {
		return err
	}
	for i := range messages {
		if err := p.checkSize(len(messages[i].Body)); err != nil {
			return err
		}
	}
	stored, err := p.ingest.PutForwarded(p.r.Context(), p.client, p.topic, source, ticket, messages)
	p.partAtStop(p.w) // the stop may have begun meanwhile
	if err != nil {
		return err
	}
	p.body.release()
	var o totals
	o.add(stored)
	o.respond(p.w, o)
	return nil
}

// passTTL names the sender of a message with a time to live, if that is a sidecar without a cursor. The engine then
// accepts any value, as it does from other sidecars.
func (p *submission) passTTL(m *ingest.Message) {
	if fromSidecar(p.r) && slices.ContainsFunc(m.Properties, func(given ingest.Property) bool { return given.Name == outcome.PropertyTTL }) {
		m.Encoded = message.AppendProperty(nil, cargo.PropertyEdge, p.r.Header.Get(httpforward.HeaderEdge))
	}
}

// slowPart is how many bytes of a forwarded body must arrive within each time limit.
const slowPart = 16 << 10

// An unhurriedReader lets a large message cross a slow link. A sidecar cannot send it in smaller requests.
type unhurriedReader struct {
	io.ReadCloser
	control *http.ResponseController
	evicted *atomic.Bool // others wait for the body's memory, and its deadline has been ended
	read    int          // since the deadline was set
}

func (r *unhurriedReader) Read(p []byte) (int, error) {
	if r.read >= slowPart {
		r.read = 0
		_ = r.control.SetReadDeadline(time.Now().Add(patience))
	}
	if r.evicted.Load() { // after the new deadline, which may have replaced that of the eviction
		return 0, errTooSlow
	}
	n, err := r.ReadCloser.Read(p)
	r.read += n
	return n, err
}
