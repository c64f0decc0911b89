package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A group is a set of replicas on one in-memory network, under virtual time.
type group struct {
	t       *testing.T
	network *memnet.Network
	rng     *rand.Rand
	hosts   []*host
	log     *logBuffer

	mu       sync.Mutex
	isolated map[*host]bool
	blocked  map[route]bool
	healed   chan struct{}
}

// A route is the connections that a host makes to an address.
type route struct {
	from *host
	to   string
}

type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// withGroup runs a test with n stopped hosts. The first is configured as master.
func withGroup(t *testing.T, n, minInSync int, test func(g *group, hosts []*host)) {
	t.Helper()
	fixture.Bubble(t, func(t *testing.T) {
		g := &group{
			t: t, network: memnet.New(), rng: rand.New(rand.NewPCG(1, 2)), log: new(logBuffer),
			isolated: map[*host]bool{}, blocked: map[route]bool{}, healed: make(chan struct{}),
		}
		for id := range n {
			h := &host{g: g, dir: t.TempDir()}
			h.o = Options{
				Settings: Settings{Role: Slave, Master: "127.0.0.1:7000", MinInSync: minInSync},
				Group:    "g", ID: int64(id), Listen: fmt.Sprintf("127.0.0.1:%d", 7000+id), MaxLag: 3 * time.Second,
				Match: map[string]string{"delay_levels": "1s"}, Store: spool.Options{SegmentBytes: 64 << 10, PackQueues: true},
				Logger: slog.New(slog.NewTextHandler(g.log, nil)).With("host", id),
			}
			g.hosts = append(g.hosts, h)
		}
		g.hosts[0].o.Role, g.hosts[0].o.Master = Master, ""
		defer func() {
			g.heal()
			for _, h := range g.hosts {
				h.stop()
			}
			if t.Failed() {
				t.Log(g.log.String())
			}
		}()
		test(g, g.hosts)
	})
}

func (g *group) startAll() {
	for _, h := range g.hosts {
		h.start()
	}
}

// isolate stalls all traffic of a host until heal.
func (g *group) isolate(h *host) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isolated[h] = true
}

// block stalls the connections that one host makes to another until heal.
func (g *group) block(from, to *host) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.blocked[route{from, to.o.Listen}] = true
}

func (g *group) heal() {
	g.mu.Lock()
	defer g.mu.Unlock()
	clear(g.isolated)
	clear(g.blocked)
	close(g.healed)
	g.healed = make(chan struct{})
}

