package forwarding

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/streams"
)

// The topics differ in their policy.
const (
	orders   = "orders"   // the defaults, and a filter
	readings = "readings" // compressed; new keys overtake the backlog
	metrics  = "metrics"  // drops its oldest messages in an outage

	filteredTag = "debug"

	rocketMQInput = "127.0.0.1:9800"
	httpInput     = "127.0.0.1:9801"
)

var (
	topics         = []string{orders, readings, metrics}
	upstreamTopics = append([]string{streams.GapTopic}, topics...)
)

// An object is a JSON or YAML mapping.
type object = map[string]any

// A config is the part of the sidecar's configuration that a run varies.
type config struct {
	upstream string  // name
	cluster  cluster // behind it
	host     string  // at which the cluster is reached

	batchMessages  int
	timeout        string
	flushWindow    string
	shortRetention bool // forwarded messages soon leave the spool

	// The canary is a second upstream without traffic. A reload that makes it unreachable is rolled back.
	canary     cluster
	canaryHost string
	spare      cluster // the failover upstream; nil: none
	twin       string  // name of a second upstream that stores the orders in the cluster; empty: none
	added      string  // name of a third, unreachable upstream that gets all topics; empty: none

	unordered, relayed bool // see kind
}

func (c config) text() ([]byte, error) {
	upstream := c.cluster.settings(c.host)
	upstream["timeout"], upstream["batch"] = c.timeout, object{"messages": c.batchMessages}
	upstreams := object{c.upstream: upstream, "canary": c.canary.settings(c.canaryHost)}
	lanes := []object{
		{"topics": []string{orders}, "upstream": c.upstream, "filter": fmt.Sprintf("TAGS IS NULL OR TAGS <> '%s'", filteredTag)},
		{"topics": []string{readings, metrics}, "upstream": c.upstream},
		{"topics": []string{"unused"}, "upstream": "canary"},
	}
	if c.spare != nil {
		upstreams["spare"], upstream["failover_after"] = c.spare.settings(localHost), "3s"
		lanes[0]["failover"], lanes[1]["failover"] = []string{"spare"}, []string{"spare"}
	}
	if c.twin != "" {
		upstreams[c.twin] = c.cluster.settings(localHost)
		lanes = append(lanes, object{"topics": []string{orders}, "upstream": c.twin, "filter": lanes[0]["filter"]})
	}
	if c.added != "" {
		upstreams[c.added] = object{"kind": "rocketmq", "namesrv": []string{unreachableHost + ":1"}}
		lanes = append(lanes, object{"topics": topics, "upstream": c.added})
	}
	streams := []object{
		{"name": readings, "topics": []string{readings}, "order": "key", "compression": "zstd"},
		{"name": metrics, "topics": []string{metrics}, "max_messages": 150, "when_full": "drop-oldest"},
	}
	if c.unordered {
		streams[0]["order"], streams[1]["order"] = "none", "none"
	}
	if c.relayed {
		for _, lane := range lanes[:2] {
			lane["body"] = `{"streams":[{body|json}]}`
			lane["set"] = []string{"HTTP_RELAY_REQUEST=POST " + lokiPath}
		}
	}
	store := object{"segment": "256KiB", "index": false}
	if c.shortRetention {
		store["max_age"] = "1s"
	}
	return json.Marshal(object{"roles": []string{"sidecar"}, "sidecar": object{
		"store": store, "flush_window": cmp.Or(c.flushWindow, "0s"), "max_message": "64KiB", "upstreams": upstreams, "routes": lanes, "streams": streams,
		"inputs": object{"rocketmq": object{"listen": rocketMQInput}, "http": object{"listen": httpInput}},
	}})
}

// A sidecar is the host under test.
type sidecar struct{ *host }

func newSidecar(t *testing.T, network sockets.Network) sidecar {
	return sidecar{newHost(t, "the sidecar", network, configs.Loader{File: filepath.Join(t.TempDir(), "sluice.yaml")})}
}

func (s sidecar) writeConfig(c config) {
	text, err := c.text()
	must(s.t, err)
	must(s.t, os.WriteFile(s.loader.File, text, 0o600))
}

// control makes a call such as "GET /v1/status", and decodes the response into result unless that is nil.
func (s sidecar) control(request string, body object, result any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	method, path, _ := strings.Cut(request, " ")
	resp := httptest.NewRecorder()
	s.ControlHandler().ServeHTTP(resp, httptest.NewRequest(method, path, bytes.NewReader(text)))
	if resp.Code != http.StatusOK {
		return fmt.Errorf("%s %s: status %d: %s", request, text, resp.Code, resp.Body)
	}
	if result == nil {
		return nil
	}
	return json.Unmarshal(resp.Body.Bytes(), result)
}
