//go:build release

package release

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/sluicemq/sluice/test/harness"
)

// This file has the steps of the scenario for a core's HTTP API and routes, for commands, and for skipped messages.

// useCoreAPI sends and reads over HTTP at a core, and then observes the route that has forwarded those messages.
func (s *scenario) useCoreAPI() {
	hub := newCore(s.t, "")
	hub.startHub(s.version)
	defer hub.Stop()
	c, api := newForwardingCore(s.t, hub), endpoint{s.t, "core http", "tcp", harness.FreeAddr(s.t)}
	c.editConfig("roles:", fmt.Sprintf("http: {listen: %q}\nroles:", api.address))
	c.startHub(s.version)
	defer c.Stop()

	const messages = "POST /v1/topics/readings/messages"
	s.request(api, http.StatusOK, "GET /healthz", "")
	s.record(api, http.StatusOK, messages+"?key=k&tag=t&ordering_key=pump&property.site=north", "text")
	s.record(api, http.StatusOK, messages, fmt.Sprintf(`{"body":%q}`+"\n", oversized))
	s.record(api, http.StatusBadRequest, messages, "not JSON\n")
	position, _ := s.recordEvent(api, "GET /v1/topics/readings/events?group=display")
	s.request(api, http.StatusNoContent, "POST /v1/topics/readings/groups/display/position", position)
	s.workOnQueue(api)
	s.request(api, http.StatusOK, "GET /openapi.yaml", "")
	s.request(api, http.StatusOK, "GET /openapi.json", "")

	c.awaitForwarding("a dead letter", func(r edgeStatus) bool { return r.DeadLetters.Messages == 1 && r.Backlog == 0 })
	control := c.control()
	control.name = "forwarding core"
	s.recordHealthy(func() {
		s.inspectMonitoring(control)
		for _, command := range []string{"upstream list", "dlq list", "dlq show 1", "dlq drop 1 --yes", "gaps"} {
			s.seen.addJSON(s.t, "sluice "+command+" at a core", s.version.run(s.t, append(strings.Fields(command), "--json", "--data", c.data)...))
		}
	})
}

// workOnQueue receives each of two messages as a worker. It returns the first, and acknowledges the second.
func (s *scenario) workOnQueue(api endpoint) {
	const group = "POST /v1/topics/readings/groups/workers"
	receive := func() (handle string) {
		var text string
		type received struct{ Messages []struct{ Handle string } }
		await(s.t, "a message for the worker", func() bool {
			text = s.request(api, http.StatusOK, group+"/receive?max=1&wait=1s&invisible=1h", "")
			return len(decode[received](s.t, text).Messages) == 1
		})
		s.seen.addJSON(s.t, group+"/receive", text)
		return decode[received](s.t, text).Messages[0].Handle
	}
	s.request(api, http.StatusNoContent, group+"/return/"+receive()+"?delay=1h", "")
	handle := receive()
	s.request(api, http.StatusNoContent, group+"/extend/"+handle+"?invisible=2h", "")
	s.request(api, http.StatusNoContent, group+"/ack/"+handle, "")
}

// recordEvent adds the fields of the first event of a stream, and returns its id and data.
func (s *scenario) recordEvent(e endpoint, request string) (id, data string) {
	s.t.Helper()
	s.requests = append(s.requests, request)
	resp := e.open(request, "")
	defer func() { check(s.t, resp.Body.Close()) }()
	for lines := bufio.NewScanner(resp.Body); data == ""; {
		if !lines.Scan() {
			s.t.Fatalf("%s: %s, ended without an event: %v", request, resp.Status, lines.Err())
		}
		switch field, value, _ := strings.Cut(lines.Text(), ": "); field {
		case "id":
			id = value
		case "data":
			data = value
		}
	}
	s.seen.addJSON(s.t, e.name+" "+request, data)
	return id, data
}

// commandEdge sends a command to which an HTTP client at the edge replies, and others without a reply.
func (s *scenario) commandEdge() {
	c, api := newGatewayCore(s.t, s.version), endpoint{s.t, "core http", "tcp", harness.FreeAddr(s.t)}
	c.editConfig("roles:", fmt.Sprintf("http: {listen: %q}\nroles:", api.address))
	c.startWithTopics(s.version)
	defer c.Stop()
	e := c.enrollCommanded(s.version, "shop-1")
	e.editConfig("  routes:", "  remote: read\n  routes:")
	e.start(s.version)
	defer e.Stop()
	e.awaitDownlink()
	c.awaitListed(s.version, `shop-1 +online `)

	var printed strings.Builder
	request := s.version.command(bounded(s.t), s.t, "edge", "send", "shop-1", "state?", "--wait", "reply", "--timeout", "1m", "--json", "-c", c.config)
	request.Stdout = &printed
	check(s.t, request.Start())
	_, event := s.recordEvent(e.http, "GET /v1/topics/commands/events?from=first")
	s.request(e.http, http.StatusNoContent, "POST "+decode[struct {
		ReplyTo string `json:"reply_to"`
	}](s.t, event).ReplyTo, "open")
	check(s.t, request.Wait())
	s.seen.addJSON(s.t, "sluice edge send --wait reply", printed.String())

	s.recordHealthy(func() {
		for _, command := range []string{"edge send shop-1 close --ttl 1h --wait stored", "edge commands shop-1", "edge status shop-1", "audit"} {
			s.recordCommand(command+" --json -c", c.config)
		}
		login := "Basic " + base64.StdEncoding.EncodeToString([]byte(admin.AccessKey+":"+admin.SecretKey))
		s.record(api, http.StatusOK, "POST /v1/edges/shop-1/commands?ttl=1h&wait=stored", "lock", "Authorization", login)
		s.record(api, http.StatusOK, "GET /v1/edges/shop-1/commands", "", "Authorization", login)
	})
}

// skipMessage makes a dead letter of a sole message that an HTTP server refuses.
func (s *scenario) skipMessage() {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) }))
	defer server.Close()
	e := newForwardingEdge(s.t, "http", server.URL+"/events")
	e.start(s.version)
	defer e.Stop()
	s.record(e.control, http.StatusConflict, "POST /v1/upstreams/skip", `{"upstream":"hub"}`)
	e.post("readings", "refused")
	eventually(s.t, func() error { // the command fails until the message blocks its queue
		printed, err := output(s.version.command(bounded(s.t), s.t, "upstream", "skip", "hub", "--json", "--data", e.data))
		if err == nil {
			s.seen.addJSON(s.t, "sluice upstream skip", printed)
		}
		return err
	})
	e.awaitStatus("a dead letter", func(r edgeStatus) bool { return r.DeadLetters.Messages == 1 })
}
