package controller

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

// A testbed runs controllers on virtual time.
type testbed struct {
	t       *testing.T
	network *memnet.Network
	hosts   []*host
	log     logBuffer

	mu       sync.Mutex
	isolated map[string]bool // by address
}

// A host keeps the options and the state of a controller across restarts. It is the controller's network.
type host struct {
	*Controller // nil while stopped
	bed         *testbed
	options     Options
	cancel      context.CancelFunc
	done        chan error
}

// simulate runs test with n configured controllers, named a, b and so on, that have not started.
func simulate(t *testing.T, n int, test func(*testbed)) {
	t.Helper()
	fixture.Bubble(t, func(t *testing.T) {
		b := &testbed{t: t, network: memnet.New(), isolated: map[string]bool{}}
		var peers []Peer
		for i := range n {
			peers = append(peers, Peer{string(rune('a' + i)), fmt.Sprint("127.0.0.1:", 9001+i)})
		}
		if n == 1 {
			b.add(peers[0], nil)
		} else {
			for _, p := range peers {
				b.add(p, peers)
			}
		}
		defer func() {
			for _, h := range b.hosts {
				h.stop()
			}
			if t.Failed() {
				t.Log(b.log.String())
			}
		}()
		test(b)
	})
}

// simulateCluster runs test with three initialized controllers.
func simulateCluster(t *testing.T, test func(*testbed)) {
	t.Helper()
	simulate(t, 3, func(b *testbed) {
		b.startAll()
		b.must(b.hosts[0].Init(b.t.Context()))
		b.awaitHealthy()
		test(b)
	})
}

func (b *testbed) add(self Peer, peers []Peer) *host {
	h := &host{bed: b}
	h.options = Options{ID: self.ID, Listen: self.Address, Peers: peers, AdminAddress: self.ID + ":9878", Memory: new(MemoryState),
		Network: h, Logger: slog.New(slog.NewTextHandler(&b.log, nil)).With("host", self.ID)}
	b.hosts = append(b.hosts, h)
	return h
}

func (b *testbed) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Fatalf("got error %v, want one with %q", err, part)
		}
	}
}

func (b *testbed) startAll() {
	for _, h := range b.hosts {
		h.start()
	}
}

func (h *host) open() {
	h.bed.t.Helper()
	var err error
	h.Controller, err = Open(h.options)
	h.bed.must(err)
}

func (h *host) run() {
	ctx, cancel := context.WithCancel(context.Background())
	h.cancel, h.done = cancel, make(chan error, 1)
	go func() { h.done <- h.Run(ctx) }()
}

func (h *host) start() {
	h.bed.t.Helper()
	h.open()
	h.run()
}

func (h *host) stop() {
	if h.Controller != nil {
		h.cancel()
		h.bed.must(<-h.done)
		h.bed.must(h.Close())
		h.Controller = nil
	}
}

// crash stops the controller without a word to the others.
func (h *host) crash() {
	h.isolate(true)
	h.stop()
	h.isolate(false)
}

// wipe restarts the controller without state.
func (h *host) wipe() {
	h.crash()
	h.options.Memory = new(MemoryState)
	h.start()
}

// isolate drops all data to and from the host, or ends that.
func (h *host) isolate(on bool) {
	h.bed.mu.Lock()
	defer h.bed.mu.Unlock()
	h.bed.isolated[h.options.Listen] = on
}

func (h *host) Listen(address string) (net.Listener, error) { return h.bed.network.Listen(address) }

func (h *host) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := h.bed.network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return &lossyConn{Conn: conn, bed: h.bed, from: h.options.Listen, to: address}, nil
}

// A lossyConn drops everything that is written from the first time that one of its ends is isolated.
type lossyConn struct {
	net.Conn
	bed      *testbed
	from, to string
	broken   bool
}

func (c *lossyConn) Write(p []byte) (int, error) {
	c.bed.mu.Lock()
	c.broken = c.broken || c.bed.isolated[c.from] || c.bed.isolated[c.to]
	broken := c.broken
	c.bed.mu.Unlock()
	if broken {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// await waits for a condition, for at most limit of virtual time.
func (b *testbed) await(what string, limit time.Duration, done func() bool) {
	b.t.Helper()
	for start := time.Now(); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > limit {
			for _, h := range b.running() {
				b.t.Logf("%+v", h.clusterStatus())
			}
			b.t.Fatalf("no %s after %v", what, limit)
		}
	}
}

func (b *testbed) running() (hosts []*host) {
	for _, h := range b.hosts {
		if h.Controller != nil {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

func (h *host) leads() bool {
	_, leader := h.cluster()
	return leader
}

// roles waits for a Raft leader, and returns it and the other running hosts.
func (b *testbed) roles() (leader *host, followers []*host) {
	b.t.Helper()
	b.await("Raft leader", 10*time.Second, func() bool {
		leader, followers = nil, nil
		for _, h := range b.running() {
			if leader == nil && h.leads() {
				leader = h
			} else {
				followers = append(followers, h)
			}
		}
		return leader != nil
	})
	return leader, followers
}

// awaitHealthy waits until no running controller has a problem or misses a voter.
func (b *testbed) awaitHealthy() {
	b.t.Helper()
	b.await("healthy cluster", 10*time.Second, func() bool {
		for _, h := range b.running() {
			s := h.Status()
			for _, v := range s.Voters {
				if s.Problem != "" || !v.Reachable {
					return false
				}
			}
		}
		return true
	})
}

func (h *host) awaitProblem(part string) {
	h.bed.t.Helper()
	h.bed.await(fmt.Sprintf("problem %q on %s", part, h.options.ID), 10*time.Second, func() bool { return strings.Contains(h.Status().Problem, part) })
}

// put commits the next version of a group's record on the Raft leader.
func (b *testbed) put(group string) {
	b.t.Helper()
	leader, _ := b.roles()
	b.must(leader.commit(election.Record{Group: group, Version: leader.table.Get(group).Version + 1}))
}

// awaitVersion waits until every running controller has that version of a group's record.
func (b *testbed) awaitVersion(group string, version int64) {
	b.t.Helper()
	for _, h := range b.running() {
		b.await(fmt.Sprintf("version %d on %s", version, h.options.ID), 10*time.Second, func() bool { return h.table.Get(group).Version == version })
	}
}

type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
