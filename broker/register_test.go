package broker

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
)

// nameServer hears what brokers say to it.
type nameServer struct {
	t          *testing.T
	addr       string
	registered chan registration
	left       chan protocol.UnregisterBrokerRequest
	silent     atomic.Bool  // hears registrations and does not answer them
	version    atomic.Value // protocol.DataVersion of the last registration
}

type registration struct {
	header protocol.RegisterBrokerRequest
	body   *protocol.RegisterBrokerBody
}

// serveNames starts a name server at an address; port 0 takes a free one.
func serveNames(t *testing.T, listen string) *nameServer {
	t.Helper()
	n := &nameServer{t: t, registered: make(chan registration, 1024), left: make(chan protocol.UnregisterBrokerRequest, 16)}
	server, err := remoting.NewServer(remoting.ServerOptions{Network: network, Listen: listen}, remoting.Table{
		protocol.RegisterBroker: {Handler: n.register}, protocol.UnregisterBroker: {Handler: n.unregister},
		protocol.QueryDataVersion: {Handler: n.queryDataVersion},
	})
	if err != nil {
		t.Fatal(err)
	}
	n.addr = server.Addr().String()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(ctx) })
	t.Cleanup(func() { cancel(); running.Wait() })
	return n
}

func (n *nameServer) register(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var r registration
	if err := req.DecodeHeader(&r.header); err != nil {
		return nil, err
	}
	if got := protocol.BodyCRC32(req.Body); got != r.header.BodyCRC32 {
		n.t.Errorf("the body's CRC is %d, the header says %d", got, r.header.BodyCRC32)
	}
	var err error
	if r.body, err = protocol.DecodeRegisterBrokerBody(req.Body, r.header.Compressed, req.Version); err != nil {
		return nil, err
	}
	n.version.Store(r.body.TopicConfigSerializeWrapper.DataVersion)
	n.registered <- r
	if n.silent.Load() {
		return nil, nil
	}
	return protocol.NewResponse(protocol.Success, "", &protocol.RegisterBrokerResponse{}, nil), nil
}

func (n *nameServer) queryDataVersion(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var theirs protocol.DataVersion
	if err := protocol.Unmarshal(req.Body, &theirs); err != nil {
		return nil, err
	}
	return protocol.NewResponse(protocol.Success, "", &protocol.QueryDataVersionResponse{Changed: n.version.Load() != theirs}, nil), nil
}

func (n *nameServer) unregister(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var h protocol.UnregisterBrokerRequest
	if err := req.DecodeHeader(&h); err != nil {
		return nil, err
	}
	n.left <- h
	return protocol.NewResponse(protocol.Success, "", nil, nil), nil
}

// topics are those of the registration.
func (r registration) topics() map[string]protocol.TopicConfig {
	return r.body.TopicConfigSerializeWrapper.TopicConfigTable
}

// awaitTopic waits for a registration that has the topic.
func (n *nameServer) awaitTopic(name string) registration {
	n.t.Helper()
	return n.await("registration with "+name, func(r *registration) bool { _, ok := r.topics()[name]; return ok })
}

func (n *nameServer) await(what string, is func(*registration) bool) registration {
	n.t.Helper()
	for {
		if r := receive(n.t, n.registered, what); is(&r) {
			return r
		}
	}
}

// TestRegistration (faults F30 and F66): every name server hears of the broker
// at once and of each change of its topics when it happens; one that is down delays
// nobody and is registered with when it is there; at the end the registrations are
// taken back.
func TestRegistration(t *testing.T) { simulate(t, testRegistration) }

func testRegistration(t *testing.T) {
	up, late := serveNames(t, "127.0.0.1:0"), "127.0.0.1:9876"
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) {
		o.NameServers = []string{late, up.addr}
		o.Name, o.Cluster, o.Advertise = "edge-7", "Edge", "127.0.0.2:10911"
	})
	first := receive(t, up.registered, "registration")
	if h := first.header; h.BrokerName != "edge-7" || h.ClusterName != "Edge" || h.BrokerID != 0 || h.BrokerAddr != "127.0.0.2:10911" || !h.Complete {
		t.Errorf("registered as %+v", h)
	}
	for _, topic := range []string{"TBW102", "Edge", "edge-7"} {
		if _, ok := first.topics()[topic]; !ok {
			t.Errorf("topic %s is not registered", topic)
		}
	}
	e.createTopic("made", 3)
	if got := up.awaitTopic("made").topics()["made"]; got.ReadQueueNums != 3 || got.Perm != 6 {
		t.Errorf("the new topic is registered as %+v", got)
	}
	e.mustSend("automatic", 0, "", "x")
	up.awaitTopic("automatic")
	e.heartbeat("c", "g")
	up.awaitTopic("%RETRY%g")

	second := serveNames(t, late)
	e.createTopic("other", 1)
	r := second.awaitTopic("other")
	table, version := e.broker.topics.Snapshot()
	if r.body.TopicConfigSerializeWrapper.DataVersion != version || len(r.topics()) != len(table) || !r.header.Complete {
		t.Errorf("registered %d topics as of %+v, the broker has %d as of %+v",
			len(r.topics()), r.body.TopicConfigSerializeWrapper.DataVersion, len(table), version)
	}
	e.stop()
	for _, n := range []*nameServer{up, second} {
		if h := receive(t, n.left, "end of a registration"); h.BrokerName != "edge-7" || h.BrokerAddr != "127.0.0.2:10911" || h.ClusterName != "Edge" {
			t.Errorf("unregistered as %+v", h)
		}
	}
}

