//go:build interop

package interop

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	sdk "github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

type grpcScenarios map[string]func(grpcScenario)

// grpcCommonScenarios run at a broker and at a sidecar.
var grpcCommonScenarios = grpcScenarios{
	"normal":       grpcScenario.normal,
	"filters":      grpcScenario.filters,
	"invisibility": grpcScenario.invisibility,
	"delay":        grpcScenario.delay,
	"transactions": grpcScenario.transactions,
	"priority":     grpcScenario.priority,
	"retries":      grpcScenario.retries,
	"fifo":         grpcScenario.fifo,
	"remoting":     grpcScenario.fromRemoting,
}

// TestGRPCClients runs Apache's gRPC clients against Sluice. They have their default settings, apart from the request timeout.
func TestGRPCClients(t *testing.T) {
	t.Parallel()
	drivers := startGRPCDrivers(t)
	broker, pair, edge := startGRPCCluster(t)
	withRules := startGRPCWithAccessRules(t)
	var running sync.WaitGroup
	for _, d := range drivers {
		grpcCommonScenarios.start(t, &running, d, "broker", broker)
		grpcCommonScenarios.start(t, &running, d, "sidecar", edge)
		grpcScenarios{"recall": grpcScenario.recall}.start(t, &running, d, "broker", broker)
		grpcScenarios{"all-queues": grpcScenario.allQueues}.start(t, &running, d, "two-brokers", pair)
		grpcScenarios{"access": grpcScenario.access}.start(t, &running, d, "broker", withRules)
	}
	running.Wait()
}

func startGRPCDrivers(t *testing.T) (drivers []*grpcDriver) {
	t.Helper()
	for _, client := range grpcSDKs {
		go func() { _, _ = client.install() }() // startGRPCDriver waits for it, and reports its error
	}
	for language := range grpcSDKs {
		drivers = append(drivers, startGRPCDriver(t, language))
	}
	return drivers
}

// start runs the scenarios as concurrent subtests. They mostly wait, so -parallel does not limit them.
func (all grpcScenarios) start(t *testing.T, running *sync.WaitGroup, d *grpcDriver, serverName string, server *grpcServer) {
	for name, scenario := range all {
		name = d.language + "-" + serverName + "-" + name
		running.Go(func() {
			t.Run(name, func(t *testing.T) { scenario(grpcScenario{t: t, driver: d, server: server, topic: name}) })
		})
	}
}

// A grpcScenario is one SDK at one server, with a topic of its own.
type grpcScenario struct {
	t      *testing.T
	driver *grpcDriver
	server *grpcServer
	topic  string
}

func (s grpcScenario) createTopic(messageType string, queues int) {
	s.t.Helper()
	s.server.createTopic(s.t, s.topic, messageType, queues)
}

// tryOpen starts a client of the scenario's topic.
func (s grpcScenario) tryOpen(c driverCommand, callback func(grpcMessage) string) (grpcClient, error) {
	c.Endpoint, c.User, c.Password, c.Topic = s.server.endpoint, s.server.user, s.server.password, s.topic
	if c.Filter == "" {
		c.Filter = "*"
	}
	return s.driver.open(s.t, c, callback)
}

func (s grpcScenario) open(c driverCommand, callback func(grpcMessage) string) grpcClient {
	s.t.Helper()
	client, err := s.tryOpen(c, callback)
	if err != nil {
		s.t.Fatalf("cannot start the %s client: %v", c.Op, err)
	}
	return client
}

func (s grpcScenario) producer() grpcClient {
	s.t.Helper()
	return s.open(driverCommand{Op: "producer"}, nil)
}

// simpleConsumer starts a member of a group that nobody has created. As at Apache's broker, the group also gets the
// earlier messages, because its queues are small enough to be in memory from their start.
func (s grpcScenario) simpleConsumer() grpcClient {
	s.t.Helper()
	return s.filteringConsumer(driverCommand{Group: s.topic})
}

func (s grpcScenario) filteringConsumer(c driverCommand) grpcClient {
	s.t.Helper()
	c.Op, c.Seconds = "simple", 1
	return s.open(c, nil)
}

