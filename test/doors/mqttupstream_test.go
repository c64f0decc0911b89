//go:build system

package doors

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A mosquitto is Debian's server, with a subscriber to all topics.
type mosquitto struct {
	t          *testing.T
	address    string
	config     string
	child      *harness.Child
	subscriber *mqttClient
	received   []*packets.PublishPacket
}

// startMosquitto starts a server whose first listener is the subscriber's. settings follow that.
func startMosquitto(t *testing.T, settings string) *mosquitto {
	m := &mosquitto{t: t, address: harness.FreeAddr(t)}
	// Changing the user would cancel the signal that ends it with the test.
	m.config = harness.WriteConfig(t, "mosquitto", "user root\nper_listener_settings true\nset_tcp_nodelay true\n%s\nallow_anonymous true\n%s\n", listener(m.address), settings)
	m.start()
	return m
}

func listener(address string) string {
	host, port, _ := net.SplitHostPort(address)
	return "listener " + port + " " + host
}

func (m *mosquitto) start() {
	m.child = harness.Spawn(m.t, "mosquitto", exec.Command("mosquitto", "-c", m.config))
	m.subscriber = resume(m.t, m.address, "subscriber", false)
	m.subscriber.subscribe("#", 0)
}

// collect returns all messages that the server has accepted so far.
func (m *mosquitto) collect() []*packets.PublishPacket {
	m.subscriber.send(publication("end", "", 0, 0))
	for p := receive[*packets.PublishPacket](m.subscriber); p.TopicName != "end"; p = receive[*packets.PublishPacket](m.subscriber) {
		m.received = append(m.received, p)
	}
	return m.received
}

// A relay is a link that can lose responses and be cut.
type relay struct {
	address string

	mu      sync.Mutex
	budget  int           // bytes of responses that still pass
	lost    chan struct{} // closed when a response has not
	conns   []net.Conn
	blocked bool
}

func startRelay(t *testing.T, target string) *relay {
	r := &relay{address: harness.FreeAddr(t), budget: math.MaxInt}
	l, err := net.Listen("tcp", r.address)
	must(t, err)
	var serving sync.WaitGroup
	serving.Go(func() {
		sockets.Serve(t.Context(), l, func(client net.Conn) {
			defer func() { _ = client.Close() }()
			server, err := net.Dial("tcp", target)
			if err != nil {
				return
			}
			r.locked(func() {
				if r.conns = append(r.conns, client, server); r.blocked {
					_ = server.Close()
				}
			})
			serving.Go(func() { _, _ = io.Copy(server, client); _ = server.Close() })
			_, _ = io.Copy(lossyWriter{r, client}, server)
		})
	})
	t.Cleanup(func() { r.cut(); serving.Wait() })
	return r
}

func (r *relay) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// loseAfter returns a channel that is closed when the responses have exceeded a number of bytes.
func (r *relay) loseAfter(bytes int) <-chan struct{} {
	lost := make(chan struct{})
	r.locked(func() { r.budget, r.lost = bytes, lost })
	return lost
}

// cut ends all connections until repair is called.
func (r *relay) cut() {
	r.locked(func() {
		for _, c := range r.conns {
			_ = c.Close()
		}
		r.conns, r.blocked = nil, true
	})
}

func (r *relay) repair() { r.locked(func() { r.budget, r.blocked = math.MaxInt, false }) }

type lossyWriter struct {
	*relay
	to io.Writer
}

func (w lossyWriter) Write(p []byte) (int, error) {
	var passing int
	w.locked(func() {
		passing = min(len(p), w.budget)
		if w.budget -= passing; passing < len(p) && w.lost != nil {
			close(w.lost)
			w.lost = nil
		}
	})
	_, err := w.to.Write(p[:passing])
	return len(p), err
}

// A forwarder is a sidecar whose upstreams are named after the local topics that they get.
type forwarder struct {
	*harness.Edge
	t *testing.T
}

// startForwarder takes the keys of each upstream. The upstream's topics are its name and NAME-*.
func startForwarder(t *testing.T, upstreams map[string]string) forwarder {
	f := forwarder{harness.NewEdge(t, t.TempDir(), "unused:1", "", ""), t}
	var list, lanes []string
	for name, keys := range upstreams {
		list = append(list, fmt.Sprintf("%s: {kind: mqtt, backoff: {min: 20ms, max: 100ms}, %s}", name, keys))
		lanes = append(lanes, fmt.Sprintf(`{topics: [%[1]s, "%[1]s-*"], upstream: %[1]s}`, name))
	}
	f.Config = harness.WriteConfig(t, "sidecar", `{roles: [sidecar], data: %q, sidecar: {inputs: {rocketmq: {listen: %q}, http: {listen: %q}}, upstreams: {%s}, routes: [%s]}}`,
		t.TempDir(), f.RocketMQ, f.HTTP, strings.Join(list, ", "), strings.Join(lanes, ", "))
	f.Start()
	return f
}

