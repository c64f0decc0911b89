//go:build release

package release

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/harness"
)

// TestRunningProcess takes each version through one scenario, and compares their routes, metrics,
// and the JSON fields of responses and of command output.
func TestRunningProcess(t *testing.T) {
	t.Parallel()
	compare(t, 8300, func(t *testing.T, v *version) surface {
		s := startScenario(t, v)
		s.produceAndConsume()
		s.causeProblems()
		s.inspect()
		s.inspectAdminListeners()
		s.administerCore()
		s.operate()
		s.inspectStore()
		s.operateManualPair()
		s.operateAutomaticGroup()
		s.operateGateway()
		s.relayRequests()
		s.fillEdge()
		s.manageEdge()
		s.forgetBroker()
		s.useCoreAPI()
		s.commandEdge()
		s.skipMessage()
		if v != current {
			s.checkComplete()
		}
		return s.seen
	})
}

// checkComplete checks the scenario against the metrics and routes of its release.
func (s *scenario) checkComplete() {
	for _, name := range releasedMetrics(s.t) {
		if !slices.ContainsFunc([]string{"http", "edge admin", "core admin", "master", "slave", "controller", "gateway", "full edge", "managing core"}, func(listener string) bool {
			return s.seen[listener+" metric sluice_"+name] != ""
		}) {
			s.t.Errorf("the scenario does not produce the metric sluice_%s", name)
		}
	}
	for _, route := range releasedRoutes(s.t) {
		mux := http.NewServeMux()
		mux.Handle(route, http.NotFoundHandler())
		if !slices.ContainsFunc(s.requests, func(request string) bool {
			method, path, _ := strings.Cut(request, " ")
			_, pattern := mux.Handler(httptest.NewRequest(method, path, nil))
			return pattern == route
		}) {
			s.t.Errorf("the scenario does not use the route %s", route)
		}
	}
}

// A scenario records the responses of an edge with one working and one unreachable upstream.
// Optional fields depend on the state, so each step waits until the state is stable.
type scenario struct {
	t        *testing.T
	version  *version
	core     *core
	edge     *edge
	pprof    endpoint
	seen     surface
	requests []string

	coreAdmin, edgeAdmin endpoint
}

func startScenario(t *testing.T, v *version) *scenario {
	s := &scenario{t: t, version: v, core: newCore(t, ""), seen: surface{}, pprof: endpoint{t, "pprof", "tcp", harness.FreeAddr(t)}}
	edgeFlags := s.prepareAdminListeners()
	s.core.start(v)
	connect(t, s.core.broker, admin).createTopics(1, "readings", "orders", "commands")
	s.core.awaitRoutes("readings", "orders", "commands")
	s.edge = newEdge(t, fmt.Sprintf(`
  upstreams:
    core: {kind: rocketmq, namesrv: [%q], timeout: 1m, profiles: [{name: lte, rate: 10MiB}]}
    down: {kind: rocketmq, namesrv: [%q], stall_after: 1h}
  routes:
    - {topics: [readings, orders], upstream: core}
    - {topics: [waiting, orphaned], upstream: down}
  streams: [{name: orders, topics: [orders], max_messages: 100, poison: block-key}]
  downlinks:
    commands: {upstream: core, from: commands}
    updates: {upstream: down, from: updates}
`, s.core.namesrv, harness.FreeAddr(t)))
	s.edge.start(v, append(edgeFlags, "--pprof", s.pprof.address)...)
	return s
}

func (s *scenario) request(e endpoint, status int, request, body string, headers ...string) string {
	s.t.Helper()
	s.requests = append(s.requests, request)
	return e.expect(status, request, body, headers...)
}

// record adds the fields of a JSON response to the surface.
func (s *scenario) record(e endpoint, status int, request, body string, headers ...string) {
	s.t.Helper()
	s.seen.addJSON(s.t, fmt.Sprint(e.name, " ", request, " ", status), s.request(e, status, request, body, headers...))
}

// recordCommand adds the fields that a command prints. Only target may differ between versions.
func (s *scenario) recordCommand(command string, target ...string) {
	s.t.Helper()
	s.seen.addJSON(s.t, "sluice "+command, s.version.run(s.t, append(strings.Fields(command), target...)...))
}

func (s *scenario) produceAndConsume() {
	const messages, events = "POST /v1/topics/readings/messages", "GET /v1/topics/readings/events?group=display"
	s.record(s.edge.http, http.StatusOK, messages+"?id=first&key=k&tag=t&ordering_key=pump&property.site=north", "text")
	s.record(s.edge.http, http.StatusOK, messages, `{"body_base64":"AP8="}`+"\n")
	s.record(s.edge.http, http.StatusBadRequest, messages, "not JSON\n")
	s.request(s.edge.http, http.StatusMethodNotAllowed, "OPTIONS /v1/topics/readings/messages", "") // only for sidecars; see TestHTTPCursorUpgrade

	s.requests = append(s.requests, events)
	resp := s.edge.http.open(events, "")
	var position string
	for lines, received := bufio.NewScanner(resp.Body), 0; received < 2; {
		if !lines.Scan() {
			s.t.Fatalf("%s: %s, ended after %d events: %v", events, resp.Status, received, lines.Err())
		}
		switch field, value, _ := strings.Cut(lines.Text(), ": "); field {
		case "id":
			position = value
		case "data":
			s.seen.addJSON(s.t, events, value)
			received++
		}
	}
	check(s.t, resp.Body.Close())
	s.request(s.edge.http, http.StatusNoContent, "POST /v1/topics/readings/groups/display/position", position)

	broker := connect(s.t, s.core.broker, admin)
	stored := broker.expect("readings", "text", "\x00\xff")[0]
	target := []string{"-n", s.core.namesrv, "--timeout", "1m"}
	s.recordCommand("route readings --json", target...)
	s.recordCommand("consume readings -g cli --from first --count 2 --json", target...)
	s.recordCommand("query", append(target, "--id", message.OffsetID(stored.StoreHost, stored.PhysicalOffset))...)
}

