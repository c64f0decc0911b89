package damage

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

const (
	namesrvAddr = "127.0.0.1:9876"
	brokerAddr  = "127.0.0.1:10911"
	edgeAddr    = "127.0.0.1:9800"
	mqttAddr    = "127.0.0.1:1883"

	rounds    = 2
	shortWait = 6 * time.Second  // for a round's short delays, and for the periodic saves
	longWait  = 30 * time.Second // a delay that outlasts all rounds
)

// A site is an edge and its core, below one directory.
type site struct {
	t          *testing.T
	root       string
	network    *memnet.Network
	core, edge *nodetest.Node
}

func (s *site) startCore() {
	s.core = nodetest.Start(s.t, s.network, filepath.Join(s.root, "core"), "roles=[namesrv, broker]", "namesrv.listen="+namesrvAddr,
		"broker.listen="+brokerAddr, "broker.namesrv=["+namesrvAddr+"]", "broker.default_queues=1", "broker.delay_levels=1s "+longWait.String())
	synctest.Wait()
}

func (s *site) startEdge() {
	s.edge = nodetest.Start(s.t, s.network, filepath.Join(s.root, "edge"), "roles=[sidecar]", "sidecar.default_queues=1",
		"sidecar.inputs.rocketmq.listen="+edgeAddr, "sidecar.inputs.mqtt.listen="+mqttAddr, "sidecar.max_message=256KiB",
		"sidecar.upstreams.core={kind: rocketmq, namesrv: ["+namesrvAddr+"]}", "sidecar.routes=[{topics: ['*'], upstream: core}]")
	synctest.Wait()
}