// A place is where the sidecar has stored a message.
type place struct {
	Queue  int
	Offset int64
}

// post stores messages. Those with one ordering key share a queue.
func (f forwarder) post(topic string, keys int, bodies ...string) []place {
	var lines strings.Builder
	for i, body := range bodies {
		fmt.Fprintf(&lines, "{\"body\": %q, \"ordering_key\": \"key-%d\"}\n", body, i%keys)
	}
	resp, err := http.Post("http://"+f.HTTP+"/v1/topics/"+topic+"/messages", "application/x-ndjson", strings.NewReader(lines.String()))
	must(f.t, err)
	var receipt struct{ Messages []place }
	if must(f.t, errors.Join(json.NewDecoder(resp.Body).Decode(&receipt), resp.Body.Close())); len(receipt.Messages) != len(bodies) {
		f.t.Fatalf("cannot send to %s: %s", topic, resp.Status)
	}
	return receipt.Messages
}

// await returns the first status for which check returns nil.
func (f forwarder) await(check func(*status.Report) error) (report *status.Report) {
	f.t.Helper()
	f.Child.Ready(func(ctx context.Context) error {
		time.Sleep(25 * time.Millisecond) // a status is costly
		text, err := f.Get(ctx, "/v1/status")
		if report = new(status.Report); err == nil {
			err = json.Unmarshal(text, report)
		}
		return errors.Join(err, check(report))
	})
	return report
}

func drained(r *status.Report) error {
	if !r.Drained() {
		return fmt.Errorf("the backlog is %d: %q", r.Backlog, r.Problems)
	}
	return nil
}

// Each fault strikes while acknowledgements are missing. mosquitto's subscriber has all that it has acknowledged.
func TestForwardingToMosquittoSurvivesKillsAndCuts(t *testing.T) {
	m := startMosquitto(t, "")
	link, upstreams := startRelay(t, m.address), map[string]string{}
	for name, keys := range map[string]string{"v5q1": "qos: 1", "v5q2": "qos: 2", "v3q1": "mqtt_version: 3.1.1", "v3q2": "mqtt_version: 3.1.1, qos: 2"} {
		upstreams[name] = fmt.Sprintf(`url: "mqtt://%s", %s`, link.address, keys)
	}
	f, places := startForwarder(t, upstreams), map[string]place{}
	send := func(topic string, count int) {
		bodies := make([]string, count)
		for i := range bodies {
			bodies[i] = fmt.Sprint(topic, "/", len(places)+i)
		}
		for i, p := range f.post(topic, 8, bodies...) {
			places[bodies[i]] = p
		}
	}
	for topic := range upstreams {
		send(topic, 100)
	}
	if ranges := rangesOf(f.await(drained)); len(ranges) > 0 || len(m.collect()) != len(places) {
		t.Fatalf("without a fault, %d of %d messages have arrived, and these are reported: %+v", len(m.received), len(places), ranges)
	}
	for _, fault := range []func(){
		link.cut,
		func() { m.child.Kill(); link.cut(); m.start() },
		func() { f.Child.Kill(); link.cut(); f.Start() },
	} {
		lost := link.loseAfter(500)
		for topic := range upstreams {
			send(topic, 100)
		}
		<-lost
		m.collect()
		fault()
		link.repair()
		f.await(drained)
	}
	checkArrivals(t, m.collect(), places, rangesOf(f.await(drained)))
}

func rangesOf(r *status.Report) (ranges []forward.Range) {
	for _, u := range r.Upstreams {
		ranges = append(ranges, u.Sender.Ranges...)
	}
	return ranges
}

// checkArrivals requires each message, its first copy in the order of its queue, and a report of any other.
func checkArrivals(t *testing.T, arrivals []*packets.PublishPacket, places map[string]place, ranges []forward.Range) {
	seen, next := map[string]bool{}, map[string]int64{}
	for _, a := range arrivals {
		body, p := string(a.Payload), places[string(a.Payload)]
		queue := fmt.Sprint(a.TopicName, "/", p.Queue)
		reported := slices.ContainsFunc(ranges, func(r forward.Range) bool {
			return r.Source.Topic == a.TopicName && r.Source.Queue == p.Queue && r.From <= p.Offset && p.Offset < r.To
		})
		if seen[body] && !reported || !seen[body] && p.Offset != next[queue] {
			t.Errorf("%s at offset %d of %s has arrived in place of offset %d; duplicate: %t", body, p.Offset, queue, next[queue], seen[body])
		}
		seen[body], next[queue] = true, max(next[queue], p.Offset+1)
	}
	if len(seen) != len(places) {
		t.Errorf("%d of %d messages have arrived", len(seen), len(places))
	}
	t.Logf("%d messages have arrived in %d copies, with %d ranges", len(seen), len(arrivals), len(ranges))
}

