package edge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

const patience = time.Minute

var orders = forward.Source{Topic: "orders"}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// running runs parts until stop is called or the test ends, and stops the last one first.
func running(t testing.TB, parts ...func(context.Context) error) (stop func()) {
	var stops []func()
	for _, run := range parts {
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error, 1)
		go func() { done <- run(ctx) }()
		stops = append(stops, func() {
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
	stop = sync.OnceFunc(func() {
		for _, stop := range slices.Backward(stops) {
			stop()
		}
	})
	t.Cleanup(stop)
	return stop
}

func serve(t testing.TB, network sockets.Network, h remoting.Handler, codes ...protocol.RequestCode) (addr string) {
	table := remoting.Table{}
	for _, code := range codes {
		table[code] = remoting.Route{Handler: h, Inline: true}
	}
	s, err := remoting.NewServer(remoting.ServerOptions{Listen: "127.0.0.1:0", Network: network}, table)
	must(t, err)
	running(t, s.Run)
	return s.Addr().String()
}

func readAll(t testing.TB, sp *spool.Spool, from int64) (ms []message.Message) {
	t.Helper()
	must(t, sp.Flush(t.Context()))
	q := sp.Queue(orders.Topic, 0)
	must(t, (&Edge{o: Options{Spool: sp}}).each(q, from, q.Max(), func(m *message.Message) { ms = append(ms, *m.Clone()) }))
	return ms
}

// A core is a real broker behind a relay, with which a test can meddle.
type core struct {
	t          testing.TB
	network    sockets.Network
	name, addr string
	spool      *spool.Spool
	stop       func()
	broker     atomic.Pointer[broker.Broker]
	client     *remoting.Client
	meddlers   sync.Map // remoting.Handler by request code
}

func newCore(t testing.TB, network sockets.Network, name string) *core {
	c := &core{t: t, network: network, name: name, client: remoting.NewClient(remoting.ClientOptions{Network: network})}
	running(t, c.client.Run)
	c.start(spool.Options{Dir: t.TempDir(), SegmentBytes: 1 << 20})
	c.addr = serve(t, network, func(ctx context.Context, conn *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
		if h, ok := c.meddlers.Load(req.RequestCode()); ok {
			return h.(remoting.Handler)(ctx, conn, req)
		}
		return c.pass(req)
	}, broker.Codes()...)
	return c
}

func (c *core) start(o spool.Options) {
	sp, err := spool.Open(o)
	must(c.t, err)
	b, err := broker.New(broker.Options{Name: c.name, Listen: "127.0.0.1:0", Network: c.network, Dir: o.Dir, AutoCreateTopics: true, MaxMessageBytes: 100 << 10}, sp)
	must(c.t, err)
	c.broker.Store(b)
	c.spool, c.stop = sp, running(c.t, sp.Run, b.Run)
}

func (c *core) pass(req *protocol.Command) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return c.client.Call(ctx, c.broker.Load().Addr().String(), req)
}

func (c *core) meddle(code protocol.RequestCode, h remoting.Handler) { c.meddlers.Store(code, h) }

func (c *core) refuse(code protocol.RequestCode, with protocol.ResponseCode) {
	c.meddle(code, func(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
		return nil, protocol.Errorf(with, "by the test")
	})
}

// loseAnswer lets the next request of a code through, and cuts the connection.
func (c *core) loseAnswer(code protocol.RequestCode) {
	c.meddle(code, func(_ context.Context, conn *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
		c.meddlers.Delete(code)
		defer conn.Close()
		return c.pass(req)
	})
}

// has fails the test unless the broker has exactly these bodies.
func (c *core) has(want string) {
	c.t.Helper()
	var got []string
	for _, m := range readAll(c.t, c.spool, 0) {
		got = append(got, strings.TrimRight(string(m.Body), "."))
	}
	if strings.Join(got, " ") != want {
		c.t.Fatalf("broker %s has %q, want %q", c.name, got, want)
	}
}

// A site is a spool, an edge and a sender; the test is their lane and their name server.
type site struct {
	t       testing.TB
	dir     string
	options rocketmq.Options
	route   atomic.Pointer[core]
	barrier func() error // nil: not replicated
	id      string       // of the edge; empty: site-7

	disk   *faultfs.FS
	spool  *spool.Spool
	edge   *Edge
	sender *rocketmq.Driver
	crash  func() // stops without a word in the ledger
}

func newSite(t testing.TB, to *core, dir string) *site {
	s := &site{t: t, dir: dir}
	s.route.Store(to)
	names := serve(t, to.network, func(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
		c := s.route.Load()
		return protocol.NewJSONResponse(nil, &protocol.TopicRouteData{
			BrokerDatas: []protocol.BrokerData{{BrokerName: c.name, BrokerAddrs: map[int64]string{0: c.addr}}},
			QueueDatas:  []protocol.QueueData{{BrokerName: c.name, ReadQueueNums: 4, WriteQueueNums: 4, Perm: protocol.PermRead | protocol.PermWrite}},
		})
	}, protocol.GetRouteInfoByTopic)
	s.options = rocketmq.Options{NameServers: []string{names}, Network: to.network, Timeout: patience, RerouteAfter: time.Hour}
	s.start()
	return s
}

func pair(t testing.TB) (*site, *core) {
	c := newCore(t, memnet.New(), "a")
	return newSite(t, c, t.TempDir()), c
}

func (s *site) start() {
	var err error
	s.disk, err = faultfs.New(s.dir)
	must(s.t, err)
	s.spool, err = spool.Open(spool.Options{Dir: s.dir, FS: s.disk, SegmentBytes: 256 << 10, QueueFileEntries: 100})
	must(s.t, err)
	s.edge, err = Open(Options{Dir: s.dir, FS: s.disk, Spool: s.spool, ID: cmp.Or(s.id, "site-7")})
	must(s.t, err)
	if s.barrier != nil {
		s.edge.Replicate(s.barrier)
	}
	s.sender, err = rocketmq.New(s.options)
	must(s.t, err)
	s.edge.Attach("core", s.sender)
	s.crash = running(s.t, s.spool.Run, s.sender.Run)
}

func (s *site) restart() {
	s.crash()
	s.start()
}

// put spools a message for each word.
func (s *site) put(words string) {
	var b spool.Batch
	for word := range strings.FieldsSeq(words) {
		m := message.Message{Body: []byte(word), BornTimestamp: time.Now().UnixMilli()}
		m.SetProperty(message.PropertyUniqueKey, forward.NewEpoch())
		_, err := b.Add(s.spool.Queue(orders.Topic, 0), &m)
		must(s.t, err)
	}
	must(s.t, s.spool.Append(&b))
}

func (s *site) batch(from, to int) forward.Batch {
	return forward.Batch{Source: orders, Messages: readAll(s.t, s.spool, int64(from))[:to-from]}
}

func (s *site) send(from, to int) {
	s.t.Helper()
	s.sendBatch(s.batch(from, to))
}

func (s *site) sendBatch(b forward.Batch) {
	s.t.Helper()
	if n, err := forwardtest.Send(s.t.Context(), s.sender, b); n != len(b.Messages) || err != nil {
		s.t.Fatalf("accepted %d of %d: %v", n, len(b.Messages), err)
	}
}

// fail is send where nothing is accepted, for now.
func (s *site) fail(from, to int) error {
	s.t.Helper()
	n, err := forwardtest.Send(s.t.Context(), s.sender, s.batch(from, to))
	if n != 0 || !errors.Is(err, forward.ErrUnavailable) {
		s.t.Fatalf("accepted %d: %v", n, err)
	}
	return err
}

func (s *site) reports(want ...string) {
	s.t.Helper()
	var got []string
	for _, r := range s.sender.Stats().Ranges {
		got = append(got, fmt.Sprintf("%s %d-%d", r.Cause, r.From, r.To))
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("reported %q, want %q", got, want)
	}
}
