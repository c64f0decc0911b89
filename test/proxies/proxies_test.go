//go:build system

package proxies

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

// large spans many buffers of each proxy.
var large = strings.Repeat("0123456789", 60_000)

func TestRocketMQThroughProxies(t *testing.T) {
	harness.NeedRoot(t)
	t.Parallel()
	cert, key := fixture.NamedCertificate(t, coreName)
	proxy, gateway := harness.FreeAddr(t), harness.FreeAddr(t)
	tinyproxy := startTinyproxy(t, proxy)
	core := startCore(t, fmt.Sprintf("{listen: %q}", gateway))
	nginx := startNginx(t, cert, key, documentedLocation(t, "/sluice", gateway), documentedLocation(t, "/down", harness.FreeAddr(t)),
		fmt.Sprintf("location /plain { proxy_pass http://%s; }", gateway))
	own := harness.FreeAddr(t)
	other := startCore(t, fmt.Sprintf("{listen: %q, tls: {cert: %q, key: %q}}", own, cert, key))
	send(t, core, "1")
	edge := startEdge(t, proxy, fmt.Sprintf(`
  upstreams:
    core: &core {kind: rocketmq, url: "%[1]s/sluice", tls: {ca: %[2]q}, backoff: {min: 50ms, max: 200ms}}
    other: {<<: *core, url: "tls://%[3]s:%[4]s"}
    missing: {<<: *core, url: "%[1]s/missing"}
    down: {<<: *core, url: "%[1]s/down"}
    plain: {<<: *core, url: "%[1]s/plain"}
  routes:
    - {topics: [up], upstream: core}
    - {topics: [up], upstream: other}
    - {topics: [up], upstream: missing}
    - {topics: [up], upstream: down}
    - {topics: [up], upstream: plain}
  downlinks: {down: {upstream: core, from: down}}`, nginx, cert, coreName, portOf(own)))
	local := connect(t, edge.RocketMQ)
	post(t, edge, "1")
	awaitBodies(t, core, "up", "1")
	awaitBodies(t, local, "down", "1")
	for _, cause := range []string{"404 Not Found: check the URL's path", "502 Bad Gateway: the reverse proxy cannot reach", "pass on the headers Upgrade"} {
		awaitStatus(t, edge, cause)
	}

	tinyproxy.Kill()
	post(t, edge, large)
	send(t, core, large)
	startTinyproxy(t, proxy)
	awaitBodies(t, core, "up", "1", large)
	awaitBodies(t, other, "up", "1", large)
	awaitBodies(t, local, "down", "1", large)
}

func TestJetStreamThroughProxies(t *testing.T) {
	harness.NeedRoot(t)
	t.Parallel()
	cert, key := fixture.NamedCertificate(t, coreName)
	pair, err := tls.LoadX509KeyPair(cert, key)
	must(t, err)
	for _, behindNginx := range []bool{false, true} {
		t.Run(fmt.Sprint("nginx=", behindNginx), func(t *testing.T) {
			proxy, port := harness.FreeAddr(t), harness.FreePort(t)
			tinyproxy := startTinyproxy(t, proxy)
			websocket := server.WebsocketOpts{Host: "127.0.0.1", Port: port, TLSConfig: &tls.Config{Certificates: []tls.Certificate{pair}}}
			url := fmt.Sprintf("wss://%s:%d", coreName, port)
			if behindNginx {
				websocket.TLSConfig, websocket.NoTLS = nil, true
				url = startNginx(t, cert, key, documentedLocation(t, "/nats", fmt.Sprint("127.0.0.1:", port))) + "/nats"
			}
			js, err := jetstream.New(natstest.Start(t, nil, &server.Options{JetStream: true, Websocket: websocket}).Connect())
			must(t, err)
			stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "EDGE", Subjects: []string{"EDGE.>"}})
			must(t, err)
			edge := startEdge(t, proxy, fmt.Sprintf(`
  upstreams: {core: {kind: nats, url: %q, stream: EDGE, tls: {ca: %q}, backoff: {min: 50ms, max: 200ms}}}
  routes: [{topics: [up], upstream: core}]
  downlinks: {down: {upstream: core, from: EDGE.down, to: down}}`, url, cert))
			local := connect(t, edge.RocketMQ)
			exchange := func(body string) {
				post(t, edge, body)
				_, err := js.Publish(t.Context(), "EDGE.down", []byte(body))
				must(t, err)
			}
			exchange("1")
			awaitStream(t, stream, 2)
			awaitBodies(t, local, "down", "1")

			tinyproxy.Kill()
			exchange(large)
			startTinyproxy(t, proxy)
			awaitStream(t, stream, 4)
			awaitBodies(t, local, "down", "1", large)
		})
	}
}

