//go:build interop

package bench

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// edgeInput is where a gateway takes readings, on its own host. It is the default of a sidecar's HTTP input.
const edgeInput = "127.0.0.1:9801"

// A gateway is the running program on an edge host.
type gateway struct {
	process
	send    func(topic, body string) error // waits for the acknowledgement
	arrived func() int                     // counts the readings that the core has
}

// enrolledEdge starts a core and an edge that has joined it, both as their commands configure them.
func (s *site) enrolledEdge(flags ...string) gateway {
	sluice, coreDir, edgeDir := filepath.Join(string(s.programs), "sluice"), s.b.TempDir(), s.b.TempDir()
	command := func(dir string, args ...string) string { // repeats it while the core starts
		var out []byte
		fixture.Eventually(s.b, func() (err error) {
			var complaint strings.Builder
			cmd := exec.Command(sluice, append(args, "-c", "sluice.yaml")...)
			cmd.Dir, cmd.Env, cmd.Stderr = dir, []string{}, &complaint
			if out, err = cmd.Output(); err != nil {
				return fmt.Errorf("sluice %s: %w: %s", args[0], err, &complaint)
			}
			return nil
		})
		return strings.TrimSpace(string(out))
	}
	var token string
	s.on(s.core, func() {
		command(coreDir, "init", "--address", s.uplink, "--data", "data")
		startServer(s.b, coreDir, s.uplink, sluice, "run", "-c", "sluice.yaml")
		token = command(coreDir, "edge", "token", "--id", "plant-7")
	})
	g := s.sidecarClient()
	s.on(s.edge, func() {
		command(edgeDir, "join", token, "--data", s.disk+"/data")
		g.process = startServer(s.b, edgeDir, edgeInput, append([]string{sluice, "run", "-c", "sluice.yaml"}, flags...)...)
	})
	return g
}

// sparingEdge is an enrolled edge that risks its last second to spare its flash.
func (s *site) sparingEdge() gateway {
	return s.enrolledEdge("--set=sidecar.flush_window=1s", "--set=sidecar.streams=[{name: default, ack: written}]")
}

// sidecarWith starts a sidecar that has these keys.
func (s *site) sidecarWith(keys string) gateway {
	g, config := s.sidecarClient(), fmt.Sprintf("roles: [sidecar]\ndata: %q\nsidecar: {edge_id: plant-7, %s}", s.disk+"/data", keys)
	s.on(s.edge, func() { g.process = s.start(s.b, edgeInput, config, "sluice", "run") })
	return g
}

var errNotStored = errors.New("the sidecar has rejected readings")

// sidecarClient returns a gateway without its process. Each line of a body is a reading.
func (s *site) sidecarClient() (g gateway) {
	client := s.edge.HTTPClient()
	g.send = func(topic, body string) error {
		address := "http://" + edgeInput + "/v1/topics/" + topic + "/messages"
		if strings.Contains(body, "\n") {
			address += "?split=lines"
		}
		req, err := http.NewRequest(http.MethodPost, address, strings.NewReader(body)) // a Content-Type would be stored
		if err != nil {
			return err
		}
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		text, err := io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%w: %s", errNotStored, text)
		}
		return errors.Join(err, resp.Body.Close())
	}
	g.arrived = func() int {
		resp, err := client.Get("http://" + edgeInput + "/v1/status")
		must(s.b, err)
		var status struct{ Upstreams [1]struct{ Forwarded int } }
		fixture.Must(s.b, json.NewDecoder(resp.Body).Decode(&status), resp.Body.Close())
		return status.Upstreams[0].Forwarded
	}
	return g
}

func (s *site) natsTLS() string {
	return fmt.Sprintf("tls {cert_file: %q, key_file: %q, timeout: 20}", s.tls.Cert, s.tls.Key)
}

// natsUpstream returns a sidecar's keys for the core's NATS server. The short back-off only shortens the wait for a drain.
func (s *site) natsUpstream(scheme string, linger time.Duration) string {
	return fmt.Sprintf(`upstreams: {core: {kind: nats, url: "%s://%s", tls: {ca: %q}, stream: EDGE, create_stream: true, linger: %s, backoff: {min: 1s, max: 1s}}}`,
		scheme, s.uplink, s.tls.Cert, linger)
}

func (s *site) edgeToJetStream() gateway {
	s.on(s.core, func() {
		s.start(s.b, s.uplink, fmt.Sprintf("listen: %q\njetstream {store_dir: data}\n%s", s.uplink, s.natsTLS()), "nats-server")
	})
	return s.sidecarWith(s.natsUpstream("tls", 0))
}

