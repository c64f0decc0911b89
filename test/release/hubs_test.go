//go:build release

package release

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/internal/testing/pgtest"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
)

// An upstreamKind is a kind of server that releases forward to.
type upstreamKind struct {
	name           string
	start          func(t *testing.T, released *version) hub
	since          string // the first release that has it
	positionsSince string // the first release whose saved state reveals a loss there, if any
	hasCursor      bool   // the server knows what it has of each queue
	notice         string // a code that the status always has
}

var upstreamKinds = []upstreamKind{
	{name: "sluice", start: startSluiceHub, since: firstRelease, positionsSince: firstRelease, hasCursor: true},
	{name: "apache", start: startApacheHub, since: firstRelease, positionsSince: secondRelease},
	{name: "jetstream", start: startJetStreamHub, since: firstRelease, positionsSince: secondRelease},
	{name: "kafka", start: kafkaHub(nil), since: thirdRelease, positionsSince: thirdRelease, hasCursor: true},
	{name: "kafka without transactions", start: kafkaHub(denyTransactions), since: thirdRelease, positionsSince: thirdRelease, notice: "upstream-at-least-once"},
	{name: "mqtt", start: startMQTTHub, since: thirdRelease},
	{name: "http", start: startHTTPHub, since: thirdRelease},
	{name: "http input", start: startSidecarHub, since: thirdRelease, positionsSince: thirdRelease, hasCursor: true},
	{name: "postgres", start: startPostgresHub, since: fifthRelease, positionsSince: fifthRelease, hasCursor: true},
}

// A hub is a running upstream with the topic readings.
type hub struct {
	settings    string // of an edge's upstream
	stop, start func()
	stored      func() []string // the bodies, in their order
	backUp      func() (restore func())
	useVersion  func(*version) // for later starts; nil unless the server is Sluice
}

// reservedPorts is a network on which a server keeps its port while it is stopped.
type reservedPorts struct {
	sockets.Network
	t *testing.T
}

func loopback(t *testing.T) reservedPorts { return reservedPorts{sockets.OrSystem(nil), t} }

func (n reservedPorts) Listen(address string) (net.Listener, error) {
	if strings.HasSuffix(address, ":0") {
		address = harness.FreeAddr(n.t)
	}
	return harness.Listen(address)
}

func startSluiceHub(t *testing.T, released *version) hub {
	c := newCore(t, "")
	c.startHub(released)
	return processHub(&c.process, released, fmt.Sprintf("kind: rocketmq, namesrv: [%q]", c.namesrv), c.broker, func(v *version) {
		c.start(v)
		c.awaitRoutes("readings")
	})
}

func startSidecarHub(t *testing.T, released *version) hub {
	e := newOfflineEdge(t)
	e.start(released)
	settings := fmt.Sprintf(`kind: http, url: "http://%s/v1/topics/{topic}/messages"`, e.http.address)
	return processHub(&e.process, released, settings, e.rocketmq, func(v *version) { e.start(v) })
}

func processHub(p *process, v *version, settings, address string, run func(*version)) hub {
	start := func() { run(v) }
	copyData := func(from, to string) {
		p.Stop()
		check(p.t, os.RemoveAll(to))
		_, err := tool("", "cp", "-a", "--sparse=always", from, to)
		check(p.t, err)
		start()
	}
	return hub{
		settings: settings, start: start, stop: func() { p.Stop() }, useVersion: func(next *version) { v = next },
		stored: func() (bodies []string) {
			for _, m := range connect(p.t, address, admin).pull("readings", 0) {
				bodies = append(bodies, string(m.Body))
			}
			return bodies
		},
		backUp: func() func() {
			backup := p.t.TempDir()
			copyData(p.data, backup)
			return func() { copyData(backup, p.data) }
		},
	}
}

func startJetStreamHub(t *testing.T, _ *version) hub {
	s := natstest.Start(t, loopback(t), &server.Options{JetStream: true})
	open := func() jetstream.Stream {
		js, err := jetstream.New(s.Connect())
		check(t, err)
		// The shortest window, so that the stream does not hide a repeat.
		stream, err := js.CreateStream(bounded(t), jetstream.StreamConfig{Name: "HUB", Subjects: []string{"HUB.>"}, Duplicates: 100 * time.Millisecond})
		check(t, err)
		return stream
	}
	open()
	return hub{
		settings: fmt.Sprintf("kind: nats, url: %q, stream: HUB", s.URL()), stop: s.Stop, start: s.Restart, backUp: s.BackUp,
		stored: func() (bodies []string) {
			stream := open()
			for sequence := range stream.CachedInfo().State.LastSeq {
				m, err := stream.GetMsg(bounded(t), sequence+1)
				check(t, err)
				bodies = append(bodies, string(m.Data))
			}
			return bodies
		},
	}
}

func denyTransactions(key kmsg.Key, id string) int16 {
	if (key == kmsg.FindCoordinator || key == kmsg.InitProducerID) && id != "" {
		return kerr.TransactionalIDAuthorizationFailed.Code
	}
	return 0
}

func kafkaHub(hook kafkatest.Hook) func(*testing.T, *version) hub {
	return func(t *testing.T, _ *version) hub {
		c := kafkatest.Start(t, loopback(t), kafkatest.Options{ID: "hub", Topics: []string{"readings"}})
		c.SetHook(hook)
		return hub{
			settings: fmt.Sprintf("kind: kafka, url: %q", c.URL()), stop: c.Stop, start: c.Restart,
			backUp: func() func() { return c.BackUp("readings") }, // the cursors stay, and do not show the loss
			stored: func() (bodies []string) {
				for _, r := range c.Records("readings") {
					bodies = append(bodies, string(r.Value))
				}
				return bodies
			},
		}
	}
}

