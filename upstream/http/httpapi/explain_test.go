package httpapi

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

func TestOnlyAnAPIsOwnWordsSayThatAPartIsStored(t *testing.T) {
	const text = "text/plain; charset=utf-8"
	toSplunk := post("/services/collector/event", `{"event":"a"}{"event":""}`)
	for i, c := range []struct {
		request         *Request
		status          int
		mediaType, body string
		want            Outcome
		invalid         bool
	}{
		{toInflux, 400, jsonType, `{"error":"partial write: field type conflict: input field \"state\" dropped=1"}`, PartlyRejected, false},
		{toInflux, 422, jsonType, `{"code":"unprocessable entity","message":"failure writing points to database: partial write: dropped=1"}`, PartlyRejected, false},
		{toInflux, 400, jsonType, `{"error":"partial write of line protocol occurred","data":[]}`, PartlyRejected, false},
		{toInflux, 400, jsonType, `{"error":"unable to parse 'log text=\"partial write': unbalanced quotes"}`, Unconfirmed, false},
		{toInflux, 500, jsonType, `{"error":"partial write"}`, Unconfirmed, false},
		{toLoki, 400, text, "entry too far behind, oldest acceptable timestamp is: 2027-01-01", ProbablyPartlyRejected, true},
		{toLoki, 400, text, "Max entry size '1000' bytes exceeded for stream '{}'", ProbablyPartlyRejected, true},
		{toLoki, 400, text, "loghttp.PushRequest.Streams: []loghttp.LogProtoStream: unmarshalerDecoder", Unconfirmed, true},
		{toLoki, 400, text, "Client sent an HTTP request to an HTTPS server.", Unconfirmed, true},
		{toLoki, 400, "text/html", "no entry here", Unconfirmed, false},
		{toLoki, 429, text, "Per stream rate limit exceeded", Unconfirmed, false},
		{toWrite1, 500, text, "too old sample\n", Unconfirmed, true},
		{toWrite1, 500, text, "label name \"job\" is not unique: invalid sample", Unconfirmed, false},
		{toSplunk, 400, jsonType, `{"code":13,"invalid-event-number":1}`, Itemized, false},
		{toSplunk, 400, jsonType, `{"code":13,"invalid-event-number":2}`, Unconfirmed, false},
		{toSplunk, 400, jsonType, `{"code":7,"invalid-event-number":1}`, Unconfirmed, false},
		{toSplunk, 400, jsonType, `{"code":6}`, Unconfirmed, false},
		{post("/services/collector/raw", "a\nb"), 400, jsonType, `{"code":6,"invalid-event-number":0}`, Unconfirmed, false},
		{post("/hook", "a"), 400, jsonType, `{"error":"partial write"}`, Unconfirmed, false},
	} {
		got := Of(c.request).Explain(c.request, &Failure{Status: c.status, Header: header("Content-Type", c.mediaType), Start: []byte(c.body)})
		if got.Outcome != c.want || got.Invalid != c.invalid {
			t.Errorf("case %d: got %+v", i, got)
		}
	}
}

func TestOnlyAnErrorOfTheDocumentIsFinal(t *testing.T) {
	for result, want := range map[string]bool{
		`"status":400,"error":{"type":"mapper_parsing_exception"}`:          true,
		`"status":409,"error":{"type":"version_conflict_engine_exception"}`: true,
		`"status":400,"error":{"type":"validation_exception"}`:              false,
		`"status":403,"error":{"type":"cluster_block_exception"}`:           false,
		`"status":400,"error":"mapper_parsing_exception"`:                   false,
	} {
		r := post("/_bulk", twoDocuments)
		got := Of(r).Confirm(r, respond(200, fmt.Sprintf(`{"errors":true,"items":[%s,{"create":{%s}}]}`, created, result)))
		if len(got.Items) != 2 || got.Items[1].Bad != want || string(got.Items[1].Record) != "{\"create\":{}}\n{}\n" {
			t.Errorf("%s: got %+v", result, got)
		}
	}
}

var eventLists = map[string][]string{
	`{"event":1}{"event":2} {"event":"}"}`: {`{"event":1}`, `{"event":2}`, `{"event":"}"}`},
	"{\n\"event\":1\n}\n\n{}":              {"{\n\"event\":1\n}", "{}"},
	"{}\n{\"event\n{}":                     {"{}", `{"event`, "{}"},
	` [{"event":1}, {}]`:                   {`{"event":1}`, "{}"},
}

func TestEventsAreSplitAsSplunkCountsThem(t *testing.T) {
	for body, want := range eventLists {
		var got []string
		for _, event := range splitEvents([]byte(body)) {
			got = append(got, strings.TrimSuffix(string(event), "\n"))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: got %q", body, got)
		}
	}
}

func FuzzSplitEvents(f *testing.F) {
	for body := range eventLists {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		original := bytes.Clone(body)
		joined := bytes.Join(splitEvents(body), nil)
		isList := bytes.HasPrefix(bytes.TrimSpace(body), []byte("["))
		if !bytes.Equal(body, original) || !isList && !bytes.Equal(bytes.Join(bytes.Fields(joined), nil), bytes.Join(bytes.Fields(body), nil)) {
			t.Errorf("%q is split into %q", original, joined)
		}
	})
}

