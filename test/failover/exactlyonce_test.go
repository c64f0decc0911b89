//go:build failover

package failover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/cluster"
	"github.com/sluicemq/sluice/test/harness/netns"
)

// The edge forwards viaEdge to the core. Producers send toCore to the core themselves.
const viaEdge, toCore = "via-edge", "to-core"

// A source sends the messages "KEY 0", "KEY 1" and so on, a few at a time.
type source struct {
	key, topic string
	send       func(ctx context.Context, bodies []string) error // returns when all are acknowledged
	sent       atomic.Int64
}

// An exactlyOnceTrial is a single edge that forwards to a core of three, and its sources.
type exactlyOnceTrial struct {
	t       *testing.T
	core    *cluster.Group
	edge    *netns.Host
	config  string
	process *harness.Child // of the edge
	log     string         // the file that it tails
	sources []*source
	dropped atomic.Int64 // responses
}

func TestEachMessageArrivesOnceDespiteLostResponsesAndKills(t *testing.T) {
	t.Parallel()
	network := cluster.NewNetwork(t)
	s := &exactlyOnceTrial{t: t, core: cluster.StartCore(t, network, cluster.Options{}), edge: network.AddHost(), log: filepath.Join(t.TempDir(), "app.log")}
	s.configureEdge()
	s.startEdge()
	s.addSDK(viaEdge, []string{s.edge.Addr(cluster.RocketMQPort)})
	s.addSDK(toCore, s.core.NameServers)
	s.addHTTP()
	s.addFile()
	stop := s.run()

	rng := rand.New(rand.NewPCG(*seedFlag, 1))
	faults := []func(){s.killEdge, s.killEdge, s.killEdge, s.killEdge, func() { s.killCore(func() {}) }, func() { s.killCore(s.killEdge) }}
	rng.Shuffle(len(faults), func(a, b int) { faults[a], faults[b] = faults[b], faults[a] })
	for _, fault := range faults {
		s.awaitProgress()
		time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond)
		fault()
	}
	s.awaitProgress()
	stop()
	s.verify(viaEdge)
	s.verify(toCore)
	if t.Logf("%d responses were dropped", s.dropped.Load()); s.dropped.Load() == 0 {
		t.Error("want some")
	}
}

func (s *exactlyOnceTrial) configureEdge() {
	data, err := os.MkdirTemp("", "sluice-node-") // t.TempDir can be too long for a socket's path
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = os.RemoveAll(data) })
	s.config = harness.WriteConfig(s.t, "edge", `
roles: [sidecar]
data: %q
access: {unsigned_remote_operators: true}
sidecar:
  max_message: 256KiB
  store: {segment: 1MiB}
  inputs: {rocketmq: {listen: %q, anonymous: true}, http: {listen: %q, anonymous: true}, tail: {files: [{paths: [%q], topic: %s}]}}
  upstreams: {core: {kind: rocketmq, namesrv: ["%s"], backoff: {min: 100ms, max: 500ms}}}
  routes: [{topics: ["*"], upstream: core}]
`, data, s.edge.Addr(cluster.RocketMQPort), s.edge.Addr(cluster.HTTPPort), s.log, viaEdge, strings.Join(s.core.NameServers, `", "`))
}

func (s *exactlyOnceTrial) startEdge() {
	s.process = s.edge.Launch(func() *harness.Child { return harness.Launch(s.t, "edge", s.config) })
	web := s.edge.HTTPClient()
	defer web.CloseIdleConnections()
	s.process.Ready(func(ctx context.Context) error { return s.request(ctx, web, http.MethodGet, "/readyz", "", "") })
}

func (s *exactlyOnceTrial) killEdge() {
	s.t.Log("kill the edge")
	s.process.Kill()
	s.startEdge()
}

// killCore kills the core's master, and calls meanwhile before another is elected.
func (s *exactlyOnceTrial) killCore(meanwhile func()) {
	old := s.core.AwaitInSync()
	s.t.Logf("kill %s", old)
	old.Kill()
	meanwhile()
	s.core.Master(old)
	old.Start()
}

// addSDK adds a source for each way to send, and leaves all retries to the SDK.
func (s *exactlyOnceTrial) addSDK(topic string, nameServers []string) {
	c, err := client.Connect(s.t.Context(), client.Options{NameServers: nameServers, Network: s.lossy(1)})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	p, err := c.NewProducer(client.ProducerOptions{Group: "once", Timeout: harness.Patience, Retries: 1 << 20})
	if err != nil {
		s.t.Fatal(err)
	}
	for key, send := range map[string]func(context.Context, []*client.Message) error{
		"single": func(ctx context.Context, messages []*client.Message) (err error) {
			for i := 0; i < len(messages) && err == nil; i++ {
				_, err = p.Send(ctx, messages[i])
			}
			return err
		},
		"batch": func(ctx context.Context, messages []*client.Message) error {
			_, err := p.SendAll(ctx, messages...)
			return err
		},
		"async": func(ctx context.Context, messages []*client.Message) (err error) {
			for i := 0; i < len(messages) && err == nil; i++ {
				err = p.SendAsync(ctx, messages[i], nil)
			}
			return errors.Join(err, p.Flush(ctx))
		},
	} {
		s.sources = append(s.sources, &source{key: key, topic: topic, send: func(ctx context.Context, bodies []string) error {
			var messages []*client.Message
			for _, body := range bodies {
				messages = append(messages, client.NewMessage(topic, []byte(body), client.WithOrderingKey(key)))
			}
			return send(ctx, messages)
		}})
	}
}

