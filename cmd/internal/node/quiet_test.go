package node_test

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

// A natNetwork silently drops each connection that has been idle for its timeout.
type natNetwork struct {
	sockets.Network
	timeout time.Duration
	dials   atomic.Int64
}

func (n *natNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.dials.Add(1)
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	c := &natConn{Conn: conn, timeout: n.timeout, closed: make(chan struct{})}
	c.usedAt.Store(new(time.Now()))
	return c, nil
}

type natConn struct {
	net.Conn
	timeout time.Duration
	usedAt  atomic.Pointer[time.Time]
	closing atomic.Bool
	closed  chan struct{}
}

// passes reports whether a packet gets through now.
func (c *natConn) passes() bool {
	known := time.Since(*c.usedAt.Load()) < c.timeout
	if known {
		c.usedAt.Store(new(time.Now()))
	}
	return known
}

func (c *natConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if timeout, ok := err.(net.Error); ok && timeout.Timeout() || c.passes() { //nolint:errorlint // not wrapped
		return n, err
	}
	<-c.closed
	return 0, net.ErrClosed
}

func (c *natConn) Write(p []byte) (int, error) {
	if !c.passes() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *natConn) Close() error {
	if !c.closing.Swap(true) {
		close(c.closed)
	}
	return c.Conn.Close()
}

// A quietSite is an edge that sends readings to the topic demo, through a NAT device.
type quietSite struct {
	*gatewaySite
	edge    *nodetest.Node
	root    *client.Client
	brokers []string // addresses
	nat     *natNetwork
	link    *link.Link
	sent    int
}

// A quietSetup describes a quietSite. The zero value has one broker behind a gateway, and a NAT timeout of four minutes.
type quietSetup struct {
	direct, downlink, twoGroups bool
	natTimeout                  time.Duration
}

func startQuietSite(t *testing.T, o quietSetup) *quietSite {
	s := &quietSite{gatewaySite: newGatewaySite(t)}
	lasting := fixture.Issue(t, nil, x509.Certificate{DNSNames: []string{"core.example.com"}})
	s.cert, s.key = lasting.Cert, lasting.Key
	s.brokers = []string{s.startCore(authorization...).Addr(node.Broker)}
	s.root = signedClient(t, s.network, namesrvAddr, "root", "secret")
	s.setQueues(0, 2)
	if o.twoGroups {
		s.addGroup()
	}
	s.nat = &natNetwork{Network: s.shop, timeout: cmp.Or(o.natTimeout, 4*time.Minute)}
	upstream := fmt.Sprintf("url: 'wss://core.example.com', tls: {ca: %q}", s.cert)
	if o.direct {
		s.nat.Network, upstream = s.network, fmt.Sprintf("namesrv: '%s'", namesrvAddr)
	}
	keys := []string{"roles=sidecar", "sidecar.upstreams.core={" + upstream + ", access_key: root, secret_key: secret}"}
	if o.downlink {
		must(t, admin.CreateTopic(t.Context(), s.root, s.brokers[0], oneQueue("orders")))
		keys = append(keys, "sidecar.downlinks.orders={upstream: core, from: orders}")
	}
	s.link = link.New(link.Options{Network: s.nat})
	s.edge = nodetest.Start(t, struct{ sockets.Network }{s.link}, t.TempDir(), keys...)
	for range 16 { // every queue has its cursor
		s.read(time.Second)
	}
	return s
}

func (s *quietSite) setQueues(broker int, n int32) {
	topic := oneQueue("demo")
	topic.ReadQueueNums, topic.WriteQueueNums = n, n
	must(s.t, admin.CreateTopic(s.t.Context(), s.root, s.brokers[broker], topic))
	time.Sleep(2 * time.Second) // for the name server
}

// addGroup starts a second broker with the topic.
func (s *quietSite) addGroup() {
	b := nodetest.Start(s.t, s.network, s.t.TempDir(), append([]string{"roles=broker", "broker.name=broker-b", "broker.listen=127.0.0.1:10921", "broker.namesrv=" + namesrvAddr}, authorization...)...)
	s.brokers = append(s.brokers, b.Addr(node.Broker))
	s.setQueues(1, 2)
}

// send posts one message with one of eight ordering keys.
func (s *quietSite) send(body string) {
	url := fmt.Sprintf("http://%s/v1/topics/demo/messages?ordering_key=freezer-%d", s.edge.Addr(node.SidecarHTTP), s.sent%8)
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, url, strings.NewReader(body))
	must(s.t, err)
	resp, err := (&http.Transport{DialContext: s.network.DialContext, DisableKeepAlives: true}).RoundTrip(req)
	must(s.t, err)
	must(s.t, resp.Body.Close())
	s.sent++
}

// read sends a reading, expects it to be forwarded in time, and returns the link bytes of that time.
func (s *quietSite) read(within time.Duration) int64 {
	s.t.Helper()
	before := s.link.Bytes()
	s.send(fmt.Sprintf(`{"celsius": -18.%d}`, s.sent%10))
	time.Sleep(within)
	if status := s.edge.Sidecar().Status(); !status.Drained() {
		s.t.Fatalf("%s after reading %d: %s", within, s.sent, status.Line())
	}
	return s.link.Bytes() - before
}

// stored returns the messages of the topic at a broker.
func (s *quietSite) stored(broker int) (n int) {
	for queue := range int32(2) {
		h := protocol.GetMaxOffsetRequest{Topic: "demo", QueueID: queue}
		resp, err := s.root.CallOK(s.t.Context(), s.brokers[broker], protocol.NewRequest(protocol.GetMaxOffset, &h, nil))
		must(s.t, err)
		var end protocol.OffsetResponse
		must(s.t, resp.DecodeHeader(&end))
		n += int(end.Offset)
	}
	return n
}

