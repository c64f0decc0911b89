package httpapi

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
)

func bulkAcknowledgement(agent string, body []byte) []byte {
	ack := bulk.Acknowledge(&Request{URL: &url.URL{Path: "/_bulk"}, Header: http.Header{"User-Agent": {agent}}, Body: body}, false)
	out := bytes.NewBufferString(ack.Body)
	ack.Rest(out)
	return out.Bytes()
}

func TestBulkResponseFitsFluentBitsBuffer(t *testing.T) {
	body := []byte(strings.Repeat("{\"create\":{}}\n{}\n", 10_000))
	short, whole := bulkAcknowledgement("Fluent-Bit", body), bulkAcknowledgement("other", body)
	if len(short) > 500_000 || !json.Valid(short) || bytes.Count(whole, []byte("201")) != 10_000 {
		t.Errorf("Fluent Bit gets %d bytes, and others %d", len(short), len(whole))
	}
}

func TestRemoteWrite2GetsItsCounts(t *testing.T) {
	const series = "\x2a\x0c" + "\x12\x00\x12\x00\x12\x00" + "\x1a\x00\x1a\x00" + "\x22\x00"
	r := &Request{Header: http.Header{"Content-Encoding": {"snappy"}}, Body: snappy.Encode(nil, []byte("\x22\x00"+series+series))}
	for _, pending := range []bool{false, true} {
		h := remoteWrite2.Acknowledge(r, pending).Header
		if h.Get(samplesWritten) != "6" || h.Get(histogramsWritten) != "4" || h.Get(exemplarsWritten) != "2" {
			t.Errorf("got %v", h)
		}
	}
}

func FuzzBulkAcknowledgement(f *testing.F) {
	f.Add([]byte("{\"index\":{\"_index\":\"a\\\"\",\"_id\":1}}\n{}\n\n{\"delete\":{\"_id\":"))
	f.Fuzz(func(t *testing.T, body []byte) {
		got := bulkAcknowledgement("", body)
		if !json.Valid(got) {
			t.Fatalf("got %q", got)
		}
	})
}
