package bench

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/sockets"
)

var coldLength = flag.Duration("day", 20*time.Minute, "virtual time for which TestColdStore counts bytes")

// dataPlan is the most MB a month that the cold store may take.
const dataPlan = 70

// TestColdStore runs a joined edge and its core in virtual time. The core gets a command each hour.
func TestColdStore(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startVirtualSite(t, coldStreams, coldLinger)
		began, end := time.Now(), coldWarmUp+*coldLength
		var before, inWindow atomic.Int64
		time.AfterFunc(coldWarmUp, func() { before.Store(s.link.bytes.Load()) })
		time.AfterFunc(coldWarmUp+*coldWindow, func() { inWindow.Store(s.link.bytes.Load() - before.Load()) })
		var commands int64
		for m := range coldStore(end) {
			time.Sleep(time.Until(began.Add(m.at)))
			s.send(m)
			if m.at%time.Hour == 20*time.Minute {
				s.sendCommand()
				commands++
			}
		}
		month := megabytesAMonth(float64(s.link.bytes.Load()-before.Load()), *coldLength)
		t.Logf("%.1f MB a month over %s, with %d connections; %.1f over the first %s",
			month, *coldLength, s.link.dials.Load(), megabytesAMonth(float64(inWindow.Load()), *coldWindow), *coldWindow)
		if *coldLength >= 24*time.Hour && month > dataPlan { // a shorter time has another share of defrosts
			t.Errorf("the site takes more than %d MB a month", dataPlan)
		}

		time.Sleep(2 * time.Minute) // for the messages that linger
		status := s.edge.Sidecar().Status()
		if len(status.Problems) > 0 || status.Downlinks[0].Stored != commands {
			t.Errorf("the edge has %d of %d commands, and the problems %q", status.Downlinks[0].Stored, commands, status.Problems)
		}
		s.checkCore(began, end)
	})
}

// checkCore requires of each message that the core has had it within the linger, or else a reading that stands for it.
func (s *virtualSite) checkCore(began time.Time, length time.Duration) {
	storedAt := map[string]time.Time{} // by body
	for _, topic := range coldTopics {
		messages := s.stored(topic)
		s.t.Logf("the core has %d %s", len(messages), topic)
		for _, m := range messages {
			if _, twice := storedAt[string(m.Body)]; twice {
				s.t.Fatalf("the core has %s twice", m.Body)
			}
			storedAt[string(m.Body)] = time.UnixMilli(m.StoreTimestamp)
		}
	}
	known := map[string]freezerReading{} // by device
	for m := range coldStore(length) {
		at, forwarded := storedAt[m.body]
		if delay := at.Sub(began.Add(m.at)); forwarded && delay > time.Minute+2*time.Second {
			s.t.Fatalf("%s has taken %s", m.body, delay)
		}
		if m.topic != "readings" {
			if !forwarded {
				s.t.Fatalf("the core lacks %s", m.body)
			}
			continue
		}
		var r freezerReading
		fixture.Must(s.t, json.Unmarshal([]byte(m.body), &r))
		if forwarded {
			known[r.Device] = r
		}
		if !known[r.Device].standsFor(r) {
			s.t.Fatalf("at %s, the core knows only %+v", m.body, known[r.Device])
		}
	}
}

// A virtualSite is a core as 'sluice init' configures it, and an edge as 'sluice join' does.
type virtualSite struct {
	t        *testing.T
	edge     *nodetest.Node
	link     *billedNetwork
	producer http.Client    // at the edge
	admin    *client.Client // at the core
	commands *client.Producer
}