// await waits for a condition, for at most a minute of virtual time. It looks only while all hosts are idle,
// because a step that is half done may satisfy the condition.
func (g *group) await(what string, holds func() bool) {
	g.t.Helper()
	settled := func() bool { synctest.Wait(); return holds() }
	for deadline := time.Now().Add(time.Minute); !settled(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			for _, h := range g.hosts {
				if h.Replica != nil {
					g.t.Logf("%+v", h.Status())
				}
			}
			g.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// awaitInSync waits until master serves with all the slaves in sync.
func (g *group) awaitInSync(master *host, slaves ...*host) {
	g.t.Helper()
	g.await("the slaves are in sync", func() bool {
		st := master.Status()
		return st.State == Serving && st.InSyncReplicas == 1+len(slaves) &&
			!slices.ContainsFunc(slaves, func(h *host) bool { s := h.Status(); return !s.InSync || s.Committed != st.End })
	})
}

// A host is one replica's disk and process.
type host struct {
	*Replica // nil while stopped
	g        *group
	o        Options
	dir      string
	atStart  func(Store) // if not nil, it builds its service
	atStop   func()      // if not nil, the last act of its service
	fs       *faultfs.FS
	network  *hostNetwork
	cancel   context.CancelFunc
	done     chan error

	mu      sync.Mutex
	service *Store // nil unless it runs
	commits []byte // that its standby reports
	merged  []string
}

func (h *host) open() (*Replica, error) {
	var err error
	if h.fs, err = faultfs.New(h.dir); err != nil {
		return nil, err
	}
	o := h.o
	h.network = &hostNetwork{host: h, dead: make(chan struct{})}
	o.Network, o.Store.Dir, o.Store.FS, o.Store.Logger = h.network, h.dir, h.fs, o.Logger
	o.NewService = func(s Store) (Service, error) {
		if h.atStart != nil {
			h.atStart(s)
		}
		return testService{h, s}, nil
	}
	o.NewStandby = func(Store) (Standby, error) { return testStandby{h}, nil }
	return Open(o)
}

func (h *host) start() {
	h.g.t.Helper()
	r, err := h.open()
	if err != nil {
		h.g.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	h.Replica, h.cancel, h.done = r, cancel, done
	go func() { done <- r.Run(ctx) }()
}

func (h *host) stop() {
	if h.Replica == nil {
		return
	}
	h.cancel()
	if err := <-h.done; err != nil {
		h.g.t.Errorf("host %d: %v", h.o.ID, err)
	}
	h.Replica = nil
	synctest.Wait() // otherwise a master that stops next may hand its role to this host
}

var errNoPower = errors.New("no power")

// cutPower stops the host and leaves only what a power cut might. Nothing leaves the host after the
// disk's image is taken, so it has acknowledged nothing that the image may lack.
func (h *host) cutPower() {
	h.g.t.Helper()
	close(h.network.dead)
	synctest.Wait()
	image := filepath.Join(h.g.t.TempDir(), "image")
	if err := h.fs.Crash(h.g.rng, image); err != nil {
		h.g.t.Fatal(err)
	}
	h.fs.SetHook(func(faultfs.Op) *faultfs.Fault { return &faultfs.Fault{Err: errNoPower} })
	h.cancel()
	if err := <-h.done; err != nil {
		h.o.Logger.Info("stopped without power", "err", err)
	}
	_ = os.RemoveAll(h.dir)
	h.Replica, h.dir = nil, image
}

func (h *host) wipe() { h.dir = h.g.t.TempDir() }

func (h *host) configure(change func(*Settings)) error {
	next := h.o.Settings
	change(&next)
	err := h.Configure(context.Background(), next)
	if err == nil {
		h.o.Settings = next
	}
	return err
}

func (h *host) running() (*Store, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.service == nil {
		return nil, errors.New("not serving")
	}
	return h.service, nil
}

// send stores a message and waits at most 10 s for its commit.
func (h *host) send(topic, body string) error {
	s, err := h.running()
	if err != nil {
		return err
	}
	var b spool.Batch
	if _, err := b.Add(s.Spool.Queue(topic, 0), &message.Message{Topic: topic, Body: []byte(body)}); err != nil {
		return err
	}
	if err := s.Spool.Append(&b); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return s.Spool.WaitDurable(ctx, b.End())
}

// sendMany stores n messages of about 1 KiB, and returns their bodies.
func (h *host) sendMany(prefix string, n int) (bodies []string) {
	h.g.t.Helper()
	for i := range n {
		body := fmt.Sprintf("%s-%d%s", prefix, i, strings.Repeat(" ", 1000))
		if err := h.send("t", body); err != nil {
			h.g.t.Fatal(err)
		}
		bodies = append(bodies, strings.TrimSpace(body))
	}
	return bodies
}

const tableName = "config/topics.json"

func (h *host) saveTable(text string) error { return h.saveFile(tableName, text) }

// saveFile replaces a mirrored state file.
func (h *host) saveFile(name, text string) error {
	s, err := h.running()
	if err != nil {
		return err
	}
	path := filepath.Join(h.dir, name)
	if err := s.FS.MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}
	return segment.NewStateFile(s.FS, path).Save([]byte(text))
}

func (h *host) table() string {
	text, _ := os.ReadFile(filepath.Join(h.dir, tableName))
	return string(text)
}

// messages returns the readable messages of a topic, and the offset of the first.
func (h *host) messages(topic string) (first int64, bodies []string) {
	h.g.t.Helper()
	synctest.Wait()
	sp := h.store.Load().spool
	q := sp.Queue(topic, 0)
	first = q.Min()
	for offset := first; offset < q.Max(); {
		var records spool.Records
		result := sp.Read(q, offset, spool.Limit{Messages: 100}, nil, &records)
		records.Each(func(record []byte) bool {
			v, err := message.ViewOf(record)
			if err != nil {
				h.g.t.Fatal(err)
			}
			bodies = append(bodies, strings.TrimSpace(string(v.Body())))
			return true
		})
		records.Release()
		if result.Next <= offset {
			h.g.t.Fatalf("read at %d: %+v", offset, result)
		}
		offset = result.Next
	}
	return first, bodies
}

func (h *host) wantMessages(want []string) {
	h.g.t.Helper()
	if _, got := h.messages("t"); !slices.Equal(got, want) {
		h.g.t.Fatalf("host %d has %d messages %.200q, want %d: %.200q", h.o.ID, len(got), fmt.Sprint(got), len(want), fmt.Sprint(want))
	}
}

func (h *host) awaitState(state State) {
	h.g.t.Helper()
	h.g.await(fmt.Sprintf("host %d is %s", h.o.ID, state), func() bool { return h.Status().State == state })
}

type testService struct {
	*host
	store Store
}

func (s testService) Run(ctx context.Context) error {
	set := func(store *Store) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.service = store
	}
	set(&s.store)
	<-ctx.Done()
	if s.atStop != nil {
		s.atStop()
	}
	set(nil)
	return nil
}

func (s testService) MergeCommits(commits []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.merged = append(s.merged, fmt.Sprintf("%s running=%t", commits, s.service != nil))
	return nil
}

type testStandby struct{ *host }

func (testStandby) Run(ctx context.Context) error { <-ctx.Done(); return nil }
func (testStandby) StateChanged(string)           {}

func (s testStandby) Commits() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.commits
}