func (s *site) connect(addr string) *client.Client {
	c, err := client.Connect(s.t.Context(), client.Options{Network: s.network, NameServers: []string{addr}})
	must(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *site) send(c *client.Client, topic, body string, options ...client.MessageOption) {
	p, err := c.NewProducer(client.ProducerOptions{Group: "producer"})
	must(s.t, err)
	defer p.Close(context.Background())
	_, err = p.Send(s.t.Context(), client.NewMessage(topic, []byte(body), options...))
	must(s.t, err)
}

func (s *site) call(c *client.Client, addr string, code protocol.RequestCode, body string, fields ...string) (*protocol.Command, error) {
	request := protocol.NewRequest(code, nil, []byte(body))
	for pair := range slices.Chunk(fields, 2) {
		request.AddField(pair[0], pair[1])
	}
	return c.CallOK(s.t.Context(), addr, request)
}

func (s *site) mustCall(c *client.Client, addr string, code protocol.RequestCode, body string, fields ...string) {
	_, err := s.call(c, addr, code, body, fields...)
	must(s.t, err)
}

// mqtt connects with MQTT 3.1.1 and a persistent session, sends packets, and returns all that the edge sends.
func (s *site) mqtt(id string, packets ...string) string {
	conn, err := s.network.Dial(s.t.Context(), mqttAddr)
	must(s.t, err)
	defer func() { _ = conn.Close() }()
	_, err = io.WriteString(conn, packet(0x10, text("MQTT")+"\x04\x00\x00\x00"+text(id))+strings.Join(packets, ""))
	must(s.t, err)
	must(s.t, conn.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
	received, _ := io.ReadAll(conn) // until the deadline
	return string(received)
}

func packet(first byte, body string) string { return string([]byte{first, byte(len(body))}) + body }
func text(s string) string                  { return string([]byte{0, byte(len(s))}) + s }

// work changes every kind of state, in a way that depends on the round.
func (s *site) work(round int) {
	ctx, name := s.t.Context(), fmt.Sprint("r", round)
	core, edge := s.connect(namesrvAddr), s.connect(edgeAddr)

	must(s.t, admin.CreateTopic(ctx, core, brokerAddr, protocol.TopicConfig{TopicName: "archive-" + name, ReadQueueNums: 1, WriteQueueNums: 1, Perm: 4, TopicFilterType: "SINGLE_TAG"}))
	must(s.t, admin.CreateGroup(ctx, core, brokerAddr, protocol.SubscriptionGroupConfig{GroupName: "billing", ConsumeEnable: true, RetryQueueNums: 1, RetryMaxTimes: int32(round + 1)}))
	s.mustCall(core, brokerAddr, protocol.AuthCreateUser, fmt.Sprintf(`{"username":%q,"password":"secret","userType":"Normal"}`, name), "username", name)
	s.mustCall(core, brokerAddr, protocol.UpdateBrokerConfig, fmt.Sprint("transactionCheckMax=", round+3))
	s.mustCall(core, namesrvAddr, protocol.PutKVConfig, "", "namespace", "site", "key", "round", "value", name)
	s.send(core, "gone-"+name, "deleted")
	must(s.t, admin.DeleteTopic(ctx, core, brokerAddr, "gone-"+name))
	s.send(core, "orders", "order "+name)
	s.send(core, "orders", "level 1 "+name, client.WithDelayLevel(1))
	s.send(core, "orders", "level 2 "+name, client.WithDelayLevel(2))
	for _, delay := range []time.Duration{2 * time.Second, longWait} {
		s.send(core, "orders", fmt.Sprint(delay, name), client.WithDelay(delay))
		s.send(edge, "readings", fmt.Sprint(delay, name), client.WithDelay(delay))
	}
	time.Sleep(time.Second) // for the topic's route
	must(s.t, core.CommitOffset(ctx, "billing", ordersQueue, int64(round+1)))

	s.send(edge, "readings", "reading "+name, client.WithOrderingKey("pump"))
	tooLargeForTheCore := make([]byte, 100<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(tooLargeForTheCore) // never fails
	s.send(edge, "large", string(tooLargeForTheCore))
	s.mqtt("away", packet(0x82, "\x00\x01"+text("oven/"+name)+"\x01"))
	s.mqtt("panel", packet(0x33, text("oven/"+name)+"\x00\x01"+"180"))
	time.Sleep(shortWait)
}

var ordersQueue = client.Queue{Topic: "orders", BrokerName: "broker-a"}

// observe returns what users can see of all that work has done, once the delays have passed.
func (s *site) observe() map[string]string {
	time.Sleep(longWait)
	core, seen := s.connect(namesrvAddr), map[string]string{}
	for _, topic := range []string{"orders", "readings", "mqtt", "gone-r0", "gone-r1"} {
		queue, bodies := client.Queue{Topic: topic, BrokerName: ordersQueue.BrokerName}, []string{}
		for next := int64(-1); ; {
			result, err := core.Pull(s.t.Context(), client.PullRequest{Queue: queue, Group: "audit", Offset: max(next, 0)})
			if err != nil || result.Next <= max(next, 0) {
				break
			}
			for _, m := range result.Messages {
				bodies = append(bodies, string(m.Body))
			}
			next = result.Next
		}
		slices.Sort(bodies)
		seen[topic] = fmt.Sprintf("%q", bodies)
	}
	seen["offset"] = fmt.Sprint(core.CommittedOffset(s.t.Context(), "billing", ordersQueue))
	lookUp := func(key, addr string, code protocol.RequestCode, fields ...string) {
		response, err := s.call(core, addr, code, "", fields...)
		if seen[key] = fmt.Sprint(err); err == nil {
			seen[key] = string(response.Body)
		}
	}
	lookUp("users", brokerAddr, protocol.AuthListUser)
	lookUp("group", brokerAddr, protocol.GetSubscriptionGroupConfig, "group", "billing")
	lookUp("topic", brokerAddr, protocol.GetTopicConfig, "topic", "archive-r1")
	lookUp("name server", namesrvAddr, protocol.GetKVListByNamespace, "namespace", "site")
	lookUp("settings", brokerAddr, protocol.GetBrokerConfig)
	_, rest, _ := strings.Cut(seen["settings"], "transactionCheckMax=")
	seen["settings"], _, _ = strings.Cut(rest, "\n")
	seen["session"] = fmt.Sprintf("%q", s.mqtt("away"))
	seen["retained"] = fmt.Sprintf("%q", s.mqtt("new", packet(0x82, "\x00\x01"+text("oven/r1")+"\x00")))
	edge := s.status(s.edge)
	seen["edge"] = edge.Edge
	seen["dead letters"] = fmt.Sprint(edge.DeadLetters.Upstreams)
	return seen
}

type status struct {
	Edge        string `json:"edge"`
	DeadLetters struct {
		Upstreams []struct {
			Refused int `json:"refused"`
		} `json:"upstreams"`
	} `json:"dead_letters"`
	Health []struct {
		Code string `json:"code"`
	} `json:"health"`
}

func (s *site) status(n *nodetest.Node) (report status) {
	response := httptest.NewRecorder()
	n.ControlHandler().ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/v1/status", nil))
	must(s.t, json.Unmarshal(response.Body.Bytes(), &report))
	return report
}

// problems returns the codes of the problems of both nodes.
func (s *site) problems() []string {
	var codes []string
	for _, p := range slices.Concat(s.status(s.core).Health, s.status(s.edge).Health) {
		codes = append(codes, p.Code)
	}
	return codes
}

func differences(want, got map[string]string) (list []string) {
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if got[key] != want[key] {
			list = append(list, fmt.Sprintf("%s is %s instead of %s", key, got[key], want[key]))
		}
	}
	return list
}