// startWebSocketNATS starts the core's NATS server with a compressing WebSocket port on the link.
func (s *site) startWebSocketNATS() {
	s.on(s.core, func() {
		config := fmt.Sprintf("listen: %q\njetstream {store_dir: data}\nwebsocket {listen: %q, compression: true, %s}", freeAddress(s.b), s.uplink, s.natsTLS())
		s.start(s.b, s.uplink, config, "nats-server")
	})
}

func (s *site) lingeringEdgeToWebSocket() gateway {
	s.startWebSocketNATS()
	return s.sidecarWith(s.natsUpstream("wss", time.Second))
}

// A leafNode has a stream, and is connected to its hub. Names are short, because they cross the link with each message.
type leafNode struct {
	process
	edge, hub jetstream.JetStream
	stored    func() int
}

func (s *site) startLeaf(syncInterval string, compression jetstream.StoreCompression) leafNode {
	var subjects []string
	for n := range *edgeTopics {
		subjects = append(subjects, lineTopic(n))
	}
	return s.startLeafFor(subjects, syncInterval, compression)
}

// startLeafFor gives the link s2_better, which NATS would select for a round trip of 50 to 100 ms.
func (s *site) startLeafFor(subjects []string, syncInterval string, compression jetstream.StoreCompression) (l leafNode) {
	s.on(s.core, func() {
		_, l.hub = s.startNATS(s.b, "core", fmt.Sprintf("leafnodes {listen: %q, no_advertise: true, compression: s2_better, %s}", s.uplink, s.natsTLS()))
	})
	s.on(s.edge, func() {
		l.process = s.start(s.b, edgeInput, fmt.Sprintf(`
listen: %q
server_name: leaf
jetstream {store_dir: %q, domain: leaf, sync_interval: %q}
leafnodes {remotes: [{url: "tls://%s", compression: s2_better, tls {ca_file: %q, timeout: 20}}]}
`, edgeInput, s.disk, syncInterval, s.uplink, s.tls.Cert), "nats-server")
		l.edge = connectJetStream(s.b, edgeInput)
	})
	l.stored = createStream(s.b, l.edge, jetstream.StreamConfig{Name: "L", Subjects: subjects, Compression: compression})
	await(s.b, "the leaf node to connect", func() bool {
		_, err := l.hub.Conn().Request("$JS.leaf.API.STREAM.INFO.L", nil, harness.Patience)
		return err == nil
	})
	return l
}

// forwardLeaf makes the leaf's stream the source of one on the hub, and returns a function that counts its messages.
func (s *site) forwardLeaf(l leafNode) func() int {
	return createStream(s.b, l.hub, jetstream.StreamConfig{Name: "H", Sources: []*jetstream.StreamSource{{Name: "L", Domain: "leaf"}}})
}

func (s *site) leaf(syncInterval string) gateway {
	return s.leafGateway(s.startLeaf(syncInterval, jetstream.NoCompression))
}

func (s *site) leafGateway(l leafNode) gateway {
	ctx := s.b.Context()
	return gateway{process: l.process, arrived: s.forwardLeaf(l), send: func(topic, body string) error {
		_, err := l.edge.Publish(ctx, topic, []byte(body))
		return err
	}}
}

func (s *site) bridge() gateway { return s.bridgeWith("") }

// bridgeWith starts a bridge whose connection has one more line of settings.
func (s *site) bridgeWith(setting string) (g gateway) {
	s.on(s.core, func() {
		host, port, _ := net.SplitHostPort(s.uplink)
		address := runMosquitto(s.b, fmt.Sprintf("max_queued_messages 0\nlistener %s %s\ncertfile %s\nkeyfile %s", port, host, s.tls.Cert, s.tls.Key))
		received := countPublications(s.b, address)
		g.arrived = func() int { return int(received.Load()) }
	})
	s.on(s.edge, func() {
		g.process = runMosquittoAt(s.b, edgeInput, strings.Join([]string{
			"max_queued_messages 0", "persistence true", "persistence_location " + s.disk + "/",
			"connection uplink", "address " + s.uplink, "bridge_cafile " + s.tls.Cert, "topic # out 1", "restart_timeout 1", setting,
		}, "\n"))
	})
	conn, err := s.edge.Dial(s.b.Context(), edgeInput)
	must(s.b, err)
	client := paho.NewClient(paho.NewClientOptions().AddBroker("tcp://" + edgeInput).SetAutoReconnect(false).
		SetCustomOpenConnectionFn(func(*url.URL, paho.ClientOptions) (net.Conn, error) { return conn, nil }))
	awaitToken(s.b, client.Connect())
	s.b.Cleanup(func() { client.Disconnect(0) })
	g.send = func(topic, body string) error {
		token := client.Publish(topic, 1, false, body)
		if !token.WaitTimeout(harness.Patience) {
			return errors.New("no acknowledgement")
		}
		return token.Error()
	}
	return g
}
