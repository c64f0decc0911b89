//go:build interop

package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aperturerobotics/protobuf-go-lite/types/known/durationpb"
	"github.com/aperturerobotics/protobuf-go-lite/types/known/timestamppb"
	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/test/harness"
)

const grpcQueues = 8

// grpcLoads send one message per call and acknowledge each with a call of its own, as Apache's clients do.
var grpcLoads = []load{
	{name: "4x64-async", kind: sends, flush: asyncFlush, conns: 4, inFlight: 64, batch: 1, share: 0.2},
	{name: "4x64", kind: sends, flush: syncFlush, conns: 4, inFlight: 64, batch: 1, share: 0.2},
	{name: "64x1", kind: sends, flush: syncFlush, conns: 64, inFlight: 1, batch: 1, share: 0.1},
	{name: "receive-async", kind: pulls, flush: asyncFlush, conns: 4, inFlight: 2, batch: 32, share: 0.2},
	{name: "receive", kind: pulls, flush: syncFlush, conns: 4, inFlight: 2, batch: 32, share: 0.2},
}

// grpcClients numbers client ids and consumer groups, and grpcMessages message ids.
var grpcClients, grpcMessages atomic.Int64

// BenchmarkGRPC measures gRPC sends, and receives with their acknowledgements, beside Apache's proxy. The proxy has its
// broker in the same process, which saves it a network hop.
func BenchmarkGRPC(b *testing.B) {
	if *rounds < 1 || *runMessages < 10_000 {
		b.Fatal("-rounds must be at least 1, and -messages at least 10000")
	}
	s := speedRun{results: make(map[series][]result), baselines: func(string) []string { return []string{"Apache"} }}
	s.loads = slices.DeleteFunc(slices.Clone(grpcLoads), func(l load) bool {
		return *speedLoads != "" && !slices.Contains(strings.Split(*speedLoads, ","), l.name)
	})
	if len(s.loads) == 0 {
		b.Fatal("-loads: want 4x64-async, 4x64, 64x1, receive-async or receive")
	}
	servers := grpcServers(b, s.loads)
	for round := range *rounds {
		for _, server := range servers {
			b.Run(fmt.Sprintf("round-%d/%s/%s", round+1, server.name, server.flush), func(b *testing.B) { s.measure(b, server) })
		}
		slices.Reverse(servers)
	}
	s.print(b)
}

func grpcServers(b *testing.B, loads []load) (servers []speedServer) {
	p, script := buildPrograms(b), ""
	if *speedApache {
		script = apacheScript(b)
	}
	apache := map[flushMode]*runningServer{}
	for _, flush := range []flushMode{asyncFlush, syncFlush} {
		if len(loadsWith(flush, loads)) == 0 {
			continue
		}
		for _, each := range p.builds(b) {
			servers = append(servers, speedServer{each.name, overGRPC, flush, 1, each.grpcStarter(flush)})
		}
		if script != "" {
			namesrv := freeAddress(b)
			p.startSluice(b, namesrv, fmt.Sprintf("roles: [namesrv]\nnamesrv: {listen: %q}", namesrv))
			s := startApacheWithGRPC(b, script, namesrv, freeAddress(b), "flushDiskType="+strings.ToUpper(string(flush))+"_FLUSH")
			apache[flush] = &s
			servers = append(servers, speedServer{"Apache", overGRPC, flush, 0.5, resumer(s)})
		}
	}
	if len(apache) > 0 {
		warmUpAndSuspend(b, apache, overGRPC, loads)
	}
	return servers
}

func (s build) grpcStarter(flush flushMode) func(*testing.B) runningServer {
	const config = `data: data
roles: [namesrv, broker]
namesrv: {listen: %[1]q}
broker: {listen: %q, namesrv: [%[1]q], vip_channel: false, flush: %[3]s}
grpc: {listen: %q}`
	return func(b *testing.B) runningServer {
		r := runningServer{address: freeAddress(b), grpcAddress: freeAddress(b)}
		r.process = s.start(b, r.grpcAddress, fmt.Sprintf(config, freeAddress(b), r.address, flush, r.grpcAddress), "sluice", "run")
		return r
	}
}

// administer sends a request to a broker's remoting port.
func administer(b *testing.B, s *runningServer, code protocol.RequestCode, header protocol.Header) {
	ctx, cancel := context.WithTimeout(b.Context(), harness.Patience)
	defer cancel()
	response, err := harness.Ask(ctx, s.address, code, header)
	must(b, err)
	must(b, response.Err())
}

