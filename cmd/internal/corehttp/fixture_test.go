package corehttp_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/apitest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/web"
)

const (
	nameServer       = "127.0.0.1:9876"
	brokerA, brokerB = "127.0.0.1:10911", "127.0.0.1:10921"
	hostA, hostB     = "http://127.0.0.1:9890", "http://127.0.0.1:9891"

	messages, events, positionOfG = "/v1/topics/t/messages", "/v1/topics/t/events", "/v1/topics/t/groups/g/position"
	ndjson                        = "Content-Type: application/x-ndjson"
)

// A core is two secured hosts in virtual time, each with a broker group and the API. The first has the name server.
type core struct {
	t       *testing.T
	network *network
	b       *nodetest.Node
	dirB    string
	user    // root
}

// A network loses all that is written to one address, once that is set.
type network struct {
	*memnet.Network
	lost atomic.Value // string
	toB  atomic.Int64 // open connections to broker-b
}

type lossyConn struct {
	net.Conn
	loses  func() bool
	closed func()
}

func (n *network) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	closed := func() {}
	if address == brokerB {
		n.toB.Add(1)
		closed = sync.OnceFunc(func() { n.toB.Add(-1) })
	}
	return lossyConn{conn, func() bool { return n.lost.Load() == address }, closed}, nil
}

func (c lossyConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

func (c lossyConn) Write(p []byte) (int, error) {
	if c.loses() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// A user makes requests.
type user struct {
	t              *testing.T
	client         *http.Client
	name, password string
}

// run runs a test on a core. settings are those of the first host.
func run(t *testing.T, test func(*testing.T, *core), settings ...string) {
	t.Helper()
	fixture.Bubble(t, func(t *testing.T) {
		c := &core{t: t, network: &network{Network: memnet.New()}, dirB: t.TempDir()}
		c.start(t.TempDir(), append([]string{"roles=namesrv,broker", "http.listen=127.0.0.1:9890"}, settings...)...)
		c.startB()
		c.user = c.login("root", "root-secret", "127.0.0.1", nil)
		test(t, c)
	})
}

func (c *core) start(dir string, settings ...string) *nodetest.Node {
	n := nodetest.Start(c.t, c.network, dir, append([]string{
		"access.authentication=true", "access.authorization=true", "access.admin={user: root, password: root-secret}",
	}, settings...)...)
	time.Sleep(2 * time.Second) // a broker registers, and routes are looked up again
	return n
}

func (c *core) startB() {
	c.b = c.start(c.dirB, "roles=broker", "broker.name=broker-b", "broker.listen="+brokerB, "http.listen=127.0.0.1:9891")
}

func (c *core) login(name, password, host string, config *tls.Config) user {
	return user{c.t, &http.Client{Transport: apitest.Check(c.t, &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: config,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return c.network.DialFrom(ctx, netip.MustParseAddr(host), address)
		},
	})}, name, password}
}

// manage sends an operator's request to some brokers. body is JSON.
func (c *core) manage(code protocol.RequestCode, h protocol.Header, body string, brokers ...string) {
	c.t.Helper()
	sdk, err := client.Connect(c.t.Context(), client.Options{
		Network: c.network, NameServers: []string{nameServer}, AccessKey: "root", SecretKey: "root-secret", Logger: slog.New(slog.DiscardHandler),
	})
	fixture.Must(c.t, err)
	for _, address := range brokers {
		_, err := sdk.CallOK(c.t.Context(), address, protocol.NewRequest(code, h, []byte(body)))
		fixture.Must(c.t, err)
	}
	fixture.Must(c.t, sdk.Close())
}

func (c *core) createTopic(name string, queues int32, brokers ...string) {
	c.t.Helper()
	c.manage(protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{
		Topic: name, DefaultTopic: client.DefaultTopic, ReadQueueNums: queues, WriteQueueNums: queues,
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: "SINGLE_TAG",
	}, "", brokers...)
	time.Sleep(2 * time.Second)
}

