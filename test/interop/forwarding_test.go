//go:build interop

package interop

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	rocketmq "github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
	rocketdriver "github.com/sluicemq/sluice/upstream/rocketmq"
)

// An apacheUpstream is Apache's broker with a client that configures and reads it directly.
type apacheUpstream struct {
	namesrv string
	broker  string // address
	client  *rocketmq.Client
	signer  *signature.Signer
	topics  int // created so far
}

func startApacheUpstream(t *testing.T, release string, settings ...string) *apacheUpstream {
	t.Helper()
	a := &apacheUpstream{namesrv: startApacheAt(t, release, t.TempDir(), settings...).namesrv}
	a.signer = signature.NewSigner(signature.Credentials{AccessKey: "edge", SecretKey: "edge-secret"})
	a.client = a.connect(t, a.namesrv)
	route, err := a.client.Route(t.Context(), rocketmq.DefaultTopic)
	if err != nil {
		t.Fatal(err)
	}
	a.broker, _ = route.Master("broker-a")
	return a
}

// startProxy starts Apache's proxy and returns its remoting address, which also serves routes.
func (a *apacheUpstream) startProxy(t *testing.T) string {
	t.Helper()
	dir, port := t.TempDir(), harness.FreePort(t)
	p := start(t, "apache-proxy", dir, nil, program(t, java), "proxy", filepath.Join(dir, "proxy"), strconv.Itoa(port), a.namesrv)
	if err := p.awaitText(bootTime, "boot success"); err != nil {
		t.Fatal(err)
	}
	return loopback(port)
}

func runUntilCleanup(t *testing.T, run func(context.Context) error) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func (a *apacheUpstream) connect(t *testing.T, namesrv string) *rocketmq.Client {
	t.Helper()
	c, err := rocketmq.New(rocketmq.Options{NameServers: []string{namesrv}, Signer: a.signer, CallTimeout: bootTime})
	if err != nil {
		t.Fatal(err)
	}
	runUntilCleanup(t, c.Run)
	return c
}

// set changes a setting of the running broker until the test ends.
func (a *apacheUpstream) set(t *testing.T, key, value, original string) (restore func()) {
	t.Helper()
	update := func(value string) {
		request := protocol.NewRequest(protocol.UpdateBrokerConfig, nil, []byte(key+"="+value+"\n"))
		if _, err := a.client.CallOK(context.Background(), a.broker, request); err != nil {
			t.Error(err)
		}
	}
	update(value)
	restore = func() { update(original) }
	t.Cleanup(restore)
	return restore
}

// A forwarding is a new sender and a new upstream topic with one queue.
type forwarding struct {
	*rocketdriver.Driver
	apache  *apacheUpstream
	queue   protocol.MessageQueue
	create  *protocol.CreateTopicRequest
	namesrv string
	next    int64 // queue offset of the next message
}

// forwardTo creates a topic of the given type, or of none, and a sender that reaches it through namesrv.
func (a *apacheUpstream) forwardTo(t *testing.T, namesrv, topicType string) *forwarding {
	t.Helper()
	a.topics++
	h := &protocol.CreateTopicRequest{Topic: fmt.Sprintf("Forwarded-%d", a.topics), DefaultTopic: rocketmq.DefaultTopic,
		ReadQueueNums: 1, WriteQueueNums: 1, Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: "SINGLE_TAG"}
	if topicType != "" {
		h.Attributes = "+message.type=" + topicType
	}
	if _, err := a.client.CallOK(t.Context(), a.broker, protocol.NewRequest(protocol.UpdateAndCreateTopic, h, nil)); err != nil {
		t.Fatal(err)
	}
	if err := eventually(bootTime, func(ctx context.Context) error { return routed(ctx, a.namesrv, h.Topic) }); err != nil {
		t.Fatal(err)
	}
	return &forwarding{Driver: a.sender(t, namesrv), apache: a, create: h, namesrv: namesrv, queue: protocol.MessageQueue{Topic: h.Topic, BrokerName: "broker-a"}}
}

func (a *apacheUpstream) sender(t *testing.T, namesrv string) *rocketdriver.Driver {
	t.Helper()
	s, err := rocketdriver.New(rocketdriver.Options{NameServers: []string{namesrv}, Signer: a.signer, Timeout: bootTime})
	if err != nil {
		t.Fatal(err)
	}
	runUntilCleanup(t, s.Run)
	return s
}