func startVirtualSite(t *testing.T, settings ...string) *virtualSite {
	const gateway, nameServer = "10.0.0.1:9443", "10.0.0.1:9876"
	network := memnet.NewSite(0)
	coreIP, edgeIP := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	network.Delay(coreIP, edgeIP, coldRoundTrip/2)
	network.Delay(edgeIP, coreIP, coldRoundTrip/2)
	coreHost, edgeHost := network.Boot(coreIP), network.Boot(edgeIP)

	authority, err := enroll.NewAuthority()
	fixture.Must(t, err)
	authorityFile := filepath.Join(t.TempDir(), "authority.pem")
	fixture.WriteFile(t, authorityFile, string(authority.PEM()))
	nodetest.Start(t, coreHost, t.TempDir(), "roles=[namesrv,broker]", "namesrv.listen="+nameServer, "broker.listen=10.0.0.1:10911",
		"gateway.listen="+gateway, "gateway.authority="+authorityFile,
		"access={authentication: true, authorization: true, admin: {user: admin, password: admin-password}}")
	time.Sleep(time.Second) // the broker registers

	token, err := authority.NewToken(enroll.Claims{
		Addresses: []string{gateway}, Edge: "plant-7", Uses: 1, Expires: time.Now().Add(time.Hour).Unix(),
		Send: []string{"*"}, Receive: []string{"commands", "commands-{edge}"},
	})
	fixture.Must(t, err)
	s := &virtualSite{t: t, link: &billedNetwork{Network: edgeHost}}
	s.edge = nodetest.Start(t, s.link, t.TempDir(), slices.Concat(settings, []string{
		"roles=[sidecar]", "sidecar.remote=manage", "sidecar.commands=true", "sidecar.upstreams.core.token=" + token.Text(),
		"sidecar.inputs={rocketmq: {listen: ''}, http: {listen: '10.0.0.2:9801', anonymous: true}}", "sidecar.store.segment=64MiB",
	})...)
	s.producer.Transport = &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return edgeHost.Dial(ctx, address) },
	}
	t.Cleanup(s.producer.CloseIdleConnections)

	s.admin, err = client.Connect(t.Context(), client.Options{
		NameServers: []string{nameServer}, Network: coreHost, AccessKey: "admin", SecretKey: "admin-password", Logger: slog.New(slog.DiscardHandler),
	})
	fixture.Must(t, err)
	t.Cleanup(func() { fixture.Must(t, s.admin.Close()) })
	s.commands, err = s.admin.NewProducer(client.ProducerOptions{Group: "office"})
	fixture.Must(t, err)
	return s
}

func (s *virtualSite) send(m coldMessage) {
	response, err := s.producer.Post("http://10.0.0.2:9801/v1/topics/"+m.topic+"/messages", "", strings.NewReader(m.body))
	fixture.Must(s.t, err)
	text, err := io.ReadAll(response.Body)
	fixture.Must(s.t, errors.Join(err, response.Body.Close()))
	if response.StatusCode != http.StatusOK {
		s.t.Fatalf("the edge has rejected %s: %s", m.body, text)
	}
}

func (s *virtualSite) sendCommand() {
	command := client.NewMessage(enroll.CommandTopic, []byte(`{"device":"freezer-3","setpoint":-18}`), client.WithTag("plant-7"))
	_, err := s.commands.Send(s.t.Context(), command)
	fixture.Must(s.t, err)
}

// stored returns the bodies and store times of the messages that the core has in a topic.
func (s *virtualSite) stored(topic string) (all []client.Message) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	var mu sync.Mutex
	options := client.BrowseOptions{Subscription: client.Subscription{Topic: topic}, FromWhere: client.FromFirst}
	fixture.Must(s.t, s.admin.Browse(ctx, options, func(m *client.Message) error {
		mu.Lock()
		defer mu.Unlock()
		all = append(all, client.Message{Body: slices.Clone(m.Body), StoreTimestamp: m.StoreTimestamp})
		return nil
	}))
	return all
}

const (
	packetHeader  = 52   // bytes of IPv4 and TCP, with timestamps
	packetPayload = 1448 // bytes, at an MTU of 1500
)

// A billedNetwork counts the bytes of its dialed connections as IP packets. It assumes seven packets to open and close
// a connection, and a packet that acknowledges each one that the edge receives. The core's responses acknowledge the rest.
type billedNetwork struct {
	sockets.Network
	bytes, dials atomic.Int64
}

func (n *billedNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.dials.Add(1)
	n.bytes.Add(7 * packetHeader)
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return billedConn{conn, n}, nil
}

func (n *billedNetwork) bill(payload, headersEach int) {
	packets := (payload + packetPayload - 1) / packetPayload
	n.bytes.Add(int64(payload + packets*headersEach*packetHeader))
}

type billedConn struct {
	net.Conn
	network *billedNetwork
}

func (c billedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.network.bill(n, 2)
	return n, err
}

func (c billedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.network.bill(n, 1)
	return n, err
}
