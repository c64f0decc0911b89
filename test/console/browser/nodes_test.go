package browser

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/test/harness"
)

// A core is a name server and broker that keeps its addresses and data across restarts.
type core struct {
	*nodetest.Node
	namesrv  string
	dir      string
	settings []string
}

func newCore(t *testing.T) *core {
	t.Helper()
	c := &core{namesrv: harness.FreeAddr(t), dir: t.TempDir()}
	c.settings = []string{
		"roles=namesrv,broker", "namesrv.listen=" + c.namesrv, "broker.namesrv=" + c.namesrv, "broker.listen=" + harness.FreeAddr(t),
		"admin.listen=" + harness.FreeAddr(t), "broker.store.index=true", "broker.store.segment=64MiB",
	}
	return c
}

func (c *core) start(t *testing.T, settings ...string) *core {
	t.Helper()
	c.Node = nodetest.Start(t, nil, c.dir, append(c.settings, settings...)...)
	return c
}

func (c *core) console() string { return "http://" + c.Addr(nodetest.Admin) + "/console/" }

func (c *core) connect(t *testing.T) *client.Client {
	t.Helper()
	connection, err := client.Connect(t.Context(), client.Options{NameServers: []string{c.namesrv}, CallTimeout: hangTimeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = connection.Close() })
	return connection
}

// An edge is a sidecar that forwards everything to a core.
type edge struct{ *nodetest.Node }

func edgeOptions(t *testing.T, upstream *core, settings ...string) nodetest.ProcessOptions {
	t.Helper()
	return nodetest.Options(nil, t.TempDir(), append([]string{
		"roles=sidecar", "sidecar.edge_id=shop-7", "reload.watch=false", "sidecar.store.index=true", "sidecar.store.segment=64MiB",
		"sidecar.inputs.rocketmq.listen=127.0.0.1:0", "sidecar.inputs.http.listen=127.0.0.1:0",
		"sidecar.upstreams.core.kind=rocketmq", "sidecar.upstreams.core.namesrv=" + upstream.namesrv,
		"sidecar.upstreams.core.backoff={min: 50ms, max: 200ms}",
	}, settings...)...)
}

func startEdge(t *testing.T, upstream *core, settings ...string) edge {
	t.Helper()
	return edge{nodetest.StartWith(t, edgeOptions(t, upstream, settings...))}
}

func (e edge) console() string { return "http://" + e.Addr(nodetest.SidecarHTTP) + "/console/" }

// A line is one message of an HTTP batch.
type line struct {
	Body       string            `json:"body,omitempty"`
	Binary     []byte            `json:"body_base64,omitempty"`
	Key        string            `json:"key,omitempty"`
	Ordering   string            `json:"ordering_key,omitempty"`
	Tag        string            `json:"tag,omitempty"`
	Properties map[string]string `json:"properties,omitempty"`
}

// readings returns n messages with the keys reading-0, reading-1 and so on.
func readings(n int) []line {
	lines := make([]line, n)
	for i := range lines {
		lines[i] = line{Body: fmt.Sprintf(`{"sensor": "pump-%d", "celsius": %d}`, i%8, 20+i%17), Key: fmt.Sprintf("reading-%d", i), Tag: "temperature"}
	}
	return lines
}

func (e edge) send(t *testing.T, topic string, lines ...line) {
	t.Helper()
	var batch strings.Builder
	for _, l := range lines {
		if err := json.NewEncoder(&batch).Encode(l); err != nil {
			t.Fatal(err)
		}
	}
	response, err := http.Post("http://"+e.Addr(nodetest.SidecarHTTP)+"/v1/topics/"+topic+"/messages", "application/x-ndjson", strings.NewReader(batch.String()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	if body, err := io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("cannot send to %s: %s %s (%v)", topic, response.Status, body, err)
	}
}