// message returns the next message of the local queue. properties are pairs of name and value.
func (f *forwarding) message(body string, properties ...string) message.Message {
	m := message.Message{Topic: f.queue.Topic, Body: []byte(body), QueueOffset: f.next, StoreTimestamp: time.Now().UnixMilli()}
	m.SetProperty(message.PropertyUniqueKey, fmt.Sprintf("%032X", f.next))
	for pair := range slices.Chunk(properties, 2) {
		m.SetProperty(pair[0], pair[1])
	}
	f.next++
	return m
}

func (f *forwarding) delayed(body string, due time.Time) message.Message {
	return f.message(body, message.PropertyTimerDeliverMillis, strconv.FormatInt(due.UnixMilli(), 10))
}

func (f *forwarding) batch(ms ...message.Message) forward.Batch {
	return forward.Batch{Source: forward.Source{Topic: f.queue.Topic}, Messages: ms}
}

func (f *forwarding) send(t *testing.T, ms ...message.Message) {
	t.Helper()
	if n, err := forwardtest.Send(t.Context(), f, f.batch(ms...)); n != len(ms) || err != nil {
		t.Fatalf("accepted %d of %d: %v", n, len(ms), err)
	}
}

// expectRejected sends m and requires a rejection with the given NotBefore.
func (f *forwarding) expectRejected(t *testing.T, m message.Message, notBefore time.Time) {
	t.Helper()
	n, err := forwardtest.Send(t.Context(), f, f.batch(m))
	if rejected, ok := errors.AsType[*forward.RejectedError](err); n != 0 || !ok || !rejected.NotBefore.Equal(notBefore) {
		t.Fatalf("accepted %d: %#v; want a rejection with NotBefore %s", n, err, notBefore)
	}
}

func (f *forwarding) expectTransient(t *testing.T, ms []message.Message, cause string) {
	t.Helper()
	n, err := forwardtest.Send(t.Context(), f, f.batch(ms...))
	if n != 0 || !errors.Is(err, forward.ErrUnavailable) || !strings.Contains(err.Error(), cause) || f.Stats().Rejected != 0 {
		t.Fatalf("accepted %d: %v; want a transient error with %q", n, err, cause)
	}
}

// expectStored waits until the upstream queue holds want and nothing else, with the same bodies and properties.
func (f *forwarding) expectStored(t *testing.T, want ...message.Message) []*message.Message {
	t.Helper()
	var got []*message.Message
	err := eventually(bootTime, func(ctx context.Context) error {
		for {
			r, err := f.apache.client.Pull(ctx, rocketmq.PullRequest{Queue: f.queue, Group: "reader", Offset: int64(len(got))})
			got = append(got, r.Messages...)
			switch {
			case err != nil:
				return err
			case len(r.Messages) > 0:
			case len(got) < len(want):
				return fmt.Errorf("%d of %d messages are stored", len(got), len(want))
			default:
				return nil
			}
		}
	})
	if err != nil || len(got) != len(want) {
		t.Fatalf("%d messages are stored, want %d: %v", len(got), len(want), err)
	}
	for i, m := range got {
		sent, stored := message.ParseProperties(want[i].Properties), message.ParseProperties(m.Properties)
		maps.DeleteFunc(stored, func(name, _ string) bool {
			_, wasSent := sent[name]
			typed := name == message.PropertyShardingKey || name == message.PropertyDelay || name == message.PropertyTransactionPrepared
			return !wasSent && !typed // added by the sender or the broker
		})
		if !bytes.Equal(m.Body, want[i].Body) || !maps.Equal(stored, sent) {
			t.Errorf("message %d is stored as %.20q %v, want %.20q %v", i, m.Body, stored, want[i].Body, sent)
		}
	}
	return got
}

func inFuture(d time.Duration) time.Time { return time.UnixMilli(time.Now().Add(d).UnixMilli()) }