// TestOnlyNewsAreRegistered: a name server that knows this broker hears of the
// topics that are new or changed, and no others; one that has forgotten it hears
// everything.
func TestOnlyNewsAreRegistered(t *testing.T) { simulate(t, testOnlyNewsAreRegistered) }

func testOnlyNewsAreRegistered(t *testing.T) {
	n := serveNames(t, "127.0.0.1:0")
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.NameServers = []string{n.addr} })
	all := len(receive(t, n.registered, "registration").topics())
	e.createTopic("a", 1)
	e.createTopic("a", 2)
	r := n.await("registration of the last change", func(r *registration) bool { return r.topics()["a"].ReadQueueNums == 2 })
	if len(r.topics()) != 1 || r.header.Complete || r.body.TopicConfigSerializeWrapper.DataVersion != e.broker.topics.Version() {
		t.Errorf("%d topics are told of one change, complete %v", len(r.topics()), r.header.Complete)
	}
	// A deletion has no news to tell.
	e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "a"}, nil)
	e.createTopic("b", 1)
	if r := receive(t, n.registered, "registration"); len(r.topics()) != 1 || r.topics()["b"].Perm == 0 {
		t.Errorf("%d topics are told after a deletion and a creation", len(r.topics()))
	}
	n.version.Store(protocol.DataVersion{})
	e.createTopic("c", 1)
	if r := receive(t, n.registered, "registration"); len(r.topics()) != all+2 || !r.header.Complete {
		t.Errorf("%d topics are told to a server that knows nothing, want %d", len(r.topics()), all+2)
	}
}

// TestCompleteRegistrationFollows (fault F65): what is told when nothing has
// changed is everything, and so without the topics that are gone.
func TestCompleteRegistrationFollows(t *testing.T) { simulate(t, testCompleteRegistrationFollows) }

func testCompleteRegistrationFollows(t *testing.T) {
	n := serveNames(t, "127.0.0.1:0")
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) {
		o.NameServers, o.registerInterval = []string{n.addr}, 50*time.Millisecond
	})
	e.createTopic("gone", 1)
	n.await("complete registration with the topic", func(r *registration) bool { return r.header.Complete && r.topics()["gone"].Perm != 0 })
	e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "gone"}, nil)
	n.await("complete registration without it", func(r *registration) bool { return r.header.Complete && r.topics()["gone"].Perm == 0 })
}

// TestBurstOfTopicsTakesFewRegistrations: while one is under way, changes gather.
func TestBurstOfTopicsTakesFewRegistrations(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testBurstOfTopicsTakesFewRegistrations)
}

func testBurstOfTopicsTakesFewRegistrations(t *testing.T) {
	n := serveNames(t, "127.0.0.1:0")
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.NameServers = []string{n.addr} })
	receive(t, n.registered, "registration")
	const many = 150
	began := time.Now()
	told := map[string]bool{}
	for i := range many {
		if err := e.broker.Topics().Update(topics.ReadWrite(fmt.Sprintf("t-%d", i), 1)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(routing.BatchInterval / 30)
	}
	took, requests := time.Since(began), 0
	for ; len(told) < many; requests++ {
		r := receive(t, n.registered, "registration")
		for name := range r.topics() {
			if told[name] {
				t.Errorf("%s is told twice", name)
			}
			told[name] = true
		}
	}
	if most := int(took/routing.BatchInterval) + 2; requests > most {
		t.Errorf("%d registrations for %d topics within %v, want at most %d", requests, many, took, most)
	}
}

// TestStopDuringRegistration: a registration that is under way when the broker
// stops, or was never answered, is taken back too.
func TestStopDuringRegistration(t *testing.T) { simulate(t, testStopDuringRegistration) }

func testStopDuringRegistration(t *testing.T) {
	n := serveNames(t, "127.0.0.1:0")
	n.silent.Store(true)
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.NameServers = []string{n.addr} })
	receive(t, n.registered, "registration")
	e.stop()
	receive(t, n.left, "end of a registration")
}

// TestRegisteredTablesMatchTheirVersions (fault F30): while topics come and change,
// a name server that has the broker's version has its topics.
func TestRegisteredTablesMatchTheirVersions(t *testing.T) {
	simulate(t, testRegisteredTablesMatchTheirVersions)
}

