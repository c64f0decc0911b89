//go:build release

package release

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/test/harness"
)

// A shutdown is a way in which the released binary leaves a store.
type shutdown struct {
	name  string
	stop  func(*harness.Child)
	clean bool
}

var shutdowns = []shutdown{{"clean stop", (*harness.Child).Stop, true}, {"kill -9", (*harness.Child).Kill, false}}

// eachUpgrade runs a parallel subtest for each shutdown of each of some releases.
func eachUpgrade(t *testing.T, some []*version, test func(t *testing.T, released *version, how shutdown)) {
	eachRelease(t, some, func(t *testing.T, released *version) {
		for _, how := range shutdowns {
			t.Run(how.name, func(t *testing.T) {
				t.Parallel()
				test(t, released, how)
			})
		}
	})
}

// linkVersions are the versions at the two ends of a link.
type linkVersions struct{ edge, core *version }

// eachLinkUpgrade is eachUpgrade with a subtest for the upgrade of both ends of a link. For the newest release, it also
// upgrades each end alone.
func eachLinkUpgrade(t *testing.T, some []*version, test func(t *testing.T, released *version, how shutdown, next linkVersions)) {
	eachUpgrade(t, some, func(t *testing.T, released *version, how shutdown) {
		upgrades := []linkVersions{{current, current}}
		if released == newest {
			upgrades = append(upgrades, linkVersions{current, released}, linkVersions{released, current})
		}
		for _, next := range upgrades {
			t.Run(fmt.Sprintf("%s edge, %s core", next.edge.name, next.core.name), func(t *testing.T) {
				t.Parallel()
				test(t, released, how, next)
			})
		}
	})
}

// A process is a data directory and a configuration file that any version can run.
type process struct {
	*harness.Child // the latest run
	t              *testing.T
	data, config   string
	oldKeys        bool // the file has the key names of the releases before the fifth
}

// The sidecar's keys that the fifth release has renamed, as the tests' files write them.
var (
	toOldKeys     = strings.NewReplacer("\n  inputs:", "\n  doors:", "\n  routes:", "\n  lanes:")
	toCurrentKeys = strings.NewReplacer("\n  doors:", "\n  inputs:", "\n  lanes:", "\n  routes:")
)

func newProcess(t *testing.T, format string, args ...any) process {
	// A short path, because it holds a unix socket.
	data, err := os.MkdirTemp("", "sluice-")
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(data)) })
	common := fmt.Sprintf("data: %s\nreload: {watch: false}", data)
	return process{t: t, data: data, config: tempFile(t, "sluice.yaml", common+fmt.Sprintf(format, args...))}
}

func (p *process) spawn(v *version, role string, flags []string) {
	if oldKeys := !v.includes(fifthRelease); oldKeys != p.oldKeys {
		p.oldKeys = oldKeys
		p.writeConfig(p.readConfig())
	}
	// harness.Spawn ends the child with the test.
	cmd := v.command(context.Background(), p.t, append([]string{"run", "-c", p.config}, flags...)...)
	p.Child = harness.Spawn(p.t, v.name+" "+role, cmd)
}

// awaitReady polls until the latest run responds.
func (p *process) awaitReady(ask func(context.Context) error) {
	p.t.Helper()
	ctx := bounded(p.t)
	eventually(p.t, func() error {
		select {
		case <-p.Ended():
			p.t.Fatal("the process has ended before it was ready")
		default:
		}
		return ask(ctx)
	})
}

// editConfig replaces a text in the configuration file.
func (p *process) editConfig(from, to string) {
	p.t.Helper()
	before, after, found := strings.Cut(p.readConfig(), from)
	if !found {
		p.t.Fatalf("the configuration lacks %q", from)
	}
	p.writeConfig(before + to + after)
}

// readConfig returns the configuration file with the current names of its keys.
func (p *process) readConfig() string { return toCurrentKeys.Replace(readFile(p.t, p.config)) }

// writeConfig replaces the configuration file, and gives its keys the names that the latest run knows.
func (p *process) writeConfig(text string) {
	p.t.Helper()
	if p.oldKeys {
		text = toOldKeys.Replace(text)
	}
	check(p.t, os.WriteFile(p.config, []byte(text), 0o600))
}

// awaitSavedOffset waits until the released binary has written a group's first offset to a store.
// It does so periodically, and a crash may lose newer offsets.
func (p *process) awaitSavedOffset(store, group string) {
	p.t.Helper()
	p.awaitSaved(filepath.Join(store, "config", "consumerOffset.json"), "@"+group+`"`)
}

// awaitSaved waits until a file in the data directory, or its journal, contains a text.
func (p *process) awaitSaved(file, want string) {
	p.t.Helper()
	await(p.t, want+" in "+file, func() bool {
		return slices.ContainsFunc([]string{file, file + ".journal"}, func(name string) bool {
			text, err := os.ReadFile(filepath.Join(p.data, name))
			return err == nil && bytes.Contains(text, []byte(want))
		})
	})
}

