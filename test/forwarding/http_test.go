package forwarding

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/forward"
	httpdriver "github.com/sluicemq/sluice/upstream/http"
)

// An httpEndpoint is the way to an HTTP server.
type httpEndpoint struct {
	address, path, format string
}

func (e *httpEndpoint) url(host string) string {
	return "http://" + strings.Replace(e.address, linkHost, host, 1) + e.path
}

func (e *httpEndpoint) settings(host string) object {
	return object{"kind": "http", "url": e.url(host), "format": e.format}
}

func (e *httpEndpoint) newSender(l *link) (forward.Sender, error) {
	return httpdriver.New(httpdriver.Options{URL: e.url(linkHost), Lines: e.format == configs.FormatLines, Network: l})
}

// A webhook is an HTTP server that stores whatever it does not refuse.
type webhook struct {
	refuser
	httpEndpoint
	t       *testing.T
	network *memnet.Network
	name    string
	stop    func()

	mu      sync.Mutex
	records []record
	failure int // status of every response, or 0
}

func startWebhook(format string) startCluster {
	return func(t *testing.T, network *memnet.Network, name, _ string) cluster {
		w := &webhook{httpEndpoint: httpEndpoint{linkHost + ":0", "/events/{topic}", format}, t: t, network: network, name: name}
		w.start()
		t.Cleanup(func() { w.stop() })
		return w
	}
}

func (w *webhook) start() {
	listener, err := w.network.Listen(w.address)
	must(w.t, err)
	server := &http.Server{Handler: w}
	var running sync.WaitGroup
	running.Go(func() { _ = server.Serve(listener) })
	w.address, w.stop = listener.Addr().String(), func() {
		_ = server.Close()
		running.Wait()
	}
}

func (w *webhook) ServeHTTP(resp http.ResponseWriter, r *http.Request) {
	bodies, err := w.bodiesOf(r)
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case err != nil:
		resp.WriteHeader(http.StatusRequestTimeout)
	case slices.ContainsFunc(bodies, func(body []byte) bool { return len(body) > maxBody }):
		resp.WriteHeader(http.StatusRequestEntityTooLarge)
	case w.failure != 0 && w.failure != http.StatusGatewayTimeout: // behind a gateway that has given up, the server goes on
		w.noteTransient(w.failure, bodies...)
		resp.WriteHeader(w.failure)
	default:
		code := http.StatusOK
		refused := w.judge(bodies...)
		if refused != nil {
			code, bodies = refused.code, refused.stores.of(bodies)
		}
		for _, body := range bodies {
			w.records = append(w.records, record{strings.Split(r.URL.Path, "/")[2], w.name, time.Now(), body})
		}
		if code == 0 {
			panic(http.ErrAbortHandler)
		}
		resp.WriteHeader(max(w.failure, code))
	}
}

const lokiPath = "/loki/api/v1/push"

func (w *webhook) bodiesOf(r *http.Request) (bodies [][]byte, err error) {
	if strings.HasSuffix(r.URL.Path, lokiPath) {
		var push struct{ Streams []string }
		err = json.NewDecoder(r.Body).Decode(&push)
		for _, body := range push.Streams {
			bodies = append(bodies, []byte(body))
		}
		return bodies, err
	}
	if w.format != configs.FormatLines {
		body, err := io.ReadAll(r.Body)
		return [][]byte{body}, err
	}
	for in := json.NewDecoder(r.Body); ; {
		var line struct {
			Body   string `json:"body"`
			Binary []byte `json:"body_base64"`
		}
		if err := in.Decode(&line); err == io.EOF { //nolint:errorlint // a wrapped one is a failure
			return bodies, nil
		} else if err != nil {
			return nil, err
		}
		bodies = append(bodies, append(line.Binary, line.Body...))
	}
}

func (w *webhook) stored() []record {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.records)
}

func (w *webhook) crashDuring(_ *rand.Rand, work func(), downtime time.Duration) {
	work()
	w.stop()
	time.Sleep(downtime)
	w.start()
}

func (w *webhook) backUp(*rand.Rand) func() { panic("a webhook hides losses") }

func (w *webhook) degrade(rng *rand.Rand) func() {
	fail := func(status int) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.failure = status
	}
	fail(pick(rng, http.StatusNotFound, http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout))
	return func() { fail(0) }
}

// An inputCluster is the HTTP input of a real sidecar, which forwards none of the topics.
type inputCluster struct {
	httpEndpoint
	*host
	network  *memnet.Network
	rocketMQ string
}

func startInput(t *testing.T, network *memnet.Network, name, _ string) cluster {
	c := &inputCluster{httpEndpoint: httpEndpoint{linkHost + ":0", "/v1/topics/{topic}/messages", "single"}, network: network, rocketMQ: linkHost + ":0"}
	c.host = newHost(t, name, network, configs.Loader{File: filepath.Join(t.TempDir(), "sluice.yaml")})
	c.writeConfig()
	c.start()
	c.address, c.rocketMQ = c.Addr(nodetest.SidecarHTTP), c.Addr(nodetest.SidecarRocketMQ)
	c.writeConfig()
	c.setPermission(readWrite)
	return c
}

func (c *inputCluster) writeConfig() {
	text, err := json.Marshal(object{"roles": []string{"sidecar"}, "sidecar": object{
		"store": object{"segment": "1MiB", "index": false}, "max_message": maxBody, "default_queues": queuesPerBroker,
		"inputs":    object{"rocketmq": object{"listen": c.rocketMQ}, "http": object{"listen": c.address}},
		"upstreams": object{"none": object{"kind": "http", "url": "http://" + net.JoinHostPort(unreachableHost, "1")}},
		"routes":    []object{{"topics": []string{"unused"}, "upstream": "none"}},
	}})
	must(c.t, err)
	must(c.t, os.WriteFile(c.loader.File, text, 0o600))
}

func (c *inputCluster) setPermission(permission int32) {
	for _, topic := range upstreamTopics {
		must(c.t, createTopic(c.t, c.network, c.rocketMQ, topic, queuesPerBroker, permission))
	}
}

func (c *inputCluster) stored() (records []record) {
	for _, topic := range upstreamTopics {
		for queue := range int32(queuesPerBroker) {
			for _, m := range pullAll(c.t, c.network, c.rocketMQ, topic, queue) {
				records = append(records, record{topic, fmt.Sprint(c.name, "/", queue), time.UnixMilli(m.StoreTimestamp), m.Body})
			}
		}
	}
	return records
}

func (c *inputCluster) crashDuring(rng *rand.Rand, work func(), downtime time.Duration) {
	c.cutPowerDuring(rng, work)
	time.Sleep(downtime)
	c.start()
}

func (c *inputCluster) backUp(rng *rand.Rand) func() {
	backup := c.snapshot(rng)
	return func() {
		c.stop()
		c.dir = backup
		c.start()
	}
}

func (c *inputCluster) degrade(*rand.Rand) func() {
	c.setPermission(protocol.PermRead)
	return func() { c.setPermission(readWrite) }
}
