// Package httpapi knows the write APIs of HTTP servers. Each has one file, which says how to recognize its requests,
// how the relay responds to its clients, how requests are joined, which response confirms a delivery, and which
// says that a part is stored and the rest is bad.
package httpapi

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"net/url"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// An API is one kind of write request.
type API struct {
	// Ordered means that its servers have a time window, and so may refuse a request that a later one has overtaken.
	Ordered bool
	// Vague means that its servers report bad records with ProbablyPartlyRejected.
	Vague bool

	recognizes  func(*Request) bool
	acknowledge func(*Request) Acknowledgement
	confirm     func(*Request, *Response) Report
	explain     func(*Request, *Failure) Report // optional; see Explain
	prepare     func(*url.URL)                  // optional; see Prepare
	records     func(plain []byte) [][]byte     // optional; see Records
	memory      func(*Request) int              // optional; see AcknowledgeMemory

	part        func(r *Request, plain []byte, maxPlain int) *Part // optional; see Part
	seriesField protowire.Number                                   // of remote write; see Lookup
}

// Of returns the API of a request, which is Other if no specific one fits.
func Of(r *Request) *API {
	for _, api := range [...]*API{bulk, loki, otlp, splunk, remoteWrite2, remoteWrite1, influxDB} {
		if api.recognizes(r) {
			return api
		}
	}
	return Other
}

// An Acknowledgement is the response that a client expects after a success.
type Acknowledgement struct {
	Status            int
	ContentType, Body string
	Header            http.Header // further headers; may be nil
	// Rest, if not nil, writes what follows Body. It reads the request's body.
	Rest func(io.Writer)
}

func successInJSON(body string) Acknowledgement {
	return Acknowledgement{Status: http.StatusOK, ContentType: "application/json", Body: body}
}

// AcknowledgeMemory returns the bytes that it takes to acknowledge a request.
func (a *API) AcknowledgeMemory(r *Request) int {
	if a.memory == nil {
		return 0
	}
	return a.memory(r)
}

// Acknowledge returns the relay's response to a stored request. pending means that the request is not durable yet.
func (a *API) Acknowledge(r *Request, pending bool) Acknowledgement {
	ack := a.acknowledge(r)
	if !pending {
		return ack
	}
	if ack.Status == http.StatusNoContent {
		empty := acknowledgeOTLP(r)
		ack.ContentType, ack.Body = empty.ContentType, empty.Body
	}
	ack.Status = http.StatusAccepted
	return ack
}

// Prepare changes a request's URL if its response could otherwise not be matched to it.
func (a *API) Prepare(u *url.URL) {
	if a.prepare != nil {
		a.prepare(u)
	}
}

// A Failure is a response that is no 2xx.
type Failure struct {
	Status int
	Header http.Header
	Start  []byte // of the body
}

func (f *Failure) isPlainText() bool { return strings.HasPrefix(contentType(f.Header), "text/plain") }

// Explain returns what the API's own failures say about a request. Any other is Unconfirmed.
func (a *API) Explain(r *Request, f *Failure) (report Report) {
	if a.explain != nil {
		report = a.explain(r, f)
	}
	report.Ordered = report.Ordered || a.Ordered
	return report
}

// Records divides a request that has had an Itemized response as that does.
func (a *API) Records(r *Request) (records [][]byte) {
	if a.records != nil {
		return a.records(r.PlainBody())
	}
	for _, action := range SplitActions(r.PlainBody()) {
		records = append(records, action.Text)
	}
	return records
}

// A Response is a 2xx response whose body has not been read.
type Response struct {
	Status int
	Header http.Header
	// Body is decoded and bounded. If it is incomplete, it keeps returning an error other than io.EOF.
	Body io.Reader
	// Progress is called after each result of a bulk request, so that the caller can extend its bounds.
	Progress func()
	// Redirected means that the request has followed a redirect.
	Redirected bool
}

// An Outcome is what a response says about its request.
type Outcome uint8

// The outcomes.
const (
	Unconfirmed    Outcome = iota // any part may be stored
	Confirmed                     // everything is stored
	Itemized                      // each record has a result, and some have failed
	PartlyRejected                // a part is bad, and the rest is stored
	// ProbablyPartlyRejected is the same, in words that a proxy or a wrong setting could cause too.
	ProbablyPartlyRejected
	WebPage // a login page, or the response of a webhook
)

// A Report is the meaning of a response. Its texts may quote the server, unfiltered.
type Report struct {
	Outcome Outcome
	Reason  string // for Unconfirmed and PartlyRejected, a clause that can follow "but"
	Text    string // the server's own words, which follow Reason; for WebPage, its text
	Items   []Item // for Itemized
	// Invalid means that the API defines the response as being about the data of its request.
	Invalid bool
	// Ordered is API.Ordered, for this response.
	Ordered bool
}

func unconfirmed(reason string) Report { return Report{Outcome: Unconfirmed, Reason: reason} }

const incompleteBody = "the body that says what is stored is incomplete"

// Confirm reads as much of a response as it needs to tell what is stored.
func (a *API) Confirm(r *Request, resp Response) Report {
	body := bufio.NewReaderSize(resp.Body, sniffedBytes)
	resp.Body = body
	if mayBePage(resp.Header, body) {
		text, err := io.ReadAll(body)
		if isPage(text) || resp.Redirected && (err != nil || markup.Match(text)) {
			return Report{Outcome: WebPage, Text: Text(resp.Header, text)}
		}
		resp.Body = io.MultiReader(bytes.NewReader(text), body)
	}
	return a.confirm(r, &resp)
}

// saying returns the report with a body as its Text.
func (r Report) saying(body []byte) Report {
	if len(body) > 0 {
		r.Reason, r.Text = r.Reason+"; it says", string(body)
	}
	return r
}
