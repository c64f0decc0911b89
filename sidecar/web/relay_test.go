package web

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

// ask sends a request such as "POST relay/write" about the topic t.
func ask(d *Door, request, headers, body string) *httptest.ResponseRecorder {
	method, target, _ := strings.Cut(request, " ")
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, "/v1/topics/t/"+target, strings.NewReader(body))
	addHeaders(r, headers)
	d.serve(w, r)
	return w
}

func TestPartsOfTheRequestAreStoredWithTheBody(t *testing.T) {
	const asForm = "Content-Type: " + typeForm
	for _, c := range []struct{ request, headers, body, stored, properties string }{
		{"POST messages", asForm, "a=1", "a=1", "||||"},
		{"POST messages", "Content-Type: text/CSV; header=present\nContent-Encoding: gzip\nX-A: b", gzipped("a"), "a", "text/CSV; header=present||||"},
		{"POST messages", "Content-Encoding: snappy", "a", "a", "|snappy|||"},
		{"POST messages?property.HTTP_CONTENT_TYPE=a/b", "Content-Type: c/d", "a", "a", "a/b||||"},
		{"POST messages?split=lines", "Content-Type: application/x-ndjson", "{}", "{}", "||||"},
		{"POST relay", asForm, "t v=1", "t v=1", "||POST ||relay"},
		{"PUT relay/a%2Fb/", asForm, "a=1", "a=1", typeForm + "||PUT /a%2Fb/||relay"},
		{"POST relay/_bulk?split=x&u=me&p=word", "Content-Type: application/x-ndjson\nContent-Encoding: gzip\nAuthorization: Token word\nX-A: b c",
			gzipped("{}"), gzipped("{}"), "application/x-ndjson|gzip|POST /_bulk?split=x|X-A=b+c|relay"},
	} {
		d, e := relayDoor(t, ingest.DoorSettings{RelayPaths: []string{"/a%2Fb"}}, Options{})
		if w := ask(d, c.request, c.headers, c.body); w.Code != http.StatusOK {
			t.Fatalf("%s: %d %s", c.request, w.Code, w.Body)
		}
		p := message.ParseProperties(e.Expect(t, c.stored)[0].Properties)
		got := strings.Join([]string{
			p[httpprops.ContentType], p[httpprops.ContentEncoding], p[httpprops.RelayRequest], p[httpprops.RelayHeaders], p[message.PropertyShardingKey],
		}, "|")
		if got != c.properties {
			t.Errorf("%s: got %s, want %s", c.request, got, c.properties)
		}
	}
}

func TestRelayRespondsAsItsClientsExpect(t *testing.T) {
	for _, c := range [][3]string{
		{"POST relay/write?db=a", "", "204  "},
		{"POST relay/api/v1/write", "Content-Type: application/x-protobuf", "204  "},
		{"POST relay/v1/traces", "Content-Type: application/x-protobuf", "200 application/x-protobuf "},
		{"POST relay/v1/logs", "Content-Type: application/json", "200 application/json {}\n"},
		{"POST relay/_bulk", "", `200 application/json {"took":0,"errors":false,"items":[]}` + "\n"},
		{"GET relay/ping", "", "204  "},
	} {
		d, _ := recordingDoor(t, Options{})
		w := ask(d, c[0], c[1], "x")
		if got := fmt.Sprintf("%d %s %s", w.Code, w.Header().Get("Content-Type"), w.Body); got != c[2] {
			t.Errorf("%s: got %q", c[0], got)
		}
	}
}

func TestRelayStoresOnlyTheWritesOfItsUsers(t *testing.T) {
	users := ingest.Settings{Name: {Users: map[string]ingest.User{"me": {Password: "word"}}}}
	for c, want := range map[[2]string]int{
		{"POST relay/write", "Authorization: Token me:word"}: 204, {"POST relay/write?u=me&p=word", ""}: 204,
		{"POST relay/write", "Authorization: Token word"}: 401, {"POST relay/write?u=me&p=other", ""}: 403,
		{"POST relay/%2e%2e/x?u=me&p=word", ""}: 400, {"GET relay/query?u=me&p=word", ""}: 405, {"DELETE relay/a?u=me&p=word", ""}: 405,
	} {
		e := &ingesttest.Engine{}
		w := ask(newDoor(t, ingest.Options{Engine: e, Settings: users}, Options{}), c[0], c[1], "x")
		if w.Code != want || (len(e.Stored()) == 1) != (want == http.StatusNoContent) {
			t.Errorf("%q: %d %s, and %d stored", c, w.Code, w.Body, len(e.Stored()))
		}
	}
}