func checkStatus(method string, status *rmqv2.Status) error {
	if status.GetCode() != rmqv2.Code_OK {
		return fmt.Errorf("%s: status %d: %s", method, status.GetCode(), status.GetMessage())
	}
	return nil
}

// A grpcRun is one application of a load.
type grpcRun struct {
	load
	topic, group *rmqv2.Resource
	messages     int64
	started      atomic.Int64 // sends
	completed    atomic.Int64 // sends or acknowledgements
}

// A grpcWorker is a connection of a run.
type grpcWorker struct {
	*grpcRun
	*grpcConn
	latencies []time.Duration // of sends or receives
}

func (l load) sendOverGRPC(b *testing.B, s *runningServer, messages int) result {
	r := &grpcRun{load: l, topic: &rmqv2.Resource{Name: l.target(s).Topic}, messages: int64(messages)}
	if s.stored == 0 {
		administer(b, s, protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{
			Topic: r.topic.Name, DefaultTopic: "TBW102", ReadQueueNums: grpcQueues, WriteQueueNums: grpcQueues,
			Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
		})
	}
	s.stored += messages
	return r.measure(b, s, (*grpcWorker).send, &rmqv2.Settings{
		ClientType: rmqv2.ClientType_PRODUCER.Enum(), PubSub: &rmqv2.Settings_Publishing{Publishing: &rmqv2.Publishing{Topics: []*rmqv2.Resource{r.topic}}},
	})
}

// receiveOverGRPC consumes the round's topic from its start with a new group. 0 messages means a tenth of the load.
func (l load) receiveOverGRPC(b *testing.B, s *runningServer, messages int) result {
	if messages == 0 {
		messages = l.messages(0.1)
	}
	r := &grpcRun{load: l, topic: &rmqv2.Resource{Name: l.target(s).Topic}, messages: int64(messages)}
	r.group = &rmqv2.Resource{Name: fmt.Sprint("group-", grpcClients.Add(1))}
	createGroup(b, s, r.group.Name)
	for queue := range int32(grpcQueues) {
		administer(b, s, protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequest{ConsumerGroup: r.group.Name, Topic: r.topic.Name, QueueID: queue})
	}
	return r.measure(b, s, (*grpcWorker).receive, &rmqv2.Settings{
		ClientType: rmqv2.ClientType_SIMPLE_CONSUMER.Enum(),
		PubSub: &rmqv2.Settings_Subscription{Subscription: &rmqv2.Subscription{
			Group: r.group, Subscriptions: []*rmqv2.SubscriptionEntry{{Topic: r.topic, Expression: allTags}},
		}},
	})
}

func createGroup(b *testing.B, s *runningServer, name string) {
	body := fmt.Appendf(nil, `{"groupName": %q}`, name)
	must(b, harness.Connected(b.Context(), func(c *remoting.Client) error {
		ctx, cancel := context.WithTimeout(b.Context(), harness.Patience)
		defer cancel()
		response, err := c.Call(ctx, s.address, protocol.NewRequest(protocol.UpdateAndCreateSubscriptionGroup, nil, body))
		if err != nil {
			return err
		}
		return response.Err()
	}))
}

var allTags = &rmqv2.FilterExpression{Type: rmqv2.FilterType_TAG, Expression: "*"}

// measure connects the workers, and times them until all messages are complete. Each call of begin starts a sequence of calls.
func (r *grpcRun) measure(b *testing.B, s *runningServer, begin func(*grpcWorker) error, settings *rmqv2.Settings) result {
	workers := make([]*grpcWorker, r.conns)
	for i := range workers {
		conn, err := dialGRPC(s.grpcAddress, fmt.Sprint("bench@", grpcClients.Add(1)))
		must(b, err)
		workers[i] = &grpcWorker{grpcRun: r, grpcConn: conn}
		must(b, workers[i].exchangeSettings(settings))
	}
	var running errgroup.Group
	generator := process(os.Getpid())
	began, cpu := time.Now(), generator.cpuTime(b)
	for _, w := range workers {
		running.Go(func() error {
			defer func() { // ends the other workers' long polls
				for _, other := range workers {
					_ = other.conn.Close()
				}
			}()
			for range r.inFlight {
				if err := begin(w); err != nil {
					return err
				}
			}
			if err := w.run(func() bool { return r.completed.Load() >= r.messages }); !errors.Is(err, net.ErrClosed) {
				return err
			}
			return nil
		})
	}
	must(b, running.Wait())
	took, completed := time.Since(began), float64(r.completed.Load())
	b.ReportMetric(float64((generator.cpuTime(b)-cpu).Microseconds())/completed, r.name+"-generator-"+cpuCost)
	var latencies []time.Duration
	for _, w := range workers {
		latencies = append(latencies, w.latencies...)
	}
	slices.Sort(latencies)
	return result{
		rate: completed / took.Seconds(),
		p50:  float64(latencies[len(latencies)/2].Microseconds()), p99: float64(latencies[len(latencies)*99/100].Microseconds()),
	}
}