// expectFilesIn checks that a store has a file for each pattern, and returns the paths of all matches.
func (p *process) expectFilesIn(store string, patterns ...string) (paths []string) {
	p.t.Helper()
	for _, pattern := range patterns {
		found, err := filepath.Glob(filepath.Join(p.data, store, pattern))
		check(p.t, err)
		if len(found) == 0 {
			p.t.Fatalf("the store has no file %s", pattern)
		}
		paths = append(paths, found...)
	}
	return paths
}

// A core is a name server and a broker. Its segments are small, so that a test fills several.
type core struct {
	process
	namesrv, broker string // addresses
}

// oversized is a body that an edge accepts and a core rejects, until its max_message is raised.
var oversized = strings.Repeat("oversized ", 1000)

func newCore(t *testing.T, moreConfig string) *core {
	c := &core{namesrv: harness.FreeAddr(t), broker: harness.FreeAddr(t)}
	c.process = newProcess(t, `
roles: [namesrv, broker]
namesrv: {listen: %[1]q}
broker:
  listen: %[2]q
  namesrv: [%[1]q]
  store: {segment: 256KiB}
  max_message: 8KiB
%[3]s`, c.namesrv, c.broker, moreConfig)
	return c
}

func (c *core) start(v *version) {
	c.t.Helper()
	c.spawn(v, "core", nil)
	c.awaitListening(c.broker)
}

// awaitListening waits until the broker or the name server at an address responds.
func (c *core) awaitListening(address string) {
	c.t.Helper()
	c.awaitReady(func(ctx context.Context) error {
		_, err := harness.Ask(ctx, address, protocol.GetBrokerRuntimeInfo, nil)
		return err // a rejection of the request also shows that the server runs
	})
}

// useNameServer configures the core as a broker of another process's name server.
func (c *core) useNameServer(address string) {
	c.t.Helper()
	c.editConfig("[namesrv, broker]", "[broker]")
	c.editConfig(fmt.Sprintf("[%q]", c.namesrv), fmt.Sprintf("[%q]", address))
	c.namesrv = address
}

// newDirectEdge returns an edge that forwards the topic readings to the core, without a gateway.
func (c *core) newDirectEdge() *edge {
	return newEdge(c.t, fmt.Sprintf(`
  upstreams: {core: {kind: rocketmq, namesrv: [%q], timeout: 1m, backoff: {min: 50ms, max: 1s}}}
  routes: [{topics: [readings], upstream: core}]
`, c.namesrv))
}

func (c *core) control() endpoint {
	return endpoint{c.t, "broker control", "unix", filepath.Join(c.data, "control-broker.sock")}
}

// awaitRoutes waits until the name server knows the topics.
func (c *core) awaitRoutes(topics ...string) {
	c.t.Helper()
	names := connect(c.t, c.namesrv, admin)
	for _, topic := range topics {
		await(c.t, "the route of "+topic, func() bool {
			return names.try(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: topic}, nil).Err() == nil
		})
	}
}

// An edge is a sidecar.
type edge struct {
	process
	rocketmq, mqtt string // addresses
	http, control  endpoint
}

func newEdge(t *testing.T, moreConfig string) *edge {
	e := &edge{rocketmq: harness.FreeAddr(t), mqtt: harness.FreeAddr(t), http: endpoint{t, "http", "tcp", harness.FreeAddr(t)}}
	e.process = newProcess(t, `
roles: [sidecar]
sidecar:
  store: {segment: 256KiB}
  max_message: 64KiB
  default_queues: 1
  inputs: {rocketmq: {listen: %q}, http: {listen: %q}, mqtt: {listen: %q}}
%s`, e.rocketmq, e.http.address, e.mqtt, moreConfig)
	e.control = endpoint{t, "control", "unix", filepath.Join(e.data, "control.sock")}
	return e
}

// newOfflineEdge returns an edge whose upstream is a reserved port. The default port could be that of a real name server.
func newOfflineEdge(t *testing.T) *edge {
	return newEdge(t, fmt.Sprintf("  upstreams: {core: {kind: rocketmq, namesrv: [%q]}}", harness.FreeAddr(t)))
}

func (e *edge) start(v *version, flags ...string) {
	e.t.Helper()
	e.spawn(v, "edge", flags)
	e.awaitReady(func(ctx context.Context) error {
		_, err := (&harness.Edge{HTTP: e.http.address}).Get(ctx, "/readyz")
		return err
	})
}

// post stores messages as one batch with one ordering key.
func (e *edge) post(topic string, bodies ...string) {
	e.t.Helper()
	var batch strings.Builder
	for _, body := range bodies {
		fmt.Fprintf(&batch, `{"body":%q,"ordering_key":"pump","key":"k","tag":"t","properties":{"site":"north"}}`+"\n", body)
	}
	e.http.call("POST /v1/topics/"+topic+"/messages", batch.String())
}