// causeProblems leaves a gap record, a dead letter, a backlog and an orphaned cursor.
func (s *scenario) causeProblems() {
	e := s.edge
	e.post("readings", oversized)
	e.awaitStatus("a dead letter", func(r edgeStatus) bool { return r.DeadLetters.Messages == 1 && r.Backlog == 0 })
	s.record(e.control, http.StatusOK, "POST /v1/dlq/drop", `{"ids":[1]}`)
	// Publishing takes a minute once there is a backlog.
	e.awaitStatus("a published gap record", func(r edgeStatus) bool { return r.Gaps.Records == 1 && r.Gaps.Waiting == 0 })
	s.record(e.control, http.StatusOK, "POST /v1/upstreams/drain", `{"upstream":"core"}`)
	e.post("orders", oversized)
	e.awaitStatus("another dead letter", func(r edgeStatus) bool { return r.DeadLetters.Messages == 1 && r.backlogOf("orders") == 0 })
	e.post("waiting", "text")
	e.post("orphaned", "text")
	e.awaitStatus("a backlog", func(r edgeStatus) bool { return r.backlogOf("waiting", "orphaned") == 2 })

	e.editConfig("[waiting, orphaned]", "[waiting]")
	s.record(e.control, http.StatusOK, "POST /v1/config/diff", "{}")
	s.record(e.control, http.StatusOK, "POST /v1/reload", `{"window":3600000000000,"no_wait":true}`)
	e.awaitStatus("all problems", func(r edgeStatus) bool {
		return len(r.Orphans) == 1 && slices.Contains(r.Lanes, laneStatus{"waiting", "offline", 1}) &&
			slices.Contains(r.Upstreams, upstreamStatus{State: "offline"}) && slices.Contains(r.Downlinks, struct{ State string }{"offline"})
	})
}

func (s *scenario) inspect() {
	e := s.edge
	for _, listener := range []endpoint{e.http, e.control} {
		s.record(listener, http.StatusOK, "GET /v1/status", "")
		s.seen.addMetrics(listener.name, s.request(listener, http.StatusOK, "GET /metrics", ""))
	}
	s.record(e.http, http.StatusOK, "GET /healthz", "")
	s.record(e.http, http.StatusOK, "GET /readyz", "")
	s.record(e.http, http.StatusServiceUnavailable, "GET /readyz?forwarding", "")
	s.record(e.control, http.StatusOK, "GET /v1/upstreams", "")
	s.record(e.control, http.StatusOK, "GET /v1/gaps", "")
	s.record(e.control, http.StatusOK, "POST /v1/dlq/list", `{"upstream":"core","topic":"orders"}`)
	s.record(e.control, http.StatusOK, "GET /v1/dlq/2", "")
	s.record(e.control, http.StatusNotFound, "GET /v1/dlq/99", "")
	s.record(e.control, http.StatusOK, "POST /v1/reconcile", `{"upstream":"core","topic":"readings","last":100}`)
	for _, command := range []string{"status", "upstream list", "gaps", "dlq list", "dlq show 2", "reconcile --topic readings"} {
		s.recordCommand(command+" --json", "--data", e.data)
	}
	s.recordCommand("simulate --rate orders=10/s:1KiB --json", "-c", e.config)
	for _, page := range []string{"", "cmdline", "symbol", "profile?seconds=1", "trace?seconds=0.01"} {
		s.request(s.pprof, http.StatusOK, "GET /debug/pprof/"+page, "")
	}
}

func (s *scenario) operate() {
	control := s.edge.control
	s.record(control, http.StatusOK, "POST /v1/upstreams/profile", `{"upstream":"core","profile":"lte"}`)
	s.record(control, http.StatusOK, "POST /v1/upstreams/discard", `{"upstream":"down","orphans_only":true}`)
	s.record(control, http.StatusOK, "POST /v1/upstreams/transfer", `{"upstream":"down","to":"next"}`)
	s.record(control, http.StatusOK, "POST /v1/dlq/replay", `{"ids":[2]}`)
	s.record(control, http.StatusOK, "POST /v1/upstreams/dismiss", `{"upstream":"core"}`)
	s.record(control, http.StatusOK, "POST /v1/upstreams/replay", `{"upstream":"core","topic":"orders","since":"2100-01-01T00:00:00Z"}`)

	control = s.core.control()
	s.record(control, http.StatusOK, "POST /v1/config/diff", "{}")
	s.record(control, http.StatusOK, "POST /v1/reload", "{}")
}

func (s *scenario) inspectStore() {
	s.edge.Stop()
	s.core.Stop()
	store := filepath.Join(s.edge.data, "sidecar")
	s.recordCommand("spool dump --topic readings", store)
	s.recordCommand("spool get --key readings/k", store)
	s.recordCommand("gaps --json --dir", store)
	file := filepath.Join(s.t.TempDir(), "messages.sluice")
	s.recordCommand("spool stat --json", store)
	s.recordCommand("spool verify --json", store)
	s.recordCommand("spool repair --json", store)
	s.recordCommand("spool export --json", store, file)
	s.recordCommand("spool import --json --segment 256KiB", file, s.t.TempDir())
	s.recordCommand("spool forget --json --yes", store, "core")
}
