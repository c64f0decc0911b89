package httpapi

import (
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/klauspost/compress/snappy"
)

const (
	protobuf     = "application/x-protobuf"
	twoDocuments = "{\"index\":{}}\n{}\n{\"create\":{}}\n{}\n"
	created      = `{"index":{"status":201}}`
	failed       = `{"create":{"status":400,"error":"mapping"}}`
	cut          = "…" // ends a response whose connection breaks
)

func header(pairs ...string) http.Header {
	h := http.Header{}
	for pair := range slices.Chunk(pairs, 2) {
		h.Set(pair[0], pair[1])
	}
	return h
}

func post(target, body string, pairs ...string) *Request {
	path, query, _ := strings.Cut(target, "?")
	return &Request{URL: &url.URL{Path: path, RawQuery: query}, Header: header(pairs...), Body: []byte(body)}
}

func postWrite2(plain string) *Request {
	return post("/receive", string(snappy.Encode(nil, []byte(plain))),
		"Content-Type", protobuf+`; proto="io.prometheus.write.v2.Request"`, "Content-Encoding", "snappy")
}

func respond(status int, body string, pairs ...string) Response {
	body, broken := strings.CutSuffix(body, cut)
	resp := Response{Status: status, Header: header(pairs...), Body: strings.NewReader(body), Progress: func() {}}
	if broken {
		resp.Body = io.MultiReader(resp.Body, iotest.ErrReader(io.ErrUnexpectedEOF))
	}
	return resp
}

var (
	toBulk       = post("/logs/_bulk", twoDocuments)
	toOTLP       = post("/v1/traces", "x", "Content-Type", protobuf)
	toOTLPInJSON = post("/v1/logs", `{"resourceLogs":[]}`)
	toLoki       = post("/loki/api/v1/push", "x", "Content-Type", protobuf, "Content-Encoding", "snappy")
	toInflux     = post("/write?db=plant", "t v=1")
	toWebhook    = post("/write", "x")
	toWrite1     = post("/api/v1/write", "x", "Content-Type", protobuf, "Content-Encoding", "snappy")
	// It has two samples, a histogram and an exemplar.
	toWrite2 = postWrite2("\x22\x00\x2a\x04\x12\x00\x12\x00\x2a\x04\x1a\x00\x22\x00")
)