// The responses that the fake in upstream/plain_test.go gives come from the real broker and proxy here.
func TestForwardingToApache(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	a := startApacheUpstream(t, "apache540")
	proxy := a.startProxy(t)
	for _, via := range []struct{ name, namesrv, delayType string }{{"broker", a.namesrv, ""}, {"proxy", proxy, "DELAY"}} {
		run := func(name, topicType string, test func(*testing.T, *forwarding)) {
			t.Run(via.name+"/"+name, func(t *testing.T) { test(t, a.forwardTo(t, via.namesrv, topicType)) })
		}
		run("invalid messages", "", testInvalidMessages)
		run("size limit", "", testSizeLimit)
		run("outage", "", testOutage)
		run("no replica", "", testNoReplica)
		run("lost tail", "", testLostTail)
		run("timers", via.delayType, testTimers)
		run("relative delay", via.delayType, testRelativeDelay)
		run("timers disabled", via.delayType, testTimersDisabled)
	}
	for _, topicType := range []string{"NORMAL", "FIFO", "DELAY", "TRANSACTION", "PRIORITY"} {
		t.Run("proxy/topic type "+topicType, func(t *testing.T) { testTopicType(t, a.forwardTo(t, proxy, topicType), topicType) })
	}
	t.Run("proxy/missing topic", func(t *testing.T) {
		f := a.forwardTo(t, proxy, "")
		f.queue.Topic = "Missing"
		f.expectTransient(t, []message.Message{f.message("a"), f.message("b")}, "UNSPECIFIED")
	})
	t.Run("proxy/downlink requests", func(t *testing.T) { testReadThroughProxy(t, a.forwardTo(t, proxy, ""), proxy) })
	t.Run("proxy/sidecar", func(t *testing.T) {
		testSidecarAtProxy(t, a.forwardTo(t, proxy, "FIFO"), a.forwardTo(t, proxy, ""), proxy)
	})
}

// Apache 4.9 stores a message with a timer property and delivers it at once.
func TestForwardingToApache4(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	a := startApacheUpstream(t, "apache497")
	t.Run("invalid messages", func(t *testing.T) { testInvalidMessages(t, a.forwardTo(t, a.namesrv, "")) })
	t.Run("outage", func(t *testing.T) { testOutage(t, a.forwardTo(t, a.namesrv, "")) })
	t.Run("no timers", func(t *testing.T) { testNoTimers(t, a.forwardTo(t, a.namesrv, "")) })
}

func TestForwardingToApacheWithAuthentication(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	a := startApacheUpstream(t, "apache540", "authenticationEnabled=true",
		"authenticationMetadataProvider=org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
		`initAuthenticationUser={"username":"edge","password":"edge-secret"}`)
	t.Run("invalid messages", func(t *testing.T) { testInvalidMessages(t, a.forwardTo(t, a.namesrv, "")) })
	t.Run("timers", func(t *testing.T) { testTimers(t, a.forwardTo(t, a.namesrv, "")) })
	t.Run("unsigned", func(t *testing.T) {
		f := a.forwardTo(t, a.namesrv, "")
		a.signer.Set(signature.Credentials{})
		f.expectTransient(t, []message.Message{f.message("a")}, "")
	})
}

func testInvalidMessages(t *testing.T, f *forwarding) {
	empty, raw := f.message(""), f.message("x", "raw", "\xff")
	f.send(t, empty)
	f.send(t, raw)
	f.expectRejected(t, f.message("x", message.PropertyDelay, "soon"), time.Time{})
	f.expectRejected(t, f.message(strings.Repeat("x", 4<<20+1)), time.Time{})
	largest := f.message(strings.Repeat("x", 4<<20))
	f.send(t, largest)
	f.expectStored(t, empty, raw, largest)
}

func testSizeLimit(t *testing.T, f *forwarding) {
	f.apache.set(t, "maxMessageSize", "10000", "4194304")
	var ms []message.Message
	for range 200 {
		ms = append(ms, f.message(strings.Repeat("x", 1000)))
	}
	f.send(t, ms...)
	f.expectRejected(t, f.message(strings.Repeat("x", 10001)), time.Time{})
	f.expectStored(t, ms...)
	if stats := f.Stats(); stats.Uncertain != 0 {
		t.Errorf("an oversized batch is not stored, but the sender reports %+v", stats)
	}
}

func testOutage(t *testing.T, f *forwarding) {
	restore := f.apache.set(t, "startAcceptSendRequestTimeStamp", strconv.FormatInt(inFuture(time.Hour).UnixMilli(), 10), "0")
	ms := []message.Message{f.message(""), f.message("a"), f.message("b")}
	for range 10 {
		f.expectTransient(t, ms, "broker unable to service")
	}
	restore()
	f.send(t, ms...)
	f.expectStored(t, ms...)
}