func TestForwardingToMosquittoRespectsItsSettings(t *testing.T) {
	dir := t.TempDir()
	passwords, rules := filepath.Join(dir, "passwords"), filepath.Join(dir, "rules")
	must(t, exec.Command("mosquitto_passwd", "-b", "-c", passwords, "edge", "sesame").Run())
	fixture.WriteFile(t, rules, "user edge\ntopic write login\ntopic write keyed/1\n")
	ca := fixture.Issue(t, nil, x509.Certificate{Subject: pkix.Name{CommonName: "authority"}})
	server := fixture.Issue(t, &ca, x509.Certificate{Subject: pkix.Name{CommonName: "server"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	client := fixture.Issue(t, &ca, x509.Certificate{Subject: pkix.Name{CommonName: "edge"}})
	guarded, mutual, web, limited := harness.FreeAddr(t), harness.FreeAddr(t), harness.FreeAddr(t), harness.FreeAddr(t)
	certificate := fmt.Sprintf("allow_anonymous true\ncertfile %s\nkeyfile %s", server.Cert, server.Key)
	m := startMosquitto(t, strings.Join([]string{
		"max_packet_size 8000", "max_inflight_messages 1",
		listener(guarded), "password_file " + passwords, "acl_file " + rules,
		listener(mutual), certificate, "cafile " + ca.Cert, "require_certificate true",
		listener(web), certificate, "protocol websockets", "socket_domain ipv4",
		listener(limited), "allow_anonymous true", "max_qos 1",
	}, "\n"))
	f := startForwarder(t, map[string]string{
		"login":     fmt.Sprintf(`url: "mqtt://%s", user: edge, password: sesame`, guarded),
		"keyed":     fmt.Sprintf(`url: "mqtt://%s", user: edge, password: sesame, topic: "keyed/{offset}"`, guarded),
		"intruder":  fmt.Sprintf(`url: "mqtt://%s", user: edge, password: guess`, guarded),
		"mutual":    fmt.Sprintf(`url: "mqtts://%s", tls: {ca: %q, cert: %q, key: %q}`, mutual, ca.Cert, client.Cert, client.Key),
		"anonymous": fmt.Sprintf(`url: "mqtts://%s", tls: {ca: %q}`, mutual, ca.Cert),
		"web":       fmt.Sprintf(`url: "wss://%s/mqtt", tls: {ca: %q}`, web, ca.Cert),
		"limited":   fmt.Sprintf(`url: "mqtt://%s", qos: 2`, limited),
		"v5":        fmt.Sprintf(`url: "mqtt://%s", qos: 2`, m.address),
		"v3":        fmt.Sprintf(`url: "mqtt://%s", qos: 2, mqtt_version: 3.1.1`, m.address),
	})
	f.post("login-denied", 1, "waits")
	f.post("intruder", 1, "waits")
	f.post("keyed", 1, "denied")
	f.await(func(r *status.Report) error {
		if r.DeadLetters.Messages != 0 || !strings.Contains(fmt.Sprint(r.Problems), `"keyed/0": not authorized`) {
			return fmt.Errorf("a denied message does not wait for settings that have never worked: %q", r.Problems)
		}
		return nil
	})
	f.post("keyed", 1, "allowed")
	f.await(func(r *status.Report) error {
		if r.DeadLetters.Messages != 1 {
			return fmt.Errorf("the message with a denied topic of its own is no dead letter: %q", r.Problems)
		}
		return nil
	})
	want := map[string]string{"keyed/1": "allowed"}
	for _, topic := range []string{"login", "mutual", "web", "limited", "v5", "v3"} {
		bodies := []string{"a", "b", "c", "d"}
		if want[topic] = "abcd"; topic[0] == 'v' {
			bodies = slices.Insert(bodies, 2, strings.Repeat("x", 9000))
		}
		f.post(topic, 1, bodies...)
	}
	f.await(func(r *status.Report) error {
		text := fmt.Sprint(r.Health, r.Lanes, r.Upstreams)
		for _, cause := range []string{`"login-denied": not authorized`, "rejects the connection: not authorized", "certificate required", "using QoS 1"} {
			if !strings.Contains(text, cause) {
				return fmt.Errorf("the status lacks %q: %q", cause, r.Problems)
			}
		}
		if r.Backlog != 2 || r.Unsorted > 0 || r.DeadLetters.Messages != 3 {
			return fmt.Errorf("want 2 messages that wait and 3 dead letters, got %d and %+v: %q", r.Backlog, r.DeadLetters, r.Problems)
		}
		return nil
	})
	got := map[string]string{}
	for _, p := range m.collect() {
		got[p.TopicName] += string(p.Payload)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