var responses = []struct {
	request     *Request
	contentType string
	want        Outcome
	bodies      []string
}{
	{toBulk, "", Confirmed, []string{
		`{"errors":false}`, `{"errors":false,"items":[]}`, `{"items":[` + created + "," + created + "]}",
		`{"errors":false,"items":[` + created + cut, `{"errors":false,"items":[{"index":{"_id":"1"}},{"create":{"_id":"2"}}]}`,
	}},
	{toBulk, "", Itemized, []string{
		`{"items":[` + created + "," + failed + "]}", `{"errors":false,"items":[` + failed + "," + created + "]}",
		`{"items":[{"index":{"error":{}}},{"create":{"status":429}}],"errors":true}`,
	}},
	{toBulk, "", Unconfirmed, []string{
		"", "ok", "{}", "[]", cut, `{"took":3}`, `{"errors":true}`, `{"errors":null}`, `{"items":[1,2]}`, `{"items":{"errors":false}}`,
		`{"items":[` + failed + "]}", `{"errors":false,"items":[` + created + "]}", `{"errors":true,"items":[` + created,
		`{"items":[{"index":{"_id":"1"}},{"create":{"_id":"2"}}]}`, `{"errors":true,"items":[` + created + "," + created + "]}",
		`{"items":[` + created + "," + created + "," + failed + "]}",
	}},
	{post("/_bulk", `{"delete":{}}`), "", Confirmed, []string{`{"items":[{"delete":{"status":404}}]}`}},
	{post("/_bulk", `{"delete":{}}`), "", Itemized, []string{`{"items":[{"delete":{"status":503}}]}`}},
	{post("/_bulk", "x", "Content-Encoding", "br"), "", Unconfirmed, []string{`{"items":[]}`, `{"items":[` + failed + "]}"}},
	{post("/", twoDocuments), "", Itemized, []string{`{"items":[` + created + "," + failed + "]}"}},
	{post("/", twoDocuments), "", Unconfirmed, []string{`{"items":[` + failed + "]}", `{"errors" : true}`, `{"took":1,` + cut}},
	{post("/", `{"update":{"price":1}}`), "", Confirmed, []string{"", "ok", "thanks", "{}"}},

	{toOTLP, protobuf, Confirmed, []string{"", "\x0a\x00", "\x0a\x06\x12\x04slow", "{}"}},
	{toOTLP, protobuf, Unconfirmed, []string{"\x0a\x07\x08", cut}},
	{toOTLP, "", PartlyRejected, []string{"\x0a\x02\x08\x03"}},
	{toOTLPInJSON, "", Confirmed, []string{"", `{"partialSuccess":{}}`, `{"partialSuccess":{"rejectedLogRecords":"0","errorMessage":"2 are late"}}`}},
	{toOTLPInJSON, "", PartlyRejected, []string{`{"partialSuccess":{"rejectedLogRecords":"10"}}`}},
	{toOTLPInJSON, "", Unconfirmed, []string{"Please log in", `{"partialSuccess":{`}},
	{post("/v1/logs", "{}"), "", Confirmed, []string{"ok"}},

	{toInflux, "", Confirmed, []string{"", "{}\n"}},
	{toInflux, "", Unconfirmed, []string{`{"error":"log in"}`, cut}},
	{toLoki, "", Unconfirmed, []string{"default backend"}},
	{toWrite1, "", Confirmed, []string{"", "ok"}},
	{toWrite1, "", WebPage, []string{"\n<!DOCTYPE html>"}},

	{toWebhook, "", Confirmed, []string{"", "ok", cut, `{"errors":[ ]}`, `{"errors":null,"data":{"errors":true},"items":[1]}`}},
	{toWebhook, "", Unconfirmed, []string{`{"errors":[{"message":"no field"}]}`, `{"items":[1],"errors":true}`, `{"items":2,"errors":true}`}},
	{toWebhook, "", PartlyRejected, []string{` { "partial_success" : {"rejected_data_points": 1}}`}},
	{toWebhook, protobuf, Confirmed, []string{"\x0a\x02\x08\x03"}},
	{toWebhook, protobuf, PartlyRejected, []string{"\x0a\x07\x08\x03\x12\x03old"}},
	{toWebhook, "text/html", Confirmed, []string{"ok", "<b>ok</b>", `{"echo":"<html>"}`}},
	{toWebhook, "Text/HTML", WebPage, []string{"<form>", "<script>login()</script>", "\ufeff<html>" + cut}},
	{post("/", `{"errors":true}`), "", Confirmed, []string{`{"id":1,"errors":true}`}},
}

func TestWhatABodyConfirms(t *testing.T) {
	for _, c := range responses {
		for _, body := range c.bodies {
			got := Of(c.request).Confirm(c.request, respond(http.StatusOK, body, "Content-Type", c.contentType))
			if got.Outcome != c.want {
				t.Errorf("%s with %q: got %+v, want %d", c.request.URL, body, got, c.want)
			}
		}
	}
}

func TestWhatAStatusAndHeadersConfirm(t *testing.T) {
	for i, c := range []struct {
		request  *Request
		response Response
		want     Outcome
	}{
		{toLoki, respond(204, ""), Confirmed},
		{toLoki, respond(260, ""), Unconfirmed},
		{toOTLP, respond(260, ""), Unconfirmed},
		{toWrite2, respond(204, ""), Unconfirmed},
		{toWrite2, respond(204, "", samplesWritten, "0"), Unconfirmed},
		{toWrite2, respond(204, "", samplesWritten, "all"), Unconfirmed},
		{toWrite2, respond(204, "", samplesWritten, "2", exemplarsWritten, "1"), PartlyRejected},
		{toWrite2, respond(204, "", samplesWritten, "2", histogramsWritten, "1"), Confirmed},
		{postWrite2("\x2a\x02\x2a\x00"), respond(204, "", samplesWritten, "0"), Confirmed}, // only metadata
		{postWrite2("\x2a\x09"), respond(204, "", samplesWritten, "0"), Unconfirmed},
	} {
		if got := Of(c.request).Confirm(c.request, c.response); got.Outcome != c.want {
			t.Errorf("case %d: got %+v, want %d", i, got, c.want)
		}
	}
}