// do makes a request. Each header is "Name: value". The caller closes the body.
func (u user) do(method, url, body string, headers ...string) *http.Response {
	u.t.Helper()
	req, err := http.NewRequestWithContext(u.t.Context(), method, url, strings.NewReader(body))
	fixture.Must(u.t, err)
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		req.Header.Set(name, value)
	}
	if u.name != "" {
		req.SetBasicAuth(u.name, u.password)
	}
	resp, err := u.client.Do(req)
	fixture.Must(u.t, err)
	return resp
}

// A response is one that has been read.
type response struct {
	t      *testing.T
	status int
	header http.Header
	text   string
}

func (u user) request(method, url, body string, headers ...string) response {
	u.t.Helper()
	resp := u.do(method, url, body, headers...)
	text, err := io.ReadAll(resp.Body)
	fixture.Must(u.t, err, resp.Body.Close())
	return response{u.t, resp.StatusCode, resp.Header, string(text)}
}

func (u user) post(url, body string, headers ...string) response {
	u.t.Helper()
	return u.request(http.MethodPost, url, body, headers...)
}

func (r response) want(status int, texts ...string) response {
	r.t.Helper()
	if r.status != status || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(r.text, text) }) {
		r.t.Fatalf("got %d %.300s, want %d with %q", r.status, r.text, status, texts)
	}
	return r
}

func (r response) receipt() (receipt web.Receipt) {
	r.t.Helper()
	fixture.Must(r.t, json.Unmarshal([]byte(r.want(http.StatusOK).text), &receipt))
	return receipt
}

// sendTo sends messages to broker-a or broker-b, if the topic t has one queue on each.
func (u user) sendTo(broker string, bodies ...string) {
	u.t.Helper()
	key := map[string]string{"broker-a": "0", "broker-b": "1"}[broker]
	for _, body := range bodies {
		u.post(hostA+messages+"?ordering_key="+key, body).want(http.StatusOK, broker)
	}
}

// A stream is an open event stream.
type stream struct {
	t      *testing.T
	body   io.Closer
	lines  chan string
	id     string // the last one
	events []web.Event
}

func (u user) open(url string, headers ...string) *stream {
	u.t.Helper()
	resp := u.do(http.MethodGet, url, "", headers...)
	s := &stream{t: u.t, body: resp.Body, lines: make(chan string, 1<<12)}
	go func() {
		defer close(s.lines)
		defer func() { _ = resp.Body.Close() }()
		lines := bufio.NewScanner(resp.Body)
		for lines.Buffer(nil, 8<<20); lines.Scan(); {
			s.lines <- lines.Text()
		}
	}()
	if resp.StatusCode != http.StatusOK {
		u.t.Fatalf("%s: %d %s", url, resp.StatusCode, <-s.lines)
	}
	return s
}

func (s *stream) close() { fixture.Must(s.t, s.body.Close()) }

// read returns the sorted bodies of the next three seconds. It has "error: TEXT" for an error, and "end" for the end.
func (s *stream) read() (bodies []string) {
	s.t.Helper()
	defer func() { slices.Sort(bodies) }()
	for limit := time.After(3 * time.Second); ; {
		select {
		case <-limit:
			return bodies
		case line, open := <-s.lines:
			switch field, value, _ := strings.Cut(line, ": "); {
			case !open:
				return append(bodies, "end")
			case field == "id":
				s.id = value
			case field == "data":
				var e struct {
					web.Event
					Error string `json:"error"`
				}
				if fixture.Must(s.t, json.Unmarshal([]byte(value), &e)); e.Error != "" {
					e.Body = new("error: " + e.Error)
				} else {
					apitest.CheckEvent(s.t, []byte(value))
				}
				bodies, s.events = append(bodies, *e.Body), append(s.events, e.Event)
			}
		}
	}
}

// want reads, and requires exactly these bodies in any order.
func (s *stream) want(bodies ...string) *stream {
	s.t.Helper()
	if got := s.read(); !slices.Equal(got, slices.Sorted(slices.Values(bodies))) {
		s.t.Fatalf("the stream has %.60q, want %.60q", got, bodies)
	}
	return s
}

func numbered(prefix string, count int) (texts []string) {
	for i := range count {
		texts = append(texts, fmt.Sprint(prefix, i))
	}
	return texts
}