// pushGroup returns the settings of a group that delivers a message three times, a second apart.
func (s grpcScenario) pushGroup() protocol.SubscriptionGroupConfig {
	config := protocol.NewSubscriptionGroupConfig(s.topic + "-push")
	config.RetryMaxTimes = 2
	config.GroupRetryPolicy = &protocol.GroupRetryPolicy{
		Type: protocol.RetryCustomized, CustomizedRetryPolicy: &protocol.CustomizedRetryPolicy{Next: []int64{1000, 1000, 1000}},
	}
	return config
}

// pushConsumer starts a consumer that fails as many attempts of each message as failures has for its id. It returns the deliveries.
func (s grpcScenario) pushConsumer(config protocol.SubscriptionGroupConfig, failures map[string]int) <-chan grpcMessage {
	s.t.Helper()
	s.server.createGroup(s.t, config)
	deliveries := make(chan grpcMessage, 1000)
	var mu sync.Mutex
	attempts := map[string]int{} // Python's Attempt leaves out the local retries of an ordered group
	s.open(driverCommand{Op: "push", Group: config.GroupName}, func(m grpcMessage) string {
		mu.Lock()
		defer mu.Unlock()
		deliveries <- m
		if attempts[m.ID]++; attempts[m.ID] <= failures[m.ID] {
			return consumeFailure
		}
		return consumeSuccess
	})
	return deliveries
}

// take waits for count messages, and returns them with any others that have arrived.
func (s grpcScenario) take(messages <-chan grpcMessage, count int) (got []grpcMessage) {
	s.t.Helper()
	for limit := time.After(grpcWaitLimit); len(got) < count || len(messages) > 0; {
		select {
		case m := <-messages:
			got = append(got, m)
		case <-limit:
			s.t.Fatalf("got %d of %d messages: %.200v", len(got), count, got)
		}
	}
	return got
}

// messages returns count messages for the topic, with the tags A, B and C in turn.
func (s grpcScenario) messages(count int) (messages []grpcMessage) {
	for n := range count {
		messages = append(messages, grpcMessage{
			Topic: s.topic, Body: string(body(n)), Tag: string("ABC"[n%3]), Keys: []string{fmt.Sprint("key-", n), "shared"},
			Properties: map[string]string{"number": strconv.Itoa(n), "größe": "中"},
		})
	}
	return messages
}

