//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/harness"
)

// A node is a Sluice broker with replication, which can be started again on its store and ports.
type node struct {
	name, data string
	address    string // for clients
	haAddress  string
	argv       []string
	process    *process
}

// startNode starts a broker from a broker.conf with these properties, and configuration keys as key=value.
func startNode(t *testing.T, name, namesrv, properties string, keys ...string) *node {
	t.Helper()
	dir, port := t.TempDir(), harness.FreePort(t)
	n := &node{name: name, data: filepath.Join(dir, "data"), address: loopback(port), haAddress: loopback(port + 1)}
	n.argv = []string{program(t, sluice), "run", "-c", writeConfig(t, dir, "broker.properties", properties)}
	for _, key := range append(keys, "data="+n.data, "broker.listen="+n.address, "broker.namesrv="+namesrv) {
		n.argv = append(n.argv, "--set", key)
	}
	n.start(t)
	return n
}

func (n *node) start(t testing.TB) {
	t.Helper()
	n.process = start(t, n.name, filepath.Dir(n.data), nil, n.argv...)
	n.await(t, "runs", func(*replica.Status) bool { return true })
}

// await polls the node's status until ok accepts it.
func (n *node) await(t testing.TB, what string, ok func(s *replica.Status) bool) *replica.Status {
	t.Helper()
	var s *replica.Status
	waitFor(t, n.name+" "+what, func(ctx context.Context) error {
		if !n.process.running() {
			t.Fatalf("%s has ended:\n%s", n.name, tail(n.process))
		}
		s = new(replica.Status)
		err := control.Client{Sockets: nodetest.ControlSockets(n.data)}.Call(ctx, http.MethodGet, replica.StatusRoute, nil, s)
		if err == nil && !ok(s) {
			err = fmt.Errorf("its status is %+v", s)
		}
		return err
	})
	return s
}

// awaitInSync waits until a master has one slave, which is in sync and has the whole log.
func (n *node) awaitInSync(t *testing.T) *replica.Status {
	t.Helper()
	return n.await(t, "has a slave in sync", func(s *replica.Status) bool {
		return s.Ready() && s.InSyncReplicas == 2 && slices.ContainsFunc(s.Slaves, func(slave replica.SlaveStatus) bool {
			return slave.InSync && slave.Acknowledged == s.End
		})
	})
}

// awaitLog waits until a slave follows and has committed the log up to an offset.
func (n *node) awaitLog(t *testing.T, end int64) {
	t.Helper()
	n.await(t, fmt.Sprint("has the log up to ", end), func(s *replica.Status) bool { return s.State == replica.Following && s.Committed >= end })
}

// waitFor is eventually for a condition that the test needs. It reports the last error before the deadline.
func waitFor(t testing.TB, what string, ready func(ctx context.Context) error) {
	t.Helper()
	var last error
	if eventually(bootTime, func(ctx context.Context) error {
		err := ready(ctx)
		if ctx.Err() == nil {
			last = err
		}
		return err
	}) != nil {
		t.Fatalf("timed out until %s: %v", what, last)
	}
}

// request returns the successful response to a request, after retries.
func request(t testing.TB, address string, code protocol.RequestCode, h protocol.Header, body string) (resp *protocol.Command) {
	t.Helper()
	waitFor(t, fmt.Sprint(code, " succeeds"), func(ctx context.Context) (err error) {
		if resp, err = exchangeWith(ctx, address, protocol.NewRequest(code, h, []byte(body))); err == nil {
			err = resp.Err()
		}
		return err
	})
	return resp
}

// createTopics creates topics with four queues on one broker, and waits for their routes.
func createTopics(t testing.TB, namesrv, broker string, topics ...string) {
	t.Helper()
	for _, topic := range topics {
		request(t, broker, protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{
			Topic: topic, DefaultTopic: "TBW102", ReadQueueNums: 4, WriteQueueNums: 4, Perm: 6, TopicFilterType: protocol.SingleTag,
		}, "")
	}
	for _, topic := range topics {
		waitFor(t, topic+" has a route", func(ctx context.Context) error { return routed(ctx, namesrv, topic) })
	}
}