func TestOnlyRemoteWriteLokiAndOTLPDefineInvalidData(t *testing.T) {
	text := header("Content-Type", "text/plain; charset=utf-8")
	for i, c := range []struct {
		request *Request
		status  int
		header  http.Header
		want    bool
	}{
		{toWrite1, 400, text, true}, {toWrite2, 400, header("Content-Type", "text/plain", samplesWritten, "0"), true},
		{toWrite1, 500, text, false}, {toWrite1, 400, nil, false}, {toWrite1, 400, header("Content-Type", "text/html"), false},
		{toWrite2, 400, text, false}, {toLoki, 400, text, true}, {toLoki, 400, nil, false}, {toInflux, 400, text, false},
		{toOTLP, 400, text, true}, {toOTLP, 400, header("Content-Type", protobuf), true}, {toOTLPInJSON, 400, header("Content-Type", jsonType), true},
		{toOTLP, 400, header("Content-Type", "text/html"), false}, {toOTLP, 500, text, false},
	} {
		if Of(c.request).Explain(c.request, &Failure{Status: c.status, Header: c.header}).Invalid != c.want {
			t.Errorf("case %d: want %t", i, c.want)
		}
	}
}

func TestBulkFilterKeepsAResultForEachAction(t *testing.T) {
	const wide = "filter_path=errors,items.*.error,items.*.status"
	for target, want := range map[string]string{
		"/_bulk?a=%2f&filter_path=items.*.error&b": "a=%2f&" + wide + "&b",
		"/_bulk/?filter%5Fpath=-items":             wide,
		"/_bulk":                                   "",
		"/hook?filter_path=took":                   "filter_path=took",
	} {
		r := post(target, twoDocuments)
		Of(r).Prepare(r.URL)
		if r.URL.RawQuery != want {
			t.Errorf("%s: got %s", target, r.URL)
		}
	}
}

func TestPendingRequestGets202(t *testing.T) {
	for _, c := range responses {
		if ack := Of(c.request).Acknowledge(c.request, true); ack.Status != http.StatusAccepted || ack.ContentType == "" {
			t.Errorf("%s: got %+v", c.request.URL, ack)
		}
	}
}

func FuzzConfirm(f *testing.F) {
	for _, c := range responses {
		for _, body := range c.bodies {
			f.Add(c.request.URL.String(), string(c.request.Body), c.contentType, body)
		}
	}
	f.Fuzz(func(t *testing.T, target, request, contentType, body string) {
		for _, r := range []*Request{post(target, request, "Content-Type", contentType), postWrite2(request)} {
			got := Of(r).Confirm(r, respond(http.StatusOK, body, "Content-Type", contentType, samplesWritten, "1"))
			if got.Outcome == Itemized && len(got.Items) != len(SplitActions(r.PlainBody())) {
				t.Errorf("%d items", len(got.Items))
			}
		}
	})
}

func FuzzSplitActions(f *testing.F) {
	f.Add(twoDocuments + "\n{ \"delete\" : {}}\r\n{\"update\":{}}\n{}")
	f.Fuzz(func(t *testing.T, body string) {
		var joined []byte
		for _, a := range SplitActions([]byte(body)) {
			joined = append(joined, a.Text...)
		}
		if joined != nil && strings.TrimSpace(string(joined)) != strings.TrimSpace(body) {
			t.Errorf("the actions make %q", joined)
		}
	})
}