// checkSame demands that got has each wanted message once and unchanged, and no other. Servers may add properties.
func (s grpcScenario) checkSame(got, want []grpcMessage) {
	s.t.Helper()
	describe := func(messages []grpcMessage) (lines []string) {
		for _, m := range messages {
			lines = append(lines, fmt.Sprintf("id %s, topic %s, body %s, tag %s, keys %q, number %s, größe %s, message group %q, corrupted %t",
				m.ID, m.Topic, digest([]byte(m.Body)), m.Tag, m.Keys, m.Properties["number"], m.Properties["größe"], m.MessageGroup, m.Corrupted))
		}
		slices.Sort(lines)
		return lines
	}
	if got, want := describe(got), describe(want); !slices.Equal(got, want) {
		s.t.Fatalf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// checkStored demands that remoting consumers read exactly these messages, also at a sidecar's upstream.
func (s grpcScenario) checkStored(want []grpcMessage) {
	s.t.Helper()
	for server := s.server; server != nil; server = server.upstream {
		s.checkSame(flatten(server.stored(s.t, s.topic, len(want))), want)
	}
}

// checkDeadLetter demands that m is the only dead letter of the group.
func (s grpcScenario) checkDeadLetter(group string, m grpcMessage) {
	s.t.Helper()
	m.Topic = "%DLQ%" + group
	s.checkSame(flatten(s.server.stored(s.t, m.Topic, 1)), []grpcMessage{m})
}

// normal: messages reach gRPC and remoting consumers unchanged, and both clients stop cleanly.
func (s grpcScenario) normal() {
	s.createTopic("", 4)
	messages := s.messages(8)
	messages[7].Body = strings.Repeat("larger than an HTTP/2 window ", 5000)
	producer, consumer := s.producer(), s.simpleConsumer()
	sent := producer.send(messages...)
	got := consumer.consume(len(sent))
	s.checkSame(got, sent)
	for _, m := range got {
		if m.Attempt != 1 {
			s.t.Errorf("the first delivery of %s has the attempt %d", m.ID, m.Attempt)
		}
	}
	s.checkStored(sent)
	producer.do(driverCommand{Op: "close"})
	consumer.do(driverCommand{Op: "close"})
}

// filters: the last message of the only queue matches both filters, so every other one has been judged before it.
func (s grpcScenario) filters() {
	s.createTopic("", 1)
	sent := s.producer().send(s.messages(6)...)
	byTag := s.filteringConsumer(driverCommand{Group: s.topic + "-tag", Filter: "A || C"})
	s.checkSame(byTag.consume(4), []grpcMessage{sent[0], sent[2], sent[3], sent[5]})
	bySQL := s.filteringConsumer(driverCommand{Group: s.topic + "-sql", Filter: "number >= 2 AND TAGS IN ('B', 'C')", SQL: true})
	s.checkSame(bySQL.consume(3), []grpcMessage{sent[2], sent[4], sent[5]})
}

// invisibility: a message returns after its changed invisible time, unless it is acknowledged with the new receipt handle.
func (s grpcScenario) invisibility() {
	const seconds = 15
	s.createTopic("", 1)
	sent, consumer := s.producer().send(s.messages(2)...), s.simpleConsumer()
	s.checkSame(consumer.receive(2, 32), sent)
	consumer.do(driverCommand{Op: "invisible", Handle: sent[0].ID, Seconds: seconds})
	consumer.do(driverCommand{Op: "ack", Handle: sent[0].ID})
	changed := time.Now()
	consumer.do(driverCommand{Op: "invisible", Handle: sent[1].ID, Seconds: seconds})
	again := consumer.consume(1)
	s.checkSame(again, sent[1:])
	if took := time.Since(changed); took < seconds*time.Second-time.Millisecond || again[0].Attempt != 2 {
		s.t.Errorf("the message returned after %v with the attempt %d, want %d s and 2", took, again[0].Attempt, seconds)
	}
}

// inSeconds returns a delivery time that every SDK can send.
func inSeconds(seconds int64) int64 { return (time.Now().Unix() + 1 + seconds) * 1000 }

// delay: a message arrives with its delivery time, and not before it.
func (s grpcScenario) delay() {
	s.createTopic("", 1)
	m := s.messages(1)[0]
	producer, consumer := s.producer(), s.simpleConsumer()
	m.DeliverAt = inSeconds(5)
	sent := producer.send(m)
	got := consumer.consume(1)
	if early := time.Until(time.UnixMilli(m.DeliverAt)); early > 0 {
		s.t.Errorf("the message arrived %v early", early)
	}
	s.checkSame(got, sent)
	if got[0].DeliverAt != m.DeliverAt {
		s.t.Errorf("the delivery time is %d, want %d", got[0].DeliverAt, m.DeliverAt)
	}
	s.checkStored(sent)
}

// recall: a recalled message has not arrived when one with a later delivery time does.
func (s grpcScenario) recall() {
	s.createTopic("DELAY", 1)
	messages := s.messages(2)
	producer, consumer := s.producer(), s.simpleConsumer()
	messages[0].DeliverAt = inSeconds(15)
	messages[1].DeliverAt = messages[0].DeliverAt + 1000
	receipt := producer.do(driverCommand{Op: "send", Message: messages[0]})
	if id := producer.do(driverCommand{Op: "recall", Topic: s.topic, Handle: receipt.Handle}).MessageID; id != receipt.MessageID {
		s.t.Errorf("recalled %q, want %q", id, receipt.MessageID)
	}
	kept := producer.send(messages[1])
	s.checkSame(consumer.consume(1), kept)
	s.checkStored(kept)
}

// transactions: a message arrives only if its producer commits it, by itself or in response to a check.
func (s grpcScenario) transactions() {
	const rolledBack, committed, checkedRollback, checkedCommit = 0, 1, 2, 3
	s.createTopic("", 1)
	messages := s.messages(4)
	var rollbackDone atomic.Bool
	checks := map[string]chan grpcMessage{messages[checkedRollback].Body: make(chan grpcMessage, 200), messages[checkedCommit].Body: make(chan grpcMessage, 200)}
	results := map[string]string{messages[checkedRollback].Body: resolutionRollback, messages[checkedCommit].Body: resolutionCommit}
	rolledBackBody := messages[rolledBack].Body
	producer := s.open(driverCommand{Op: "producer"}, func(m grpcMessage) string {
		if result, ok := results[m.Body]; ok {
			checks[m.Body] <- m
			return result
		}
		if m.Body == rolledBackBody && rollbackDone.Load() {
			return resolutionCommit // delivers the message if the server has ignored the rollback
		}
		return resolutionUnknown
	})
	prepare := func(n int) string {
		messages[n].ID = producer.do(driverCommand{Op: "prepare", Message: messages[n]}).MessageID
		return messages[n].ID
	}
	producer.do(driverCommand{Op: "rollback", Handle: prepare(rolledBack)})
	prepare(committed)
	s.checkStored(nil)
	rollbackDone.Store(true)
	producer.do(driverCommand{Op: "commit", Handle: messages[committed].ID})
	prepare(checkedRollback)
	prepare(checkedCommit)
	for _, m := range messages[checkedRollback:] {
		s.checkSame(s.take(checks[m.Body], 1)[:1], []grpcMessage{m})
	}
	want := []grpcMessage{messages[committed], messages[checkedCommit]}
	s.checkSame(s.simpleConsumer().consume(2), want)
	s.checkStored(want)
}

// priority: waiting messages arrive from the highest priority down.
func (s grpcScenario) priority() {
	s.createTopic("PRIORITY", 5)
	messages := s.messages(4)
	for n, priority := range []int{2, 4, 1, 3} { // Node.js rejects 0 for a priority topic
		messages[n].Priority = &priority
	}
	sent := s.producer().send(messages...)
	s.checkStored(sent)
	got := s.simpleConsumer().receive(4, 1)
	s.checkSame(got, sent)
	for n, m := range got {
		if want := sent[[]int{1, 3, 0, 2}[n]]; m.ID != want.ID || m.Priority == nil || *m.Priority != *want.Priority {
			s.t.Errorf("delivery %d is %+v, want %s with the priority %d", n, m, want.ID, *want.Priority)
		}
	}
}

// retries: a push consumer gets a failed message again, until the group's limit makes it a dead letter.
func (s grpcScenario) retries() {
	s.createTopic("", 2)
	group := s.pushGroup()
	sent := s.producer().send(s.messages(3)...)
	deliveries := s.pushConsumer(group, map[string]int{sent[1].ID: 1, sent[2].ID: 100})
	s.checkDeadLetter(group.GroupName, sent[2])
	got := s.take(deliveries, 6)
	s.checkSame(got, []grpcMessage{sent[0], sent[1], sent[1], sent[2], sent[2], sent[2]})
	attempts := map[string]int{}
	for _, m := range got {
		if attempts[m.ID]++; m.Attempt != attempts[m.ID] {
			s.t.Errorf("delivery %d of %s has the attempt %d", attempts[m.ID], m.ID, m.Attempt)
		}
	}
}

// fifo: an ordered group gets each message group in order, also across a retry and a dead letter. There are more messages
// than one receive returns, so the server must have accepted the earlier ones' acknowledgements.
func (s grpcScenario) fifo() {
	const retried, dead = 2, 5
	s.createTopic("FIFO", 2)
	group, messages := s.pushGroup(), s.messages(40)
	group.ConsumeMessageOrderly = true
	for n := range messages {
		messages[n].MessageGroup = fmt.Sprint("order-", max(n%16-13, 0))
	}
	sent := s.producer().send(messages...)
	s.checkStored(sent)
	deliveries := s.pushConsumer(group, map[string]int{sent[retried].ID: 1, sent[dead].ID: 100})
	s.checkDeadLetter(group.GroupName, sent[dead])
	want := slices.Concat(sent[:retried+1], sent[retried:dead+1], sent[dead:dead+1], sent[dead:])
	got := s.take(deliveries, len(want))
	s.checkSame(got, want)
	order := func(messages []grpcMessage) map[string]string {
		numbers := map[string]string{}
		for _, m := range messages {
			numbers[m.MessageGroup] += " " + m.Properties["number"]
		}
		return numbers
	}
	if !maps.Equal(order(got), order(want)) {
		s.t.Errorf("the order is %v, want %v", order(got), order(want))
	}
}

// fromRemoting: a gRPC consumer reads what a remoting producer has sent, plain and in each compression.
func (s grpcScenario) fromRemoting() {
	s.createTopic("", 2)
	sent := s.messages(4)
	for n, compression := range []message.SysFlag{0, message.CompressionZlib, message.CompressionLZ4, message.CompressionZstd} {
		m := &sent[n]
		if n > 0 {
			m.Body = strings.Repeat(m.Body, 1000) // above the producer's threshold for compression
		}
		producer, err := s.server.remoting.NewProducer(sdk.ProducerOptions{Group: fmt.Sprint(s.topic, n), Compression: compression, Timeout: grpcRequestTimeout})
		if err != nil {
			s.t.Fatal(err)
		}
		result, err := producer.Send(s.t.Context(), sdk.NewMessage(m.Topic, []byte(m.Body), sdk.WithTag(m.Tag), sdk.WithKeys(m.Keys...),
			sdk.WithProperty("number", m.Properties["number"]), sdk.WithProperty("größe", m.Properties["größe"])))
		producer.Close(s.t.Context())
		if err != nil {
			s.t.Fatal(err)
		}
		m.ID = result.MessageID
	}
	s.checkSame(s.simpleConsumer().consume(len(sent)), sent)
}

// allQueues: clients that know one broker's address write to and read from the queues of both.
func (s grpcScenario) allQueues() {
	const queuesPerBroker = 2
	s.createTopic("", queuesPerBroker)
	sent := s.producer().send(s.messages(16)...)
	stored := s.server.stored(s.t, s.topic, len(sent))
	s.checkSame(flatten(stored), sent)
	if len(stored) != queuesPerBroker*len(s.server.brokers) {
		s.t.Errorf("only the queues %v have messages", slices.Collect(maps.Keys(stored)))
	}
	deliveries := s.pushConsumer(s.pushGroup(), nil)
	s.checkSame(s.simpleConsumer().consume(len(sent)), sent)
	s.checkSame(s.take(deliveries, len(sent)), sent)
}

// access: a user with the right password can do what the rules allow, and nothing else.
func (s grpcScenario) access() {
	const unauthorized, forbidden = "40100", "40300"
	checkRejected := func(what string, err error, codes ...string) {
		s.t.Helper()
		if err == nil || !slices.ContainsFunc(codes, func(code string) bool { return strings.Contains(err.Error(), code) }) {
			s.t.Errorf("%s: got the error %v, want a status of %v", what, err, codes)
		}
	}
	name := s.topic
	s.topic = "allowed-" + name
	s.createTopic("", 1)
	producer := s.producer()
	sent := producer.send(s.messages(1)...)
	s.checkSame(s.simpleConsumer().consume(1), sent)

	for _, prefix := range []string{"secret-", "readonly-"} {
		other := s
		other.topic = prefix + name
		other.createTopic("", 1)
		_, err := producer.try(driverCommand{Op: "send", Message: other.messages(1)[0]})
		checkRejected("send to "+other.topic, err, unauthorized, forbidden)
		other.checkStored(nil)
	}

	wrong := *s.server
	s.server, wrong.password = &wrong, "wrong"
	producer, err := s.tryOpen(driverCommand{Op: "producer"}, nil)
	if err == nil {
		_, err = producer.try(driverCommand{Op: "send", Message: s.messages(1)[0]})
	}
	checkRejected("wrong password", err, unauthorized)
	s.checkStored(sent)
}