func (e *edge) expectFiles(patterns ...string) []string {
	e.t.Helper()
	return e.expectFilesIn("sidecar", patterns...)
}

// edgeStatus is the part of GET /v1/status that the tests wait for.
type edgeStatus struct {
	Edge              string
	Backlog, Unsorted int
	DeadLetters       struct{ Messages int } `json:"dead_letters"`
	Gaps              struct{ Records, Waiting int }
	Upstreams         []upstreamStatus
	Spool             struct {
		CompressedBytes int `json:"compressed_bytes"`
	}
	Lanes     []laneStatus
	Downlinks []struct{ State string }
	Orphans   []struct{ Topic string }
	Health    []problem
}

type upstreamStatus struct {
	State       string
	DailyBudget int `json:"daily_budget"`
}

type problem struct{ Code, Subject, Cause string }

type laneStatus struct {
	Topic, State string
	Backlog      int
}

// backlogOf counts the unacknowledged messages of some topics. Backlog includes gap records too.
func (s edgeStatus) backlogOf(topics ...string) (n int) {
	for _, lane := range s.Lanes {
		if slices.Contains(topics, lane.Topic) {
			n += lane.Backlog
		}
	}
	return n
}

func (e *edge) awaitStatus(what string, reached func(edgeStatus) bool) (status edgeStatus) {
	e.t.Helper()
	eventually(e.t, func() error {
		text := e.control.call("GET /v1/status", "")
		if status = decode[edgeStatus](e.t, text); status.Unsorted > 0 || !reached(status) {
			return fmt.Errorf("timed out waiting for %s; the status is %s", what, text)
		}
		return nil
	})
	return status
}

func (e *edge) awaitBacklog(messages int) {
	e.t.Helper()
	e.awaitStatus(fmt.Sprint("a backlog of ", messages), func(s edgeStatus) bool { return s.Backlog == messages })
}

// awaitDownlink waits until the only downlink is online.
func (e *edge) awaitDownlink() {
	e.t.Helper()
	e.awaitStatus("the downlink", func(s edgeStatus) bool { return len(s.Downlinks) == 1 && s.Downlinks[0].State == "online" })
}

// awaitDelivered waits until the only upstream has all messages, and checks that the edge suspects no loss or duplicate.
func (e *edge) awaitDelivered() {
	e.t.Helper()
	e.awaitStatus("an empty backlog and no problem", func(s edgeStatus) bool { return s.Backlog == 0 && len(s.Health) == 0 })
	report := decode[status.Report](e.t, e.control.call("GET /v1/status", ""))
	if ranges := report.Upstreams[0].Sender.Ranges; len(ranges) > 0 {
		e.t.Errorf("the edge reports the ranges %+v, want none", ranges)
	}
}

// An endpoint is an HTTP listener of a process.
type endpoint struct {
	t                      *testing.T
	name, network, address string
}

// open sends a request such as "GET /metrics". A body that ends in a newline is sent as NDJSON.
// Headers are alternating names and values.
func (e endpoint) open(request, body string, headers ...string) *http.Response {
	e.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(bounded(e.t), method, "http://localhost"+path, strings.NewReader(body))
	check(e.t, err)
	if strings.HasSuffix(body, "\n") {
		req.Header.Set("Content-Type", "application/x-ndjson")
	}
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	transport := http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, e.network, e.address)
	}}
	resp, err := transport.RoundTrip(req)
	check(e.t, err)
	return resp
}

// expect returns the body of a response that must have the given status.
func (e endpoint) expect(status int, request, body string, headers ...string) string {
	e.t.Helper()
	resp := e.open(request, body, headers...)
	text, err := io.ReadAll(resp.Body)
	check(e.t, err)
	check(e.t, resp.Body.Close())
	if resp.StatusCode != status {
		e.t.Fatalf("%s %s: got %s, want %d: %s", e.name, request, resp.Status, status, text)
	}
	return string(text)
}

func (e endpoint) call(request, body string) string {
	e.t.Helper()
	return e.expect(http.StatusOK, request, body)
}

func decode[T any](t *testing.T, text string) (value T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		t.Fatalf("cannot decode %.200q: %v", text, err)
	}
	return value
}

func await(t *testing.T, what string, reached func() bool) {
	t.Helper()
	eventually(t, func() error {
		if !reached() {
			return fmt.Errorf("timed out waiting for %s", what)
		}
		return nil
	})
}

// eventually polls until a condition returns nil, and fails the test with its last error after
// harness.Patience. It slows down, so that long waits leave the processors to other tests.
func eventually(t *testing.T, condition func() error) {
	t.Helper()
	deadline := time.Now().Add(harness.Patience)
	for pause := 2 * time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		late, err := time.Now().After(deadline), condition()
		if err == nil {
			return
		} else if late {
			t.Fatal(err)
		}
		time.Sleep(pause)
	}
}