func (s *quietSite) wantEachOnce() {
	s.t.Helper()
	stored := 0
	for i := range s.brokers {
		stored += s.stored(i)
	}
	if status := s.edge.Sidecar().Status(); stored != s.sent || len(status.Problems) > 0 {
		s.t.Errorf("the core has %d of %d messages; problems: %q", stored, s.sent, status.Problems)
	}
}

// Each figure is extrapolated from an hour or two.
func TestAMonthOfRareReadings(t *testing.T) {
	fixture.Slow(t)
	const month = 30 * 24 * time.Hour
	for _, tt := range []struct {
		name    string
		setup   quietSetup
		reading int64   // bytes, at most
		idle    float64 // MB a day, at most
	}{
		{"gateway", quietSetup{}, 900, 0.25},
		{"gateway and downlink", quietSetup{downlink: true}, 900, 0.8},
		{"direct", quietSetup{direct: true}, 1200, 0.25},
		{"two groups", quietSetup{twoGroups: true}, 1400, 0.45},
	} {
		t.Run(tt.name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				s := startQuietSite(t, tt.setup)
				var costs []int64
				megabytes := func(readings int, pause time.Duration) float64 {
					before := s.link.Bytes()
					for range readings {
						time.Sleep(pause - time.Second)
						costs = append(costs, s.read(time.Second))
					}
					return float64(s.link.Bytes()-before) / 1e6 * float64(month/pause) / float64(readings)
				}
				megabytes(1, 5*time.Minute+15*time.Second)
				dials := s.nat.dials.Load()
				often, hourly := megabytes(12, 5*time.Minute), megabytes(1, time.Hour)
				dials = s.nat.dials.Load() - dials
				slices.Sort(costs)
				usual := costs[len(costs)/2]
				time.Sleep(5 * time.Minute)
				before := s.link.Bytes()
				time.Sleep(time.Hour)
				idle := 24 * float64(s.link.Bytes()-before) / 1e6
				t.Logf("a reading: %d bytes; a month: %.1f MB at one in 5 minutes, %.1f MB at one an hour; an idle day: %.2f MB", usual, often, hourly, idle)
				if usual > tt.reading || idle > tt.idle || dials > 0 {
					t.Errorf("%d new connections; want none, at most %d bytes for a reading, and %.2f MB for an idle day", dials, tt.reading, tt.idle)
				}
				s.wantEachOnce()
			})
		})
	}
}

func TestAReadingDoesNotWaitForConnectionsThatANATHasDropped(t *testing.T) {
	fixture.Slow(t)
	for name, setup := range map[string]quietSetup{"one group": {}, "downlink": {downlink: true}, "two groups": {twoGroups: true, downlink: true}} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				setup.natTimeout = time.Minute
				s := startQuietSite(t, setup)
				for _, pause := range []time.Duration{70, 40, 100, 130, 65, 300, 90, 170} {
					time.Sleep(pause * time.Second)
					s.read(3 * time.Second)
				}
				s.wantEachOnce()
			})
		})
	}
}

func TestABurstAfterAPauseLeavesTheSessionInOrder(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startQuietSite(t, quietSetup{direct: true})
		time.Sleep(5 * time.Minute)
		dials := s.nat.dials.Load()
		random := rand.NewChaCha8([32]byte{})
		for i := range 200 {
			noise := make([]byte, 1+i%10*1500)
			_, _ = random.Read(noise)
			s.send(hex.EncodeToString(noise))
		}
		s.read(time.Second)
		s.wantEachOnce()
		if failures := s.edge.Sidecar().Status().Upstreams[0].Failures; failures > 0 || s.nat.dials.Load() != dials+1 {
			t.Errorf("%d failures and %d new connections, want none and one", failures, s.nat.dials.Load()-dials)
		}
	})
}

func TestAKeptRouteFollowsChanges(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startQuietSite(t, quietSetup{})
		afterPause := func(change func()) {
			time.Sleep(5 * time.Minute)
			s.read(time.Second)
			time.Sleep(5 * time.Minute)
			change()
			for range 8 {
				s.read(time.Second)
			}
		}
		afterPause(func() {
			s.addGroup()
			h := protocol.WritePermOfBrokerRequest{BrokerName: "broker-a"}
			_, err := s.root.CallOK(t.Context(), namesrvAddr, protocol.NewRequest(protocol.WipeWritePermOfBroker, &h, nil))
			must(t, err)
		})
		if got := s.stored(1); got != 8 {
			t.Errorf("the new group has %d of the 8 readings after the old one has left the route", got)
		}
		s.wantEachOnce()
	})
}

func TestAReadingAfterAPauseCreatesItsDeletedTopicAgain(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startQuietSite(t, quietSetup{})
		time.Sleep(5 * time.Minute)
		s.read(time.Second)
		time.Sleep(5 * time.Minute)
		_, err := s.root.CallOK(t.Context(), s.brokers[0], protocol.NewRequest(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "demo"}, nil))
		must(t, err)
		time.Sleep(2 * time.Second)
		s.send("after")
		time.Sleep(5 * time.Second)
		if got, err := bodiesOf(t.Context(), s.root, "demo"); err != nil || !slices.Contains(got, "after") {
			t.Errorf("the topic has %q, and the error is %v", got, err)
		}
	})
}
