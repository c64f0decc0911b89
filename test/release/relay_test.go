//go:build release

package release

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

// A relayedRequest is what a server must get of a producer's request.
type relayedRequest struct {
	method, target, body string
	headers              []string // alternating names and values
}

var relayedRequests = []relayedRequest{
	{"POST", "/api/v1/write", "\x00\xff\x01\x02", []string{"Content-Type", "application/x-protobuf", "Content-Encoding", "snappy", "X-Scope-Orgid", "north, south"}},
	{"POST", "/write?db=plant%201&precision=s", "pump rpm=1200 1", []string{"Content-Type", "text/plain; charset=utf-8"}},
	{"PUT", "/documents/a%20b", `{"id":7}`, []string{"Content-Type", "application/json", "If-Match", `"6"`}},
}

// TestRelayedRequestsUpgrade replays the HTTP requests that a released edge has stored during an outage.
func TestRelayedRequestsUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(fourthRelease), func(t *testing.T, released *version, how shutdown) {
		address := harness.FreeAddr(t)
		e := newForwardingEdge(t, "http", "http://"+address+"/base")
		e.start(released)
		for _, r := range relayedRequests {
			e.relay(r)
		}
		e.awaitBacklog(len(relayedRequests))
		how.stop(e.Child)

		received := recordRequests(t, address)
		e.start(current)
		last := relayedRequest{method: "POST", target: "/v1/logs", body: "after"}
		e.relay(last)
		for _, want := range append(slices.Clone(relayedRequests), last) {
			select {
			case got := <-received:
				got.expect(t, "/base", want)
			case <-bounded(t).Done():
				t.Fatalf("timed out waiting for %s %s", want.method, want.target)
			}
		}
		e.awaitStatus("no backlog and no dead letter", func(s edgeStatus) bool { return s.Backlog == 0 && s.DeadLetters.Messages == 0 })
	})
}

// relay stores a request in the topic readings.
func (e *edge) relay(r relayedRequest) {
	e.t.Helper()
	resp := e.http.open(r.method+" /v1/topics/readings/relay"+r.target, r.body, r.headers...)
	check(e.t, resp.Body.Close())
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusNoContent {
		e.t.Fatalf("the relay responds to %s %s with %s", r.method, r.target, resp.Status)
	}
}

type receivedRequest struct {
	method, target, body string
	header               http.Header
}

// recordRequests starts a server that accepts every complete request.
func recordRequests(t *testing.T, address string) <-chan receivedRequest {
	received := make(chan receivedRequest)
	listener, err := net.Listen("tcp", address)
	check(t, err)
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			http.Error(w, fmt.Sprint("cannot read the body: ", err), http.StatusServiceUnavailable)
			return
		}
		select {
		case received <- receivedRequest{r.Method, r.RequestURI, string(body), r.Header}:
			w.WriteHeader(http.StatusNoContent)
		case <-r.Context().Done():
		}
	})}
	go func() { _ = s.Serve(listener) }()
	t.Cleanup(func() { check(t, s.Close()) })
	return received
}

func (got receivedRequest) expect(t *testing.T, basePath string, want relayedRequest) {
	t.Helper()
	if got.method != want.method || got.target != basePath+want.target || got.body != want.body {
		t.Fatalf("the server got %s %s %q, want %s %s %q", got.method, got.target, got.body, want.method, basePath+want.target, want.body)
	}
	for pair := range slices.Chunk(want.headers, 2) {
		if values := got.header.Values(pair[0]); !slices.Equal(values, pair[1:]) {
			t.Errorf("%s %s has the header %s: %q, want %q", got.method, got.target, pair[0], values, pair[1])
		}
	}
}
