package fleet

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol"
)

func TestOnlyListedRoutesCanBeCalled(t *testing.T) {
	for line, want := range map[string]Mode{
		"GET /v1/status": Read, "GET /v1/dlq/7": Read, "POST /v1/dlq/list": Read, "GET /v1/log?lines=1": Read,
		"POST /v1/dlq/drop": Manage, "POST /v1/upstreams/discard": Manage, "POST /v1/overlay": Manage, "POST /v1/status/dismiss?subject=a/b": Manage,
		"POST /v1/reload": "", "POST /v1/config/diff": "", "GET /v1/contact": "", "POST /v1/replica/promote": "",
		"POST /v1/upstreams/..": "", "POST /v1/dlq/list/../drop": "", "POST /v1/dlq/%64rop": "",
	} {
		var c Call
		c.Method, c.Path, _ = strings.Cut(line, " ")
		body, _ := json.Marshal(c)
		for code, mode := range map[protocol.RequestCode]Mode{protocol.InspectEdge: Read, protocol.ManageEdge: Manage} {
			if _, err := ParseCall(protocol.NewRequest(code, nil, body)); (err == nil) != (mode == want) {
				t.Errorf("%s with %v: %v", line, code, err)
			}
		}
	}
}

func TestResponseIsBoundedAfterDecompression(t *testing.T) {
	if err := NewResponse(http.StatusOK, make([]byte, MaxResponse+1)).Decode(nil); err == nil {
		t.Error("a response over the limit was read")
	}
}

func FuzzParseCall(f *testing.F) {
	f.Add("GET", "/v1/dlq/7?a")
	f.Add("POST", "/v1/dlq/list")
	changes := http.NewServeMux()
	for _, pattern := range []string{"POST /v1/dlq/drop", "POST /v1/upstreams/", "POST /v1/overlay", "/v1/reload", "/v1/contact"} {
		changes.Handle(pattern, http.NotFoundHandler())
	}
	f.Fuzz(func(t *testing.T, method, path string) {
		body, _ := json.Marshal(Call{Method: method, Path: path})
		c, err := ParseCall(protocol.NewRequest(protocol.InspectEdge, nil, body))
		if err != nil {
			return
		}
		if request, err := http.NewRequestWithContext(t.Context(), c.Method, c.Path, nil); err == nil {
			if _, pattern := changes.Handler(request); pattern != "" {
				t.Errorf("a reader reaches %s", pattern)
			}
		}
	})
}