func testNoReplica(t *testing.T, f *forwarding) {
	f.apache.set(t, "brokerRole", "SYNC_MASTER", "ASYNC_MASTER")
	f.apache.set(t, "inSyncReplicas", "2", "1")
	f.apache.set(t, "slaveTimeout", "100", "3000")
	ms := []message.Message{f.message("a"), f.message("b")}
	if r := f.Start(t.Context(), f.batch(ms...)).Wait(); r.Accepted != 2 || r.Err != nil || !r.Unconfirmed {
		t.Errorf("result %+v, want both accepted and unconfirmed", r)
	}
	if r := f.Stats().Ranges; len(r) != 1 || r[0].Cause != forward.CauseNotDurable || r[0].From != 0 || r[0].To != 2 {
		t.Errorf("ranges %+v", r)
	}
	f.expectStored(t, ms...)
}

// testLostTail checks the offsets from which a sender infers a loss, and then deletes the topic.
func testLostTail(t *testing.T, f *forwarding) {
	ms := []message.Message{f.message("a"), f.message("b"), f.message("c"), f.message("d"), f.message("e")}
	f.send(t, ms[:3]...)
	f.send(t, ms[3])
	f.send(t, ms[4])
	afterLast := time.UnixMilli(f.expectStored(t, ms...)[4].StoreTimestamp + 1)
	if r := f.Stats().Ranges; len(r) != 0 {
		t.Fatalf("ranges %+v without a loss", r)
	}
	c, ctx := f.apache.connect(t, f.namesrv), t.Context()
	end, maxErr := c.MaxOffset(ctx, f.queue)
	found, searchErr := c.OffsetByTime(ctx, f.queue, afterLast)
	if err := errors.Join(maxErr, searchErr); err != nil || end != 5 || found != 5 {
		t.Errorf("end %d, first offset after the last store time %d, want 5: %v", end, found, err)
	}

	for _, req := range []*protocol.Command{
		protocol.NewRequest(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: f.queue.Topic}, nil),
		protocol.NewRequest(protocol.UpdateAndCreateTopic, f.create, nil),
	} {
		if _, err := f.apache.client.CallOK(ctx, f.apache.broker, req); err != nil {
			t.Fatal(err)
		}
	}
	if end, err := c.MaxOffset(ctx, f.queue); err != nil || end != 0 {
		t.Errorf("the new queue ends at %d: %v", end, err)
	}
	// Another edge writes first, so only the search by time shows that nothing is left.
	other, refill := f.apache.sender(t, f.namesrv), []message.Message{ms[0], ms[1]}
	if _, err := forwardtest.Send(ctx, other, f.batch(refill...)); err != nil {
		t.Fatal(err)
	}
	f.expectStored(t, refill...)
	f.send(t, f.message("f"))
	if r := f.Stats().Ranges; len(r) != 1 || r[0].Cause != forward.CauseUpstreamLost || r[0].From != 0 || r[0].To != 5 {
		t.Errorf("ranges %+v, want a loss of [0, 5)", r)
	}
}

func testTimers(t *testing.T, f *forwarding) {
	due := inFuture(2 * time.Second)
	f.send(t, f.delayed("soon", due))
	if !f.CanDelay() {
		t.Error("CanDelay is false for a broker with timers")
	}
	if stored := f.expectStored(t, message.Message{Body: []byte("soon")})[0].StoreTimestamp; stored < due.UnixMilli() {
		t.Errorf("delivered %d ms early", due.UnixMilli()-stored)
	}
	far := inFuture(4 * 24 * time.Hour)
	f.expectRejected(t, f.delayed("far", far), far)
	if f.CanDelay() {
		t.Error("CanDelay is true after a due time was out of range")
	}
}

func testRelativeDelay(t *testing.T, f *forwarding) {
	m := f.message("level", message.PropertyDelay, "3") // 10 s
	m.StoreTimestamp -= 7000
	f.send(t, m)
	got := f.expectStored(t, message.Message{Body: m.Body})[0]
	level, _ := got.Property("SLUICE_DELAY_LEVEL")
	_, relative := got.Property(message.PropertyTimerDelayMillis)
	if early := m.StoreTimestamp + 10_000 - got.StoreTimestamp; early > 0 || level != "3" || !relative {
		t.Errorf("delivered %d ms early with %q", early, got.Properties)
	}
}

func testTimersDisabled(t *testing.T, f *forwarding) {
	f.apache.set(t, "timerWheelEnable", "false", "true")
	testNoTimers(t, f)
}

func testNoTimers(t *testing.T, f *forwarding) {
	due := inFuture(time.Hour)
	f.expectRejected(t, f.delayed("later", due), due)
	if f.CanDelay() {
		t.Error("CanDelay is true for a broker without timers")
	}
	next := f.message("next")
	f.send(t, next)
	f.expectStored(t, next)
}