func number(field protowire.Number, value int64) string {
	return string(protowire.AppendVarint(protowire.AppendTag(nil, field, protowire.VarintType), uint64(value)))
}

func fixed(field protowire.Number, value int64) string {
	return string(protowire.AppendFixed64(protowire.AppendTag(nil, field, protowire.Fixed64Type), uint64(value)))
}

// timedRequests make a request with an old record, and one at a time.
var timedRequests = map[string]func(time.Time) *Request{
	"remote write 1.0": func(at time.Time) *Request {
		return postWrite1(nested(1, nested(2, number(2, 1), number(2, at.UnixMilli()))))
	},
	"remote write 2.0, with a histogram": func(at time.Time) *Request {
		return postWrite2(nested(4, "") + nested(5, nested(2, number(2, 1))+nested(3, number(15, at.UnixMilli()))))
	},
	"Loki in protobuf": func(at time.Time) *Request {
		entries := nested(2, nested(1, number(1, 1)), nested(1, number(1, at.Unix())))
		return post("/loki/api/v1/push", encodedAs("snappy", nested(1, entries)), "Content-Type", protobuf)
	},
	"OTLP's metrics in protobuf": func(at time.Time) *Request {
		metrics := nested(2, nested(5, nested(1, fixed(3, 1)))) + nested(2, nested(9, nested(1, fixed(2, 1)+fixed(3, at.UnixNano()))))
		return post("/v1/metrics", nested(1, nested(2, metrics)), "Content-Type", protobuf)
	},
	"OTLP's logs in protobuf": func(at time.Time) *Request {
		return post("/v1/logs", nested(1, nested(2, nested(2, fixed(1, 1), fixed(1, at.UnixNano())))), "Content-Type", protobuf)
	},
	"OTLP in JSON": func(at time.Time) *Request {
		return post("/v1/logs/", fmt.Sprintf(`{"resourceLogs":[{"timeUnixNano":1},{"timeUnixNano": "%d"}]}`, at.UnixNano()), "Content-Type", jsonType)
	},
	"Loki in JSON": func(at time.Time) *Request {
		return post("/loki/api/v1/push", fmt.Sprintf(`{"streams":[{"values":[["1",""],["%d","",{}]]}]}`, at.UnixNano()), "Content-Type", jsonType)
	},
}

func TestJoinedRequestsSpanOnlyMinutes(t *testing.T) {
	first := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for name, at := range timedRequests {
		for later, want := range map[time.Duration]bool{MaxSpan: true, MaxSpan + time.Second: false, -MaxSpan - time.Second: false} {
			if _, fits := partOf(at(first)).Span.With(partOf(at(first.Add(later))).Span); fits != want {
				t.Errorf("%s: a request that is %s later fits: %t", name, later, fits)
			}
		}
	}
	if partOf(post("/loki/api/v1/push", `{"streams":[{"values":[[1,"a"]]}]}`, "Content-Type", jsonType)) != nil {
		t.Error("a push that Loki cannot read is joined")
	}
}

func FuzzNewestRecord(f *testing.F) {
	for _, at := range timedRequests {
		f.Add(at(time.Unix(1e9, 0)).PlainBody())
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		line, _ := newestLine(body)
		for _, s := range [...]Span{
			line, newestEntry(body), newestSample(body, series1Field, 4),
			newestExported(post("/v1/metrics", "", "Content-Type", protobuf), body), newestExported(toOTLPInJSON, body),
		} {
			if both, fits := s.With(s); both != s || !fits {
				t.Errorf("%v does not fit itself", s)
			}
		}
	})
}

func TestHeadersAreLeftOutOnlyByTheirExactName(t *testing.T) {
	for name, left := range map[string]bool{"Traceparent": true, "X-Request-Id": true, "Qw-Otel-Traces-Index": false, "X-My-Request-Id": false} {
		h := header(name, "1")
		if ForgetRequest(h); (len(h) == 0) != left {
			t.Errorf("%s is left out: %t", name, len(h) == 0)
		}
	}
}

func TestCountsOfRemoteWriteSayWhatAFailureHasStored(t *testing.T) {
	onlyExemplar := postWrite2(nested(5, nested(4, "")))
	for i, c := range []struct {
		request *Request
		status  int
		written string
		want    Outcome
	}{
		{toWrite2, 400, "3", Confirmed}, {toWrite2, 400, "2", PartlyRejected}, {toWrite2, 400, "0", Unconfirmed}, {toWrite2, 400, "", Unconfirmed},
		{toWrite2, 500, "3", Unconfirmed}, {toWrite2, 429, "2", Unconfirmed},
		{onlyExemplar, 400, "0", Confirmed}, {onlyExemplar, 400, "", Unconfirmed}, {toWrite1, 400, "3", Unconfirmed},
	} {
		got := Of(c.request).Explain(c.request, &Failure{Status: c.status, Header: header(samplesWritten, c.written)})
		if got.Outcome != c.want {
			t.Errorf("case %d: got %+v", i, got)
		}
	}
}