func (w *grpcWorker) exchangeSettings(settings *rmqv2.Settings) error {
	settings.RequestTimeout = durationpb.New(harness.Patience)
	answered := false
	err := w.call("Telemetry", &rmqv2.TelemetryCommand{Command: &rmqv2.TelemetryCommand_Settings{Settings: settings}}, func(messages [][]byte) error {
		var response rmqv2.TelemetryCommand
		answered = true
		return errors.Join(response.UnmarshalVT(messages[0]), checkStatus("Telemetry", response.Status))
	})
	return errors.Join(err, w.run(func() bool { return answered }))
}

var grpcBody = make([]byte, bodyBytes)

// send sends a message, and the next one after its response.
func (w *grpcWorker) send() error {
	n, began := w.started.Add(1), time.Now()
	if n > w.messages {
		return nil
	}
	request := &rmqv2.SendMessageRequest{Messages: []*rmqv2.Message{{Topic: w.topic, Body: grpcBody, SystemProperties: &rmqv2.SystemProperties{
		MessageId: fmt.Sprintf("01%032X", grpcMessages.Add(1)), MessageType: rmqv2.MessageType_NORMAL, BodyEncoding: rmqv2.Encoding_IDENTITY,
		BornTimestamp: timestamppb.New(began), BornHost: "bench", QueueId: int32(n % grpcQueues),
	}}}}
	return w.call("SendMessage", request, func(messages [][]byte) error {
		var response rmqv2.SendMessageResponse
		if err := errors.Join(response.UnmarshalVT(messages[0]), checkStatus("SendMessage", response.Status)); err != nil {
			return err
		}
		w.latencies = append(w.latencies, time.Since(began))
		w.completed.Add(1)
		return w.send()
	})
}

// receive receives a batch from all queues, and the next one after its messages are acknowledged.
func (w *grpcWorker) receive() error {
	request, began := &rmqv2.ReceiveMessageRequest{
		Group: w.group, MessageQueue: &rmqv2.MessageQueue{Topic: w.topic, Id: -1, Broker: &rmqv2.Broker{Name: "broker-a"}}, FilterExpression: allTags,
		BatchSize: int32(w.batch), InvisibleDuration: durationpb.New(6 * time.Hour), LongPollingTimeout: durationpb.New(5 * time.Second),
	}, time.Now()
	return w.call("ReceiveMessage", request, func(messages [][]byte) error {
		w.latencies = append(w.latencies, time.Since(began))
		unacknowledged := new(int)
		for _, encoded := range messages {
			var response rmqv2.ReceiveMessageResponse
			err := response.UnmarshalVT(encoded)
			if m := response.GetMessage(); m != nil {
				err = errors.Join(err, w.acknowledge(m, unacknowledged))
			} else if status := response.GetStatus(); status != nil && status.Code != rmqv2.Code_MESSAGE_NOT_FOUND {
				err = errors.Join(err, checkStatus("ReceiveMessage", status))
			}
			if err != nil {
				return err
			}
		}
		if *unacknowledged == 0 {
			return w.receive()
		}
		return nil
	})
}

// acknowledge counts a message in unacknowledged until the response. The last response of a batch starts the next receive.
func (w *grpcWorker) acknowledge(m *rmqv2.Message, unacknowledged *int) error {
	if len(m.Body) != bodyBytes {
		return fmt.Errorf("received a body of %d bytes, want %d", len(m.Body), bodyBytes)
	}
	*unacknowledged++
	entry := &rmqv2.AckMessageEntry{MessageId: m.SystemProperties.GetMessageId(), ReceiptHandle: m.SystemProperties.GetReceiptHandle()}
	return w.call("AckMessage", &rmqv2.AckMessageRequest{Group: w.group, Topic: w.topic, Entries: []*rmqv2.AckMessageEntry{entry}}, func(messages [][]byte) error {
		var response rmqv2.AckMessageResponse
		if err := errors.Join(response.UnmarshalVT(messages[0]), checkStatus("AckMessage", response.Status)); err != nil {
			return err
		}
		w.completed.Add(1)
		if *unacknowledged--; *unacknowledged == 0 {
			return w.receive()
		}
		return nil
	})
}