// addHTTP adds a source that repeats each request, with its Idempotency-Key, until it gets a 200.
func (s *exactlyOnceTrial) addHTTP() {
	network := s.lossy(2)
	web := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return network.Dial(ctx, address)
	}}}
	s.t.Cleanup(web.CloseIdleConnections)
	s.sources = append(s.sources, &source{key: "http", topic: viaEdge, send: func(ctx context.Context, bodies []string) error {
		key := strings.ReplaceAll(bodies[0], " ", "-")
		for {
			err := s.request(ctx, web, http.MethodPost, "/v1/topics/"+viaEdge+"/messages?split=lines&ordering_key=http", key, strings.Join(bodies, "\n"))
			if err == nil || !wake.Sleep(ctx, 20*time.Millisecond) {
				return err
			}
		}
	}})
}

func (s *exactlyOnceTrial) request(ctx context.Context, web *http.Client, method, path, key, body string) error {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+s.edge.Addr(cluster.HTTPPort)+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	if key != "" {
		req.Header.Set("Idempotency-Key", key)
	}
	resp, err := web.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	return err
}

// addFile adds a source that writes a log, and rotates it now and then.
func (s *exactlyOnceTrial) addFile() {
	writes := 0
	s.sources = append(s.sources, &source{key: "file", topic: viaEdge, send: func(_ context.Context, bodies []string) error {
		if writes++; writes%100 == 0 {
			if err := os.Rename(s.log, s.log+time.Now().Format(".20060102-150405")); err != nil {
				return err
			}
		}
		f, err := os.OpenFile(s.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		if err != nil {
			return err
		}
		_, err = f.WriteString(strings.Join(bodies, "\n") + "\n")
		return errors.Join(err, f.Close())
	}})
}

// run starts all sources. stop lets each complete its current messages.
func (s *exactlyOnceTrial) run() (stop func()) {
	running, cancel := context.WithCancel(s.t.Context())
	var senders sync.WaitGroup
	for i, src := range s.sources {
		rng := rand.New(rand.NewPCG(*seedFlag, uint64(i)))
		senders.Go(func() {
			for wake.Sleep(running, 25*time.Millisecond) {
				bodies := make([]string, 1+rng.IntN(8))
				for n := range bodies {
					bodies[n] = fmt.Sprint(src.key, " ", src.sent.Load()+int64(n))
				}
				ctx, done := context.WithTimeout(s.t.Context(), 2*harness.Patience)
				err := src.send(ctx, bodies)
				if done(); err != nil {
					s.t.Errorf("%s to %s: %v", bodies[0], src.topic, err)
					return
				}
				src.sent.Add(int64(len(bodies)))
			}
		})
	}
	stop = func() { cancel(); senders.Wait() }
	s.t.Cleanup(stop)
	return stop
}

// awaitProgress waits until each source has sent further messages.
func (s *exactlyOnceTrial) awaitProgress() {
	s.t.Helper()
	var want []int64
	for _, src := range s.sources {
		want = append(want, src.sent.Load()+20)
	}
	cluster.Await(s.t, "acknowledgements", func() error {
		for i, src := range s.sources {
			if src.sent.Load() < want[i] {
				return fmt.Errorf("%s to %s is at %d", src.key, src.topic, src.sent.Load())
			}
		}
		return nil
	})
}

// verify demands that the core's topic has the messages of each source once and in order. A duplicate
// would precede the last message of its source, which was sent after all faults.
func (s *exactlyOnceTrial) verify(topic string) {
	s.t.Helper()
	reader, next, checked := newTopicReader(s.t, connectToSite(s.t, s.core), topic), map[string]int64{}, 0
	reader.await("all messages in "+topic, func() error {
		for ; checked < len(reader.messages); checked++ {
			body := string(reader.messages[checked].Body)
			key, _, _ := strings.Cut(body, " ")
			if want := fmt.Sprint(key, " ", next[key]); body != want {
				s.t.Fatalf("%s has %q, want %q", topic, body, want)
			}
			next[key]++
		}
		for _, src := range s.sources {
			if src.topic == topic && next[src.key] != src.sent.Load() {
				return fmt.Errorf("%s: %d of %d", src.key, next[src.key], src.sent.Load())
			}
		}
		return nil
	})
	s.t.Logf("%s: each once and in order: %v", topic, next)
}

// lossy returns the network of the producers' host.
func (s *exactlyOnceTrial) lossy(seed uint64) sockets.Network {
	return &lossyNetwork{Network: s.core.Client, dropped: &s.dropped, rng: rand.New(rand.NewPCG(*seedFlag, seed))}
}

// A lossyNetwork breaks each connection after a few reads, and drops the response that has just arrived.
type lossyNetwork struct {
	sockets.Network
	dropped *atomic.Int64

	mu  sync.Mutex
	rng *rand.Rand
}

func (n *lossyNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return &lossyConn{Conn: conn, dropped: n.dropped, reads: 3 + n.rng.IntN(30)}, nil
}

type lossyConn struct {
	net.Conn
	dropped *atomic.Int64
	reads   int // that still succeed
}

func (c *lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.reads--; c.reads >= 0 || err != nil {
		return n, err
	}
	c.dropped.Add(1)
	_ = c.Close()
	return 0, io.ErrUnexpectedEOF
}
