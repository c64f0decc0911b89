//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/test/harness"
)

const (
	bootTime = 3 * time.Minute // for a JVM on a busy machine
	pollTime = 20 * time.Millisecond
)

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// eventually asks until ready answers nil. It is for servers that announce
// nothing; children that print are awaited by what they print.
func eventually(limit time.Duration, ready func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	tick := time.NewTicker(pollTime)
	defer tick.Stop()
	for {
		err := ready(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", errTime, err)
		}
	}
}

// call asks one question over a connection of its own.
func call(ctx context.Context, addr string, code protocol.RequestCode, h protocol.Header) (*protocol.Command, error) {
	return exchangeWith(ctx, addr, protocol.NewRequest(code, h, nil))
}

// exchangeWith is call for any request.
func exchangeWith(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	return callOnce(ctx, remoting.ClientOptions{}, addr, req)
}

// callOnce sends req with a new client, and stops the client before it returns.
func callOnce(ctx context.Context, options remoting.ClientOptions, addr string, req *protocol.Command) (*protocol.Command, error) {
	client := remoting.NewClient(options)
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = client.Run(ctx)
	}()
	defer func() { cancel(); <-ended }()
	return client.Call(ctx, addr, req)
}

// routed tells whether a name server knows a topic.
func routed(ctx context.Context, namesrv, topic string) error {
	resp, err := call(ctx, namesrv, protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: topic})
	if err != nil {
		return err
	}
	return resp.Err()
}