// sendTo sends messages with the keys [first, first+count) to the four queues of a topic, and demands
// SEND_OK for each. Unlike Apache's clients, it neither retries nor gives up within seconds.
// properties are names and values in turn.
func sendTo(t *testing.T, broker, topic string, first, count int, properties ...string) (sent []acked) {
	t.Helper()
	conn, err := net.Dial("tcp", broker)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	for n := first; n < first+count; n++ {
		key, id := fmt.Sprint(n), fmt.Sprintf("%032X", n)
		m := message.Message{Body: fmt.Appendf(nil, "%0*d", bodyBytes, n)}
		for pair := range slices.Chunk(append([]string{"KEYS", key, "UNIQ_KEY", id, "WAIT", "true"}, properties...), 2) {
			m.SetProperty(pair[0], pair[1])
		}
		resp, err := harness.Exchange(conn, protocol.NewRequest(protocol.SendMessage, &protocol.SendMessageRequest{
			ProducerGroup: []byte("p"), Topic: []byte(topic), DefaultTopic: []byte("TBW102"), DefaultTopicQueueNums: 4,
			QueueID: int32(n % 4), BornTimestamp: time.Now().UnixMilli(), Properties: m.Properties,
		}, m.Body))
		var h protocol.SendMessageResponse
		if err == nil && resp.ResponseCode() != protocol.Success {
			err = errors.New(describe(resp))
		}
		if err == nil {
			err = resp.DecodeHeader(&h)
		}
		if err != nil {
			t.Fatalf("cannot send message %d of %s: %v", n, topic, err)
		}
		sent = append(sent, acked{int(h.QueueID), h.QueueOffset, id, key})
	}
	return sent
}

// awaitStored pulls a topic of fewer than 32 messages until it has at least count, and returns them all.
func awaitStored(t *testing.T, broker, topic string, count int) (got []received) {
	t.Helper()
	waitFor(t, fmt.Sprintf("%s has %d messages", topic, count), func(ctx context.Context) error {
		got = nil
		for queue := range 4 {
			req := protocol.NewRequest(protocol.PullMessage, nil, nil)
			for name, value := range pullFields("reader", topic, queue, 0) {
				req.AddField(name, value)
			}
			resp, err := exchangeWith(ctx, broker, req)
			if err == nil {
				err = message.EachRecord(resp.Body, func(record []byte) bool {
					var m message.Message
					if err := message.Decode(record, &m); err != nil {
						t.Fatal(err)
					}
					got = append(got, received{queue: queue, offset: m.QueueOffset, key: strings.Join(m.Keys(), " ")})
					return true
				})
			}
			if err != nil {
				return err
			}
		}
		if len(got) < count {
			return fmt.Errorf("it has %+v", got)
		}
		return nil
	})
	return got
}

// awaitBroker waits until the route of a topic has a broker with this id and address.
func awaitBroker(t *testing.T, namesrv, topic string, id int64, address string) {
	t.Helper()
	waitFor(t, fmt.Sprintf("%s is broker %d of %s", address, id, topic), func(ctx context.Context) error {
		resp, err := call(ctx, namesrv, protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: topic})
		if err != nil {
			return err
		}
		var route protocol.TopicRouteData
		if err := errors.Join(resp.Err(), protocol.Unmarshal(resp.Body, &route)); err != nil {
			return err
		}
		if !slices.ContainsFunc(route.BrokerDatas, func(b protocol.BrokerData) bool { return b.BrokerAddrs[id] == address }) {
			return fmt.Errorf("the route has %+v", route.BrokerDatas)
		}
		return nil
	})
}

// awaitCommitted waits until a broker has a group's offsets after the given messages.
func awaitCommitted(t *testing.T, broker, topic, group string, sent []acked) {
	t.Helper()
	last := map[int]int64{}
	for _, s := range sent {
		last[s.queue] = max(last[s.queue], s.offset)
	}
	for queue, offset := range last {
		waitFor(t, fmt.Sprintf("%s has the offsets of %s", broker, group), func(ctx context.Context) error {
			return passed(ctx, broker, topic, group, received{queue: queue, offset: offset})
		})
	}
}

// haStatus returns what mqadmin's command of that name prints, with single spaces between the words.
func haStatus(t *testing.T, namesrv, broker string) string {
	t.Helper()
	var out string
	waitFor(t, "mqadmin has a response", func(context.Context) (err error) { // it waits only seconds for one
		if out, err = mqadminOnce(t, t.TempDir(), "haStatus", "-n", namesrv, "-b", broker); err == nil && !strings.Contains(out, "#MasterAddr") {
			err = errors.New(out)
		}
		return err
	})
	return strings.Join(strings.Fields(out), " ") + " "
}

func wantTexts(t *testing.T, out string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(out, text) {
			t.Errorf("%q is missing in: %s", text, out)
		}
	}
}