// A hostNetwork is one run of a host on the group's network. After dead is closed, its connections fail.
type hostNetwork struct {
	host *host
	dead chan struct{}
}

func (n *hostNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.host.g.network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return n.wrap(conn, address), nil
}

func (n *hostNetwork) Listen(address string) (net.Listener, error) {
	l, err := n.host.g.network.Listen(address)
	return hostListener{l, n}, err
}

type hostListener struct {
	net.Listener
	network *hostNetwork
}

func (l hostListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.network.wrap(conn, ""), nil
}

// wrap relays a connection, so that both directions, and closing, can be stalled. dialed is empty for an accepted one.
func (n *hostNetwork) wrap(outer net.Conn, dialed string) net.Conn {
	local, inner := net.Pipe()
	relay := func(to, from net.Conn) {
		defer func() {
			_ = to.Close()
			_, _ = io.Copy(io.Discard, from) // as with TCP, a write to a broken connection must not block
		}()
		for buffer := make([]byte, 32<<10); ; {
			size, err := from.Read(buffer)
			if !n.awaitLink(dialed) || err != nil {
				return
			}
			if _, err := to.Write(buffer[:size]); err != nil {
				return
			}
		}
	}
	go relay(outer, inner)
	go relay(inner, outer)
	return addressedConn{local, outer.RemoteAddr()}
}

// awaitLink blocks while the connection is stalled, and returns false once the host is dead.
func (n *hostNetwork) awaitLink(dialed string) bool {
	for g := n.host.g; ; {
		g.mu.Lock()
		isolated, healed := g.isolated[n.host] || g.blocked[route{n.host, dialed}], g.healed
		g.mu.Unlock()
		select {
		case <-n.dead:
			return false
		default:
		}
		if !isolated {
			return true
		}
		select {
		case <-healed:
		case <-n.dead:
		}
	}
}

type addressedConn struct {
	net.Conn
	remote net.Addr
}

func (c addressedConn) RemoteAddr() net.Addr { return c.remote }

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Fatalf("got error %v, want one with %q", err, part)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