func startMQTTHub(t *testing.T, _ *version) hub {
	s := mqtttest.Start(t, loopback(t), mqtttest.Config{})
	return hub{
		settings: fmt.Sprintf(`kind: mqtt, url: "mqtt://%s"`, s.Address()), stop: s.Stop, start: s.Restart,
		stored: func() (bodies []string) {
			for _, m := range s.Messages() {
				if strings.HasSuffix(m.Topic, "readings") {
					bodies = append(bodies, string(m.Payload))
				}
			}
			return bodies
		},
	}
}

func startPostgresHub(t *testing.T, _ *version) hub {
	s := pgtest.Start(t, loopback(t))
	return hub{
		settings: fmt.Sprintf("kind: postgres, url: %q, table: readings", s.URL()), stop: s.Stop, start: s.Restart, backUp: s.BackUp,
		stored: func() []string { return bodiesOf(s.Rows()) },
	}
}

func bodiesOf(rows []pgtest.Row) (bodies []string) {
	for _, row := range rows {
		bodies = append(bodies, string(row.Body))
	}
	return bodies
}

// A bodyLog is the store of a mock server.
type bodyLog struct {
	mu     sync.Mutex
	bodies []string
}

// add returns the offset of the first body.
func (l *bodyLog) add(bodies ...string) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bodies = append(l.bodies, bodies...)
	return int64(len(l.bodies) - len(bodies))
}

func (l *bodyLog) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.bodies)
}

func (l *bodyLog) backUp() (restore func()) {
	backup := l.all()
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.bodies = backup
	}
}

// mockHub starts a server that stores in log.
func mockHub(t *testing.T, settings string, log *bodyLog, serve func() (stop func())) hub {
	stop := serve()
	h := hub{settings: settings, stored: log.all, backUp: log.backUp, start: func() { stop = serve() }, stop: func() { stop() }}
	t.Cleanup(h.stop)
	return h
}

func startHTTPHub(t *testing.T, _ *version) hub {
	address, log := harness.FreeAddr(t), new(bodyLog)
	body := regexp.MustCompile(`(early|late|waiting)-\d+|(up|down)graded`)
	return mockHub(t, fmt.Sprintf(`kind: http, url: "http://%s/events"`, address), log, func() func() {
		listener, err := harness.Listen(address)
		check(t, err)
		s := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if text, err := io.ReadAll(r.Body); err == nil {
				log.add(body.FindAllString(string(text), -1)...)
			}
		})}
		go func() { _ = s.Serve(listener) }()
		return func() { check(t, s.Close()) }
	})
}

// startApacheHub starts a name server and broker with one queue, which knows none of Sluice's own requests.
func startApacheHub(t *testing.T, _ *version) hub {
	address, log := harness.FreeAddr(t), new(bodyLog)
	handle := func(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
		switch req.RequestCode() {
		case protocol.GetRouteInfoByTopic:
			return protocol.NewJSONResponse(nil, &protocol.TopicRouteData{
				BrokerDatas: []protocol.BrokerData{{BrokerName: "a", BrokerAddrs: map[int64]string{0: address}}},
				QueueDatas:  []protocol.QueueData{{BrokerName: "a", ReadQueueNums: 1, WriteQueueNums: 1, Perm: protocol.PermRead | protocol.PermWrite}},
			})
		case protocol.GetMaxOffset, protocol.SearchOffsetByTimestamp: // no other producer stores anything
			return protocol.NewResponse(protocol.Success, "", &protocol.OffsetResponse{Offset: int64(len(log.all()))}, nil), nil
		case protocol.Heartbeat:
			return protocol.NewResponse(protocol.Success, "", nil, nil), nil
		}
		return storePlainSend(log, req)
	}
	table := remoting.Table{}
	for _, code := range []protocol.RequestCode{
		protocol.GetRouteInfoByTopic, protocol.GetMaxOffset, protocol.SearchOffsetByTimestamp, protocol.Heartbeat,
		protocol.SendMessage, protocol.SendMessageV2, protocol.SendBatchMessage,
	} {
		table[code] = remoting.Route{Handler: handle, Inline: true}
	}
	return mockHub(t, fmt.Sprintf("kind: rocketmq, namesrv: [%q]", address), log, func() func() {
		s, err := remoting.NewServer(remoting.ServerOptions{Listen: address}, table)
		check(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- s.Run(ctx) }()
		return sync.OnceFunc(func() {
			cancel()
			check(t, <-done)
		})
	})
}

func storePlainSend(log *bodyLog, req *protocol.Command) (*protocol.Command, error) {
	var h protocol.SendMessageRequest
	if err := h.DecodeSend(req); err != nil {
		return nil, err
	}
	bodies := []string{string(req.Body)}
	if h.Batch {
		bodies = nil
		err := message.EachBatchEntry(req.Body, func(m *message.Message) error {
			bodies = append(bodies, string(m.Body))
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	receipt := protocol.SendMessageResponse{MsgID: strings.Repeat("0", 32), QueueOffset: log.add(bodies...)}
	return protocol.NewResponse(protocol.Success, "", &receipt, nil), nil
}