func testTopicType(t *testing.T, f *forwarding, topicType string) {
	const key = message.PropertyShardingKey
	var all []message.Message
	for _, ms := range [][]message.Message{
		{f.message("keyed", key, "k")}, {f.message("plain")}, {f.message("")},
		{f.message("a", key, "k"), f.message("b"), f.message("c", key, "l")},
	} {
		f.send(t, ms...)
		all = append(all, ms...)
	}
	if due := inFuture(time.Hour); topicType == "DELAY" {
		f.send(t, f.delayed("later", due))
	} else {
		f.expectRejected(t, f.delayed("later", due), due)
	}
	f.expectStored(t, all...)
	if topicType == "PRIORITY" {
		f.send(t, f.message("urgent", "_SYS_MSG_PRIORITY_", "1"))
	}
	f.send(t, f.message("last"))
	if r := f.Stats().Ranges; len(r) != 0 {
		t.Errorf("the offsets of other queues were taken for a loss: %+v", r)
	}
}

// testReadThroughProxy makes the requests of a downlink.
func testReadThroughProxy(t *testing.T, f *forwarding, proxy string) {
	ms := []message.Message{f.message("a"), f.message("b")}
	f.send(t, ms...)
	f.expectStored(t, ms...)
	c, ctx := f.apache.connect(t, proxy), t.Context()
	if r, err := c.Pull(ctx, rocketmq.PullRequest{Queue: f.queue, Group: "edge"}); err != nil || len(r.Messages) != 2 {
		t.Errorf("pulled %d messages: %v", len(r.Messages), err)
	}
	if err := c.CommitOffset(ctx, "edge", f.queue, 1); err != nil {
		t.Error(err)
	}
	committed, _, committedErr := c.CommittedOffset(ctx, "edge", f.queue)
	first, minErr := c.MinOffset(ctx, f.queue)
	end, maxErr := c.MaxOffset(ctx, f.queue)
	found, searchErr := c.OffsetByTime(ctx, f.queue, time.UnixMilli(1))
	if err := errors.Join(committedErr, minErr, maxErr, searchErr); err != nil || committed != 1 || first != 0 || end != 2 || found != 0 {
		t.Errorf("committed %d, first %d, end %d, found %d: %v", committed, first, end, found, err)
	}
	if _, err := c.BrokerTime(ctx, f.queue); !errors.Is(err, rocketmq.ErrNoClock) {
		t.Errorf("broker time: %v, want ErrNoClock", err)
	}
}

// testSidecarAtProxy has a sidecar forward to a FIFO topic, which cannot delay, and follow another topic.
func testSidecarAtProxy(t *testing.T, up, down *forwarding, proxy string) {
	down.send(t, down.message("command"))
	s := startSidecar(t, fmt.Sprintf("{kind: rocketmq, namesrv: [%s]}", proxy),
		fmt.Sprintf("downlinks: {commands: {upstream: up, from: %s}}", down.queue.Topic))
	local := up.apache.connect(t, s.rocketmq)
	producer, err := rocketmq.NewProducer(local, rocketmq.ProducerOptions{Group: "edge", Timeout: bootTime})
	if err != nil {
		t.Fatal(err)
	}
	due := inFuture(2 * time.Second)
	keyed := up.message("keyed", message.PropertyShardingKey, "k")
	for _, m := range []message.Message{keyed, up.delayed("later", due)} {
		if _, err := producer.SendTo(t.Context(), firstQueue(t, producer, m.Topic), m); err != nil {
			t.Fatal(err)
		}
	}
	if stored := up.expectStored(t, keyed, message.Message{Body: []byte("later")})[1].StoreTimestamp; stored < due.UnixMilli() {
		t.Errorf("delivered %d ms early", due.UnixMilli()-stored)
	}
	if err := eventually(bootTime, func(ctx context.Context) error {
		route, err := local.RefreshRoute(ctx, down.queue.Topic)
		if err != nil {
			return err
		}
		for _, queue := range route.Read {
			r, err := local.Pull(ctx, rocketmq.PullRequest{Queue: queue, Group: "device"})
			if err != nil || len(r.Messages) == 1 && string(r.Messages[0].Body) == "command" {
				return err
			}
		}
		return errors.New("the downlink has not delivered the message")
	}); err != nil {
		t.Error(err)
	}
}

func firstQueue(t *testing.T, p *rocketmq.Producer, topic string) protocol.MessageQueue {
	t.Helper()
	route, err := p.Route(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}
	return route.Write[0]
}
