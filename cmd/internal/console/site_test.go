package console_test

import (
	"bufio"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol/message"
)

const api = "/console/api/"

// A visitor sends requests to a node on an in-memory network. Its methods return changed copies.
type visitor struct {
	t              *testing.T
	network        *memnet.Network
	node           *nodetest.Node
	listener       node.ListenerName
	source, host   string
	user, password string
	header         [2]string
}

// start runs all roles, with the console on wildcard addresses, and returns a visitor of the sidecar's port from loopback.
func start(t *testing.T, settings ...string) visitor {
	network := memnet.New()
	n := nodetest.Start(t, network, t.TempDir(), append([]string{"admin.listen=0.0.0.0:9880", "sidecar.inputs.http.listen=0.0.0.0:9801"}, settings...)...)
	return visitor{t: t, network: network, node: n, listener: node.SidecarHTTP, source: "127.0.0.1", host: "localhost"}
}

func (v visitor) at(l node.ListenerName) visitor  { v.listener = l; return v }
func (v visitor) from(ip string) visitor          { v.source = ip; return v }
func (v visitor) named(host string) visitor       { v.host = host; return v }
func (v visitor) as(user, secret string) visitor  { v.user, v.password = user, secret; return v }
func (v visitor) with(name, value string) visitor { v.header = [2]string{name, value}; return v }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expect makes a request, a POST if it has a body, and checks the status and the text of the response.
func (v visitor) expect(path, body string, status int, texts ...string) (http.Header, []byte) {
	v.t.Helper()
	r, err := http.NewRequestWithContext(v.t.Context(), http.MethodGet, "http://"+v.host+path, strings.NewReader(body))
	must(v.t, err)
	if body != "" {
		r.Method = http.MethodPost
		r.Header.Set("Content-Type", "application/json")
	}
	if v.header[0] != "" {
		r.Header.Set(v.header[0], v.header[1])
	}
	if v.user != "" {
		r.SetBasicAuth(v.user, v.password)
	}
	conn, err := v.network.DialFrom(v.t.Context(), netip.MustParseAddr(v.source), v.node.Addr(v.listener))
	must(v.t, err)
	defer func() { _ = conn.Close() }()
	_ = r.Write(conn) // the server may respond before it has read everything
	response, err := http.ReadResponse(bufio.NewReader(conn), r)
	must(v.t, err)
	text, err := io.ReadAll(response.Body)
	must(v.t, cmp.Or(err, response.Body.Close()))
	if response.StatusCode != status {
		v.t.Errorf("%s: status %d, want %d: %.500s", path, response.StatusCode, status, text)
	}
	for _, want := range texts {
		if !strings.Contains(string(text), want) {
			v.t.Errorf("%s: want %q in %.1000s", path, want, text)
		}
	}
	return response.Header, text
}

func get[T any](v visitor, path string) (response T) {
	v.t.Helper()
	_, text := v.expect(api+path, "", http.StatusOK)
	must(v.t, json.Unmarshal(text, &response))
	return response
}

// await polls a path until its response satisfies a condition.
func await[T any](v visitor, path string, condition func(T) bool) T {
	v.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		response := get[T](v, path)
		if condition(response) {
			return response
		}
		if time.Now().After(deadline) {
			v.t.Fatalf("%s: still %+v", path, response)
		}
	}
}

// put stores messages in a topic of the broker that has four queues.
func (v visitor) put(topic string, messages ...message.Message) {
	v.t.Helper()
	b := v.node.Broker()
	must(v.t, b.Topics().Update(topics.ReadWrite(topic, 4)))
	for _, m := range messages {
		_, err := b.Put(v.t.Context(), topic, netip.MustParseAddrPort("127.0.0.1:1"), []message.Message{m})
		must(v.t, err)
	}
}

func (v visitor) commit(group, topic string, offset int64) {
	v.t.Helper()
	_, err := v.node.Broker().Groups().Ensure(group)
	must(v.t, cmp.Or(err, v.node.Broker().Offsets().Commit(offsets.Committer{}, topic, group, 0, offset)))
}

func textIn(queue int32, body string) message.Message {
	return message.Message{QueueID: queue, Body: []byte(body)}
}
