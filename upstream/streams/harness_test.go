package streams

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A site is a spool, an engine and their Table. The test takes the part of the lanes.
type site struct {
	*Table
	t      testing.TB
	setup  setup
	broker *broker.Broker
	stop   func()
}

type setup struct {
	Settings
	store   spool.Options
	readers []string        // of all topics but "local"; core
	network sockets.Network // if set, the engine listens on it and runs
	peers   []Settings      // of the other replicas
	paused  bool            // the Table does not run
}

// with is a setup of one stream, s, that has the topics t and t-*.
func with(p Policy) setup {
	p.Name, p.Topics = "s", []string{"t", "t-*"}
	return setup{Settings: Settings{Policies: []Policy{p}}}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t testing.TB, u setup) *site {
	t.Helper()
	if u.store.Dir == "" {
		u.store.Dir = t.TempDir()
	}
	if u.readers == nil {
		u.readers = []string{"core"}
	}
	u.store.SegmentBytes, u.store.KeepUnread, u.store.PackQueues = cmp.Or(u.store.SegmentBytes, 64<<10), true, true
	sp, err := spool.Open(u.store)
	must(t, err)
	s := &site{t: t, setup: u}
	peers := func() ([]Settings, bool) { return u.peers, false }
	s.Table, err = New(Options{Settings: u.Settings, Peers: peers, Spool: sp, Dir: u.store.Dir, FS: u.store.FS, Now: u.store.Now, Readers: func(topic string) []string {
		if topic == "local" || isLocal(topic) {
			return nil
		}
		return u.readers
	}})
	must(t, err)
	o := broker.Options{Dir: u.store.Dir, FS: u.store.FS, AutoCreateTopics: true, Gate: tableGate{s.Table}}
	if u.network != nil {
		o.Listen, o.Network = "127.0.0.1:0", u.network
	}
	s.broker, err = broker.New(o, sp)
	must(t, err)
	must(t, s.Attach(s.broker))
	stopStore, stopEngine, stopTable := run(sp.Run), s.broker.Close, func() {}
	if u.network != nil {
		stopEngine = run(s.broker.Run)
	}
	if !u.paused {
		stopTable = run(s.Run)
	}
	s.stop = sync.OnceFunc(func() { stopEngine(); stopTable(); stopStore() })
	t.Cleanup(s.stop)
	return s
}

func run(part func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = part(ctx) })
	return func() { cancel(); running.Wait() }
}

func (s *site) restart() *site {
	s.stop()
	return start(s.t, s.setup)
}

// bubble runs a test of one site in virtual time.
func bubble(t *testing.T, u setup, test func(*testing.T, *site)) {
	fixture.Bubble(t, func(t *testing.T) { test(t, start(t, u)) })
}

// pass lets virtual time go by.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (s *site) offer(topic string, n, size int) ([]broker.PutResult, error) {
	return s.broker.Put(context.Background(), topic, netip.MustParseAddrPort("127.0.0.1:1"), slices.Repeat([]message.Message{{Body: make([]byte, size)}}, n))
}

// put stores messages in queue 0 and waits for their dispatch, because streams drop only dispatched messages.
func (s *site) put(topic string, n, size int) {
	s.t.Helper()
	results, err := s.offer(topic, n, size)
	must(s.t, err)
	must(s.t, s.queue(topic).Wait(context.Background(), results[n-1].QueueOffset))
}

func (s *site) refused(topic string, n, size int, code protocol.ResponseCode, words string) {
	s.t.Helper()
	if _, err := s.offer(topic, n, size); err == nil || protocol.AsError(err).Code != code || !strings.Contains(err.Error(), words) {
		s.t.Fatalf("got %v, want code %d and %q", err, code, words)
	}
}

func (s *site) queue(topic string) *spool.Queue { return s.spool.Queue(topic, 0) }

func (s *site) cursor(name, topic string) *spool.Cursor {
	c, err := s.spool.Cursor(name, s.queue(topic), s.queue(topic).Min())
	must(s.t, err)
	return c
}

// forward does what a lane does when an upstream has taken a topic up to an offset.
func (s *site) forward(name, topic string, to int64) {
	c := s.cursor(name, topic)
	s.Acknowledged(name, c.Queue(), c.Offset(), to)
	c.Advance(to)
	s.Passed(c.Queue())
}

// read returns the bodies of a topic from an offset on, and the bytes of their records.
func (s *site) read(topic string, from int64) (bodies [][]byte, size int64) {
	var records spool.Records
	for q := s.queue(topic); from < q.Max(); records.Release() {
		r := s.spool.Read(q, from, spool.Limit{Messages: 1000}, nil, &records)
		must(s.t, r.Err)
		from, size = r.Next, size+int64(records.Bytes())
		records.Each(func(record []byte) bool {
			var m message.Message
			must(s.t, message.Decode(record, &m))
			bodies = append(bodies, slices.Clone(m.Body))
			return true
		})
	}
	return bodies, size
}

func (s *site) published() (gaps []Gap) {
	bodies, _ := s.read(GapTopic, s.queue(GapTopic).Min())
	for _, body := range bodies {
		var g Gap
		must(s.t, json.Unmarshal(body, &g))
		gaps = append(gaps, g)
	}
	return gaps
}

func (s *site) stream(name string) StreamStatus {
	for _, status := range s.Status().Streams {
		if status.Name == name {
			return status
		}
	}
	return StreamStatus{}
}

func (s *site) holds(name string, messages int64) {
	s.t.Helper()
	if got := s.stream(name); got.Name == "" || got.Messages != messages {
		s.t.Fatalf("stream %s is %+v, want %d messages", name, got, messages)
	}
}

// wantGaps compares the ledger with lines such as "t 0-5 overflow core".
func (s *site) wantGaps(want ...string) {
	s.t.Helper()
	var got []string
	for _, g := range s.Gaps().Gaps {
		got = append(got, fmt.Sprintf("%s %d-%d %s %s", g.Topic, g.From, g.To, g.Cause, g.Upstream+g.Group))
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("gaps are %q, want %q", got, want)
	}
}

// tableGate is a Table as a broker.Gate, without what a sidecar adds to it.
type tableGate struct{ *Table }

func (tableGate) Level(string) (protocol.Level, time.Duration) { return 0, 0 }

func (tableGate) RetainedFrom(string, *spool.Queue) (int64, bool) { return 0, false }
