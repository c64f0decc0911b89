package web

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/text/charset"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

// Bytes of staging memory besides the text: for parsed forms, the record header and the receipt.
const perMessage, perProperty = 1 << 10, 64

// A submission is one request that sends messages.
type submission struct {
	*Door
	w      http.ResponseWriter
	r      *http.Request
	client ingest.Client
	topic  string
	format format
	body   body

	nextMark landing.Mark // set by identify
}

// postWith returns the handler of the submissions whose format a function reads.
func (d *Door) postWith(read formatReader) topicHandler {
	return func(w http.ResponseWriter, r *http.Request, c ingest.Client, topic string) error {
		return d.post(w, detach(r), c, topic, read)
	}
}

// detach lets a request complete after its client has closed the connection, as devices do without reading the
// response. A sidecar closes only when its link fails, and then repeats the request.
func detach(r *http.Request) *http.Request {
	if fromSidecar(r) {
		return r
	}
	return httpguard.Detach(r)
}

type formatReader func(*http.Request) (format, error)

func (d *Door) post(w http.ResponseWriter, r *http.Request, c ingest.Client, topic string, read formatReader) error {
	if err := d.ingest.MaySend(c, topic); err != nil { // before the body takes memory
		return err
	}
	f, err := read(r)
	if err != nil {
		return err
	}
	if httpguard.LacksLength(r) && (f.split != nil || mayHaveBody(r)) {
		w.Header().Set("Connection", "close") // the body must not be read as the next request
		return errNoLength
	}
	p := submission{Door: d, w: w, r: r, client: c, topic: topic, format: f, body: newBody(d.o.Budget)}
	defer p.body.release()
	switch {
	case r.Header[httpforward.HeaderTicket] != nil:
		return p.storeForwarded()
	case f.relayed != nil:
		return p.forShipper(p.storeRelayed())
	case f.split != nil:
		return p.storeRecords()
	case f.batch:
		return p.storeBatch()
	}
	return p.storeSingle()
}

// mayHaveBody reports whether a body can follow a request without a length. Devices send one all the same, in any
// later packet. Only "curl -X POST" is known to mean an empty body, because curl gives the length of any other.
func mayHaveBody(r *http.Request) bool {
	h := r.Header
	return !strings.HasPrefix(r.UserAgent(), "curl/") ||
		!r.ProtoAtLeast(1, 1) || h["Content-Type"] != nil || h["Content-Encoding"] != nil || h["Expect"] != nil
}

func (p *submission) storeSingle() error {
	var decoder converter
	encodings := contentEncodings(p.r)
	if known, err := decompressor(encodings); err == nil {
		decoder, encodings = known, nil
	}
	if size := p.r.ContentLength; size <= p.o.MaxBody && decoder == nil {
		if err := p.checkSize(int(size)); err != nil {
			return err
		}
	}
	if err := p.body.receiveWith(decoder, p.w, p.r, p.o.MaxBody, min(int(p.o.MaxBody), p.o.MaxMessage)); err != nil {
		return err
	}
	if err := p.body.stage(p.r.Context(), len(p.body.text)+perMessage); err != nil {
		return err
	}
	p.identify(p.body.text)
	m := p.format.attributes
	m.Body = p.body.text
	p.describe(&m, encodings, false) // after identify, because a retry may have other headers
	return p.store([]ingest.Message{m})
}

func (p *submission) storeBatch() error {
	messages, err := p.receiveLines()
	if err != nil {
		return err
	}
	return p.store(messages)
}

// receiveLines returns the messages of a batch.
func (p *submission) receiveLines() ([]ingest.Message, error) {
	text, err := p.receiveText()
	if err != nil {
		return nil, err
	}
	size := len(text) + min(bytes.Count(text, []byte{'\n'})+1, maxBatchLines)*perMessage +
		min(bytes.Count(text, []byte(`":`)), maxBatchProperties)*perProperty
	if err := p.body.stage(p.r.Context(), size); err != nil {
		return nil, err
	}
	p.identify(text)
	messages, err := parseLines(text)
	if err != nil {
		return nil, health.OverLimit(health.LimitOf(err), malformed("%v", err))
	}
	return messages, nil
}

// store stores all messages or none, and responds with their receipts.
func (p *submission) store(messages []ingest.Message) error {
	for i := range messages {
		if err := p.checkSize(len(messages[i].Body)); err != nil {
			return err
		}
		p.mark(&messages[i])
		p.passTTL(&messages[i])
	}
	stored, err := p.ingest.Put(p.r.Context(), p.client, p.topic, messages)
	p.partAtStop(p.w) // the stop may have begun meanwhile
	if err != nil {
		return err
	}
	// The client may be slow to read the response, so only the memory of the response stays leased.
	const perReceipt = 256
	size := 0
	for i := range stored {
		size += perReceipt + 2*len(stored[i].UniqueKey)
	}
	if size <= membudget.Allowance {
		size = 0
	}
	if p.body.releaseAllBut(size); size > 0 {
		bePatient(p.w)
		defer watchResponse(&p.body.staging, p.w, httpguard.VisitorOf(p.r).Conn).Stop()
	}
	acknowledge(p.w, stored, p.format.batch)
	return nil
}

func (p *submission) checkSize(size int) error {
	if size > p.o.MaxMessage {
		return tooLarge(fmt.Sprintf("the message body of %d bytes is over the limit of %d", size, p.o.MaxMessage))
	}
	return nil
}

// receiveText returns the body in UTF-8, without a byte order mark.
func (p *submission) receiveText() ([]byte, error) {
	b, limit := &p.body, int(p.o.MaxBody)
	if err := b.receive(p.w, p.r, p.o.MaxBody, limit); err != nil {
		return nil, err
	}
	if name := sniffCompression(b.text); name != "" {
		return nil, unsupported(fmt.Sprintf("the body is %s data instead of text; compress it once, and send Content-Encoding: %[1]s", name))
	}
	decoder, err := charset.NewDecoder(p.format.charset, b.text)
	if err != nil {
		return nil, unsupported("cannot read the body: " + err.Error())
	}
	if decoder != nil {
		err = b.convert(p.r.Context(), textDecoder{decoder}, limit)
	}
	return bytes.TrimPrefix(b.text, []byte(charset.Mark)), err
}

// receive reads a body of up to limit bytes, and decompresses it to at most decodedLimit bytes.
func (b *body) receive(w http.ResponseWriter, r *http.Request, limit int64, decodedLimit int) error {
	c, err := decompressor(contentEncodings(r))
	if err != nil {
		return err
	}
	return b.receiveWith(c, w, r, limit, decodedLimit)
}

// receiveWith is receive with a given decoder. Without one, the body stays as it is.
func (b *body) receiveWith(c converter, w http.ResponseWriter, r *http.Request, limit int64, decodedLimit int) error {
	if _, err := b.read(w, r, limit); err != nil {
		w.Header().Set("Connection", "close") // the rest of the body is not waited for
		return readError(err)
	}
	if c == nil {
		return nil
	}
	return b.convert(r.Context(), c, decodedLimit)
}

// readError returns the error to report for a body that could not be read whole.
func readError(err error) error {
	if over, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return tooLarge(fmt.Sprintf("the request body is over the limit of %d bytes", over.Limit))
	}
	if errors.Is(err, errNoMemory) || errors.Is(err, errTooSlow) {
		return err
	}
	if errors.Is(err, os.ErrDeadlineExceeded) { // not 400, after which a log shipper drops its data
		return health.OverLimit("the time for a body", protocol.Busy("the request body did not arrive within %s; send it again, or in smaller requests", patience))
	}
	return malformed("the request body ended early: %v", err)
}