// ready returns when a broker has registered at the name server.
func ready(t *testing.T, p *process, namesrv string) {
	t.Helper()
	err := eventually(bootTime, func(ctx context.Context) error {
		if !p.running() {
			return fmt.Errorf("%s ended: %w", p.name, p.wait(0))
		}
		return routed(ctx, namesrv, "TBW102")
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A cluster is a name server and a broker, Apache's or ours, whose broker can
// be killed and started again on the same store and port.
type cluster struct {
	namesrv string // address
	broker  *process
	restart func(t *testing.T) *process
}

// startApache starts Apache's name server and broker with small files.
func startApache(t *testing.T) *cluster {
	t.Helper()
	return startApacheAt(t, "apache540", t.TempDir())
}

// startApacheAt starts those of a release in dir; the store is dir/broker/store. It
// has the file sizes of startSluiceCluster's. settings are added to the broker's properties.
func startApacheAt(t *testing.T, release, dir string, settings ...string) *cluster {
	t.Helper()
	return startApacheWith(t, []string{"SERVERS=" + release}, dir, settings...)
}

// startApacheWith is startApacheAt with the environment of both servers.
func startApacheWith(t *testing.T, env []string, dir string, settings ...string) *cluster {
	t.Helper()
	port, brokerPort := harness.FreePort(t), harness.FreePort(t)
	namesrv := loopback(port)
	ns := start(t, "apache-namesrv", dir, env, program(t, java), "namesrv", filepath.Join(dir, "namesrv"), fmt.Sprint(port))
	if err := ns.awaitText(bootTime, "boot success"); err != nil {
		t.Fatal(err)
	}
	c := &cluster{namesrv: namesrv}
	c.restart = func(t *testing.T) *process {
		t.Helper()
		argv := []string{program(t, java), "broker", filepath.Join(dir, "broker"), fmt.Sprint(brokerPort), namesrv,
			"mappedFileSizeCommitLog=67108864", "mappedFileSizeConsumeQueue=6000000",
			"mappedFileSizeTimerLog=1048576", "waitTimeMillsInSendQueue=2000", "transactionTimeOut=1000", "transactionCheckInterval=1000", "transactionCheckMax=1000",
			// A flush compares all 38 MB of the timer wheel, which takes a third of a core at the default interval.
			"timerFlushIntervalMs=3600000"}
		b := start(t, "apache-broker", dir, env, append(argv, settings...)...)
		if err := b.awaitText(bootTime, "boot success"); err != nil {
			t.Fatal(err)
		}
		ready(t, b, namesrv)
		awaitStatistics(t, loopback(brokerPort), settings)
		c.broker = b
		return b
	}
	c.restart(t)
	return c
}

// awaitStatistics returns when Apache's broker with these settings reports its runtime information. The request fails
// until the store's first sample, a second after its start. On a fast machine the broker has registered by then.
func awaitStatistics(t *testing.T, broker string, settings []string) {
	t.Helper()
	var options remoting.ClientOptions
	for _, setting := range settings {
		if text, found := strings.CutPrefix(setting, "initAuthenticationUser="); found {
			var user struct{ Username, Password string }
			if err := json.Unmarshal([]byte(text), &user); err != nil {
				t.Fatal(err)
			}
			options.Signer = signature.NewSigner(signature.Credentials{AccessKey: user.Username, SecretKey: user.Password})
		}
	}
	if err := eventually(bootTime, func(ctx context.Context) error {
		response, err := callOnce(ctx, options, broker, protocol.NewRequest(protocol.GetBrokerRuntimeInfo, nil, nil))
		if err != nil {
			return err
		}
		return response.Err()
	}); err != nil {
		t.Fatal(err)
	}
}

// startSluiceCluster starts our name server and broker, as one process each, so
// that the broker can be killed alone.
func startSluiceCluster(t *testing.T) *cluster {
	t.Helper()
	return startSluiceAt(t, t.TempDir())
}

// startSluiceAt starts them in dir; the store is dir/broker/broker.
func startSluiceAt(t *testing.T, dir string) *cluster {
	t.Helper()
	namesrv, broker := startNamesrv(t, dir), harness.FreeAddr(t)
	config := writeConfig(t, dir, "broker.yaml", fmt.Sprintf(`
roles: [broker]
data: %s
broker: {listen: %s, namesrv: [%s], flush: sync, store: {segment: 64MiB}, transactions: {timeout: 1s, check_interval: 1s, max_checks: 127}}
`, filepath.Join(dir, "broker"), broker, namesrv))
	c := &cluster{namesrv: namesrv}
	c.restart = func(t *testing.T) *process {
		t.Helper()
		b := start(t, "sluice-broker", dir, nil, program(t, sluice), "run", "-c", config)
		ready(t, b, namesrv)
		c.broker = b
		return b
	}
	c.restart(t)
	return c
}

// startNamesrv starts our name server in dir, and returns its address.
func startNamesrv(t *testing.T, dir string) string {
	t.Helper()
	namesrv := harness.FreeAddr(t)
	start(t, "sluice-namesrv", dir, nil, program(t, sluice), "run", "-c", writeConfig(t, dir, "namesrv.yaml", fmt.Sprintf(`
roles: [namesrv]
data: %s
namesrv: {listen: %s}
`, filepath.Join(dir, "namesrv"), namesrv)))
	return namesrv
}

func writeConfig(t testing.TB, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// A sidecar is our sidecar with both doors open.
type sidecar struct {
	rocketmq string // address of the RocketMQ door, to be used as name server
	http     string // http://…
	process  *process
	restart  func(t *testing.T) *process
}

// startSidecar starts one whose single lane leads every topic to the upstream,
// given as the YAML of its options. more are further keys of the sidecar, one line each.
func startSidecar(t *testing.T, upstream string, more ...string) *sidecar {
	t.Helper()
	dir := t.TempDir()
	s := &sidecar{rocketmq: harness.FreeAddr(t)}
	door := harness.FreeAddr(t)
	s.http = "http://" + door
	config := writeConfig(t, dir, "sidecar.yaml", fmt.Sprintf(`
roles: [sidecar]
data: %s
sidecar:
  flush: sync
  store: {segment: 16MiB, max_bytes: 1GiB}
  inputs: {rocketmq: {listen: %s}, http: {listen: %s}}
  upstreams:
    up: %s
  routes: [{topics: ["*"], upstream: up}]
  %s
`, filepath.Join(dir, "data"), s.rocketmq, door, upstream, strings.Join(more, "\n  ")))
	s.restart = func(t *testing.T) *process {
		t.Helper()
		p := start(t, "sluice-sidecar", dir, nil, program(t, sluice), "run", "-c", config)
		err := eventually(bootTime, func(ctx context.Context) error {
			if !p.running() {
				return fmt.Errorf("%s ended: %w", p.name, p.wait(0))
			}
			_, err := fetch(ctx, s.http+"/readyz")
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		s.process = p
		return p
	}
	s.restart(t)
	return s
}

// fetch returns what an HTTP address answers with 200.
func fetch(ctx context.Context, url string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	return string(text), err
}

// A natsServer is a real nats-server with JetStream on disk, as a process of
// its own, so that it can be killed and started again.
type natsServer struct {
	url     string
	process *process
	restart func(t *testing.T) *process
}

func startNATS(t *testing.T) *natsServer {
	t.Helper()
	dir := t.TempDir()
	port := harness.FreePort(t)
	n := &natsServer{url: fmt.Sprintf("nats://127.0.0.1:%d", port)}
	n.restart = func(t *testing.T) *process {
		t.Helper()
		p := start(t, "nats-server", dir, nil, program(t, natsd), "-a", "127.0.0.1", "-p", fmt.Sprint(port), "-js", "-sd", dir)
		if err := p.awaitText(bootTime, "Server is ready"); err != nil {
			t.Fatal(err)
		}
		n.process = p
		return p
	}
	n.restart(t)
	return n
}

// savedTimers makes Apache's broker save the progress of its timers every second, which is its default. Tests that
// read its store or replicate it need that.
const savedTimers = "timerFlushIntervalMs=1000"