func awaitStream(t *testing.T, stream jetstream.Stream, want uint64) {
	t.Helper()
	must(t, harness.Eventually(func(ctx context.Context) error {
		info, err := stream.Info(ctx)
		if err == nil && info.State.Msgs != want {
			err = fmt.Errorf("the stream has %d messages, want %d", info.State.Msgs, want)
		}
		return err
	}))
}

// startCore starts a name server and a broker with a gateway, and returns a client of theirs.
func startCore(t *testing.T, gateway string) *client.Client {
	namesrv := harness.FreeAddr(t)
	child := harness.Launch(t, "core", harness.WriteConfig(t, "core", `
roles: [namesrv, broker]
data: %s
namesrv: {listen: %[2]q}
broker: {listen: %[3]q, namesrv: [%[2]q], vip_channel: false, store: {segment: 16MiB, index: false}}
gateway: %[4]s`, t.TempDir(), namesrv, harness.FreeAddr(t), gateway))
	child.Ready(func(ctx context.Context) error {
		_, err := harness.Ask(ctx, namesrv, protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: client.DefaultTopic})
		return err
	})
	return connect(t, namesrv)
}

func connect(t *testing.T, namesrv string) *client.Client {
	c, err := client.Connect(t.Context(), client.Options{NameServers: []string{namesrv}, CallTimeout: harness.Patience, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// send stores a message in the topic down.
func send(t *testing.T, c *client.Client, body string) {
	p, err := c.NewProducer(client.ProducerOptions{Group: fmt.Sprint("sender-", len(body)), DefaultQueues: 1, CompressOver: -1})
	must(t, err)
	_, err = p.Send(t.Context(), client.NewMessage("down", []byte(body)))
	must(t, err)
}

// post stores a message in the topic up.
func post(t *testing.T, edge *harness.Edge, body string) {
	t.Helper()
	must(t, tryPost(edge, body))
}

func tryPost(edge *harness.Edge, body string) error {
	response, err := http.Post("http://"+edge.HTTP+"/v1/topics/up/messages", "text/plain", strings.NewReader(body))
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("cannot post: %s", response.Status)
	}
	return errors.Join(err, response.Body.Close())
}

func awaitStatus(t *testing.T, edge *harness.Edge, want string) {
	t.Helper()
	must(t, harness.Eventually(func(ctx context.Context) error { return statusHas(ctx, edge, want) }))
}

func statusHas(ctx context.Context, edge *harness.Edge, want string) error {
	status, err := edge.Get(ctx, "/v1/status")
	if err == nil && !strings.Contains(string(status), want) {
		err = fmt.Errorf("the status lacks %q: %s", want, status)
	}
	return err
}

// awaitBodies waits until a topic has exactly the wanted messages, in any order.
func awaitBodies(t *testing.T, c *client.Client, topic string, want ...string) {
	t.Helper()
	must(t, harness.Eventually(func(ctx context.Context) error {
		route, err := c.RefreshRoute(ctx, topic)
		if err != nil {
			return err
		}
		var got []string
		for _, queue := range route.Read {
			bodies, err := readQueue(ctx, c, queue)
			if got = append(got, bodies...); err != nil {
				return err
			}
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			return fmt.Errorf("topic %s has %.10q, want %.10q", topic, got, want)
		}
		return nil
	}))
}

func readQueue(ctx context.Context, c *client.Client, queue protocol.MessageQueue) (bodies []string, err error) {
	for request := (client.PullRequest{Group: "test", Queue: queue, Max: 32}); ; {
		result, err := c.Pull(ctx, request)
		if err != nil || len(result.Messages) == 0 {
			return bodies, err
		}
		for _, m := range result.Messages {
			bodies = append(bodies, string(m.Body))
		}
		request.Offset = result.Next
	}
}
