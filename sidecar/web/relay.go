package web

import (
	"bufio"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"time"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// This file stores whole requests, which an HTTP upstream replays.

// relayKey is the ordering key of all relayed requests. Prometheus rejects samples that arrive out of order.
const relayKey = "relay"

var relayPrefix = regexp.MustCompile(`^(/[^/]*){4}`) // /v1/topics/{topic}/relay, however it is escaped

// maxRateDelay is how long a request waits for a rate limit. Prometheus waits 30 s for a response.
const maxRateDelay = 20 * time.Second

// errOversized is joined to the error of a relayed request that gets 413.
var errOversized = errors.New("the relayed request is too large")

func relayFormatOf(r *http.Request) (f format, err error) {
	f.relayed, err = httpprops.NewRequest(r.Method, relayPrefix.ReplaceAllString(r.URL.EscapedPath(), ""), r.URL.RawQuery, r.Header)
	if err != nil {
		return f, malformed("%v", err)
	}
	request, _ := f.relayed.Encode()
	f.attributes = ingest.Message{OrderingKey: relayKey, Properties: []ingest.Property{{Name: httpprops.RelayRequest, Value: request}}}
	f.key, err = idempotencyKeyOf(r.Header)
	return f, err
}

// storeRelayed stores the request, and responds as the client's own server would. Those clients cannot read a receipt.
func (p *submission) storeRelayed() error {
	request := &httpapi.Request{URL: p.format.relayed.URL(url.URL{}), Header: p.r.Header}
	if httpapi.NeedsSnappy(request) && !fromSidecar(p.r) { // a sidecar cannot change what it has stored
		p.w.Header().Set("Accept-Encoding", "snappy")
		return unsupported("send remote write with Content-Encoding: snappy, which every receiver accepts")
	}
	api := httpapi.Of(request)
	content, err := p.receiveRelayed(api)
	if err != nil {
		return err
	}
	request.Open, request.Size = content.open, content.size
	memory := api.AcknowledgeMemory(request)
	err = p.o.Budget.CheckRequest(memory)
	if err != nil {
		return tooLarge(err.Error())
	}
	err = p.body.stage(p.r.Context(), max(len(content.stored)+perMessage, memory))
	if err != nil {
		return err
	}
	stored, err := p.putDelayed(p.messageOf(content))
	p.partAtStop(p.w) // the stop may have begun meanwhile
	if err != nil {
		return err
	}
	var o totals
	o.add(stored)
	// A stream with the level upstream responds with 202 during an outage. Fluent Bit's outputs es and splunk take that for a failure.
	ack := api.Acknowledge(request, o.status(p.w) == http.StatusAccepted)
	if ack.Rest == nil {
		p.body.release()
	}
	p.body.staging.Shrink(memory)
	conn := httpguard.VisitorOf(p.r).Conn
	input, staging := watchResponse(&p.body.input, p.w, conn), watchResponse(&p.body.staging, p.w, conn)
	defer input.Stop()
	defer staging.Stop()
	writeAcknowledgement(p.w, input.Writer(staging.Writer(p.w)), ack)
	return nil
}

// putDelayed waits for a rate limit, because some shippers repeat a request only once. A sidecar does its own waiting.
func (p *submission) putDelayed(m ingest.Message) ([]ingest.Stored, error) {
	ctx, began := p.r.Context(), time.Now()
	for {
		stored, err := p.ingest.Put(ctx, p.client, p.topic, []ingest.Message{m})
		wait := ingest.RetryAfter(err)
		if wait == 0 || fromSidecar(p.r) || time.Since(began)+wait > maxRateDelay || !wake.Sleep(ctx, wait) {
			return stored, err
		}
	}
}

// forShipper turns 429, after which Prometheus drops its samples, into 503, and marks a 413 for the status.
// A sidecar keeps the 429, from which it knows that nothing is stored. An unlisted path gets 503 too, so that its
// requests wait in the shipper until it is listed.
func (p *submission) forShipper(err error) error {
	own, hasStatus := errors.AsType[*statusError](err)
	switch {
	case errors.Is(err, ingest.ErrUnlisted):
		return &protocol.Error{Code: protocol.ServiceNotAvailable, Remark: protocol.AsError(err).Remark}
	case err == nil, fromSidecar(p.r):
	case hasStatus && own.status == http.StatusRequestEntityTooLarge:
		return errors.Join(err, errOversized)
	case protocol.AsError(err).Code == protocol.SystemBusy:
		return errors.Join(&statusError{http.StatusServiceUnavailable, protocol.AsError(err)}, err)
	}
	return err
}

// writeAcknowledgement sends the head of a response to w, and the rest to body, which leads to w.
func writeAcknowledgement(w http.ResponseWriter, body io.Writer, ack httpapi.Acknowledgement) {
	bePatient(w)
	maps.Copy(w.Header(), ack.Header)
	if ack.ContentType != "" {
		w.Header().Set("Content-Type", ack.ContentType)
	}
	w.WriteHeader(ack.Status)
	_, _ = io.WriteString(body, ack.Body) // fails when the client is gone
	if ack.Rest != nil {
		buffered := bufio.NewWriterSize(body, 16<<10)
		ack.Rest(buffered)
		_ = buffered.Flush()
	}
}