func testRegisteredTablesMatchTheirVersions(t *testing.T) {
	n := serveNames(t, "127.0.0.1:0")
	var mu sync.Mutex
	tables := map[protocol.DataVersion]map[string]protocol.TopicConfig{}
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.NameServers = []string{n.addr} })
	note := func() {
		table, version := e.broker.topics.Snapshot()
		mu.Lock()
		defer mu.Unlock()
		tables[version] = table
	}
	note()
	var changing sync.WaitGroup
	for _, name := range []string{"a", "b"} {
		p := e.join(t)
		changing.Go(func() {
			for i := range 15 {
				p.createTopic(fmt.Sprint(name, i%5), int32(i+1))
				note()
			}
		})
	}
	changing.Wait()
	e.createTopic("last", 1)
	note()
	theirs := map[string]protocol.TopicConfig{}
	for done := false; !done; {
		r := receive(t, n.registered, "registration")
		maps.Copy(theirs, r.topics())
		// Versions that came and went between two notes have nothing to compare with.
		if ours, ok := tables[r.body.TopicConfigSerializeWrapper.DataVersion]; ok && !reflect.DeepEqual(theirs, ours) {
			t.Errorf("version %+v: the name server has %v, the broker %v", r.body.TopicConfigSerializeWrapper.DataVersion, theirs, ours)
		}
		_, done = r.topics()["last"]
	}
}

// TestAdvertisedAddress (fault F68): clients are told an address that they can
// reach, or the broker does not start and says what to do; message ids carry
// the same address.
func TestAdvertisedAddress(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct{ listen, advertise, want, err string }{
		"as listened on":      {"127.0.0.1:0", "", "127.0.0.1:", ""},
		"another":             {"127.0.0.1:0", "192.0.2.7:10911", "192.0.2.7:10911", ""},
		"everywhere":          {"0.0.0.0:0", "", "", "advertise"},
		"everywhere, v6":      {"[::]:0", "", "", "advertise"},
		"everywhere but said": {"0.0.0.0:0", "127.0.0.1:10911", "127.0.0.1:10911", ""},
		"v6":                  {"127.0.0.1:0", "[2001:db8::1]:10911", "[2001:db8::1]:10911", ""},
		"host name":           {"127.0.0.1:0", "localhost:10911", ":10911", ""},
		"without port":        {"127.0.0.1:0", "192.0.2.7", "", "192.0.2.7"},
		"nowhere":             {"127.0.0.1:0", "0.0.0.0:10911", "", "advertise"},
		"port 0":              {"127.0.0.1:0", "192.0.2.7:0", "", "advertise"},
	} {
		t.Run(name, func(t *testing.T) {
			b, err := newAt(t, memnet.New(), c.listen, c.advertise)
			if c.err != "" {
				if err == nil || !strings.Contains(err.Error(), c.err) {
					t.Fatalf("error is %v, want one that names %q", err, c.err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			b.Close()
			if !strings.Contains(b.Advertised(), c.want) || strings.HasSuffix(b.Advertised(), ":0") {
				t.Errorf("advertised is %s, want %s", b.Advertised(), c.want)
			}
		})
	}
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.Advertise = "192.0.2.7:10911" })
	sent := e.mustSend("t", 0, "", "x")
	host, _, err := message.ParseOffsetID(sent.MsgID)
	if err != nil || host.String() != "192.0.2.7:10911" {
		t.Errorf("id %s: host %v (%v)", sent.MsgID, host, err)
	}
	if m := e.pullAll("t", 0, 0)[0]; m.StoreHost != host || !m.BornHost.Addr().IsLoopback() {
		t.Errorf("the record's hosts are %v and %v", m.StoreHost, m.BornHost)
	}
}

// newAt makes a broker that is not run, on a store that is closed at the end.
func newAt(t *testing.T, listenOn sockets.Network, listen, advertise string) (*Broker, error) {
	t.Helper()
	dir := t.TempDir()
	sp, err := spool.Open(spool.Options{Dir: dir, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := sp.Close(); err != nil {
			t.Error(err)
		}
	})
	return New(Options{Network: listenOn, Listen: listen, Advertise: advertise, Dir: dir}, sp)
}

// TestPortInUse: a broker that cannot listen says so and leaves nothing running.
func TestPortInUse(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	if _, err := newAt(t, network, e.addr, ""); err == nil || !strings.Contains(err.Error(), e.addr) {
		t.Errorf("error is %v, want one that names %s", err, e.addr)
	}
	for _, change := range []func(*Options){
		func(o *Options) { o.Name = "../x" }, func(o *Options) { o.Cluster = "a b" },
	} {
		o := Options{Dir: t.TempDir()}
		change(&o)
		if _, err := New(o, nil); err == nil {
			t.Errorf("name %q, cluster %q: no error", o.Name, o.Cluster)
		}
	}
}
