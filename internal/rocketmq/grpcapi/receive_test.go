package grpcapi_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aperturerobotics/protobuf-go-lite/types/known/durationpb"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func pushReceive(topic, group string) *rmqv2.ReceiveMessageRequest {
	request := grpctest.NewReceive(topic, group)
	request.AutoRenew, request.InvisibleDuration, request.MessageQueue.Id = true, nil, protocol.AnyQueue
	return request
}

func TestLongPoll(t *testing.T) {
	fixture.Slow(t)
	runOnBoth(t, func(t *testing.T, c *cluster) {
		request := grpctest.NewReceive("t", "g")
		request.LongPollingTimeout = durationpb.New(30 * time.Second)
		waited := func(bodies ...string) time.Duration {
			began := time.Now()
			c.expect(request, bodies...)
			return time.Since(began)
		}
		time.AfterFunc(7*time.Second, func() { c.Send(grpctest.NewMessage("t", "creates the topic")) })
		if d := waited("creates the topic"); d > 8*time.Second {
			t.Errorf("the first message came after %v", d)
		}
		time.AfterFunc(12*time.Second, func() { c.Send(grpctest.NewMessage("t", "second")) })
		if d := waited("second"); d > 12*time.Second+10*time.Millisecond {
			t.Errorf("the second message came after %v", d)
		}
		if d := waited(); d != 30*time.Second {
			t.Errorf("an empty poll took %v", d)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		status, _ := c.Receive(ctx, request)
		expectStatus(t, status, rmqv2.Code_MESSAGE_NOT_FOUND) // before the deadline
	})
}

func TestAbandonedPollTakesNoMessage(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("t", 1, "")
		request := grpctest.NewReceive("t", "g")
		request.LongPollingTimeout = durationpb.New(30 * time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		c.Receive(ctx, request)
		synctest.Wait() // the call returns before the server has heard of its end
		c.send(grpctest.NewMessage("t", "body"))
		if p := c.expect(grpctest.NewReceive("t", "g"), "body")[0].SystemProperties; p.GetDeliveryAttempt() != 1 {
			t.Errorf("received %+v", p)
		}
	})
}

func TestFilters(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("t", 1, "")
		for _, tag := range []string{"a", "b", "c"} {
			m := grpctest.NewMessage("t", tag)
			m.SystemProperties.Tag, m.UserProperties = &tag, map[string]string{"letter": tag}
			c.send(m)
		}
		filtered := func(group string, kind rmqv2.FilterType, expression string) *rmqv2.ReceiveMessageRequest {
			request := grpctest.NewReceive("t", group)
			request.FilterExpression = &rmqv2.FilterExpression{Type: kind, Expression: expression}
			return request
		}
		c.expect(filtered("tags", rmqv2.FilterType_TAG, "a || c"), "a", "c")
		c.expect(filtered("sql", rmqv2.FilterType_SQL, "letter = 'b'"), "b")
		bad := filtered("bad", rmqv2.FilterType_SQL, "letter =")
		status, _ := c.Receive(t.Context(), bad)
		expectStatus(t, status, rmqv2.Code_ILLEGAL_FILTER_EXPRESSION)
		expectStatus(t, (<-c.Telemetry(t.Context(), consumerSettings("t", "bad", bad.FilterExpression))).Status, rmqv2.Code_ILLEGAL_FILTER_EXPRESSION)
	})
}

func TestRetriesEndAmongTheDeadLetters(t *testing.T) {
	fixture.Slow(t)
	for name, fifo := range map[string]bool{"unordered": false, "FIFO": true} {
		t.Run(name, func(t *testing.T) {
			runOnBoth(t, func(t *testing.T, c *cluster) {
				c.createGroup("g", fifo, 2)
				id := c.send(grpctest.NewMessage("t", "poison")).MessageId
				for attempt := range int32(3) {
					m := c.expect(grpctest.NewReceive("t", "g"), "poison")[0]
					if p := m.SystemProperties; p.GetDeliveryAttempt() != attempt+1 || p.MessageId != id || m.Topic.Name != "t" {
						t.Fatalf("attempt %d has %+v", attempt+1, p)
					}
					c.expect(grpctest.NewReceive("t", "g"))
					time.Sleep(time.Minute + 2*time.Second)
				}
				c.expect(grpctest.NewReceive("t", "g"))
				time.Sleep(time.Second)
				dead := c.expect(grpctest.NewReceive("%DLQ%g", "repair"), "poison")[0].SystemProperties.DeadLetterQueue
				if dead.GetTopic() != "t" || dead.GetMessageId() != id {
					t.Errorf("the dead letter comes from %+v", dead)
				}
			})
		})
	}
}

func TestReceiptHandles(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		change := func(m *rmqv2.Message, d time.Duration) *rmqv2.Status {
			var resp rmqv2.ChangeInvisibleDurationResponse
			c.Call("ChangeInvisibleDuration", &rmqv2.ChangeInvisibleDurationRequest{
				Group: grpctest.Name("g"), Topic: m.Topic, ReceiptHandle: m.SystemProperties.GetReceiptHandle(), InvisibleDuration: durationpb.New(d),
			}, &resp)
			m.SystemProperties.ReceiptHandle = &resp.ReceiptHandle
			return resp.Status
		}
		c.send(grpctest.NewMessage("t", "body"))
		late := c.expect(grpctest.NewReceive("t", "g"), "body")[0]
		time.Sleep(62 * time.Second)
		expectStatus(t, c.Ack("g", late), rmqv2.Code_INVALID_RECEIPT_HANDLE, "expired")
		expectStatus(t, change(late, time.Hour), rmqv2.Code_INVALID_RECEIPT_HANDLE)

		m := c.expect(grpctest.NewReceive("t", "g"), "body")[0]
		expectStatus(t, change(m, 13*time.Hour), rmqv2.Code_ILLEGAL_INVISIBLE_TIME)
		expectStatus(t, change(m, time.Hour), rmqv2.Code_OK)
		time.Sleep(30 * time.Minute)
		c.expect(grpctest.NewReceive("t", "g"))
		late.SystemProperties.ReceiptHandle = new("nonsense")
		expectStatus(t, c.newClient().Ack("g", m, late), rmqv2.Code_MULTIPLE_RESULTS)
		time.Sleep(time.Hour)
		c.expect(grpctest.NewReceive("t", "g"))
	})
}

func TestFIFOGroupWaitsForEachDecision(t *testing.T) {
	fixture.Slow(t)
	runOnBoth(t, func(t *testing.T, c *cluster) {
		c.createGroup("g", true, 16)
		for _, body := range []string{"1", "2", "3"} {
			c.send(inGroup(grpctest.NewMessage("t", body), "key"))
		}
		request := grpctest.NewReceive("t", "g")
		request.BatchSize, request.AttemptId = 1, new("first")
		c.expect(request, "1")
		first := c.expect(request, "1")[0] // the response was lost
		request.AttemptId = new("second")
		c.expect(request)
		expectStatus(t, c.Ack("g", first), rmqv2.Code_OK)
		p := c.expect(request, "2")[0].SystemProperties
		expectStatus(t, c.Status("ForwardMessageToDeadLetterQueue", &rmqv2.ForwardMessageToDeadLetterQueueRequest{
			Group: grpctest.Name("g"), Topic: grpctest.Name("t"), ReceiptHandle: p.GetReceiptHandle(), MessageId: p.MessageId,
		}), rmqv2.Code_OK)
		request.AttemptId = new("third")
		c.expect(request, "3")
		time.Sleep(time.Second)
		c.expect(grpctest.NewReceive("%DLQ%g", "repair"), "2")
	})
}

func TestPushConsumersMessagesStayInvisibleWhileItRuns(t *testing.T) {
	fixture.Slow(t)
	for name, fifo := range map[string]bool{"unordered": false, "FIFO": true} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				c.createTopic("t", 1, "")
				c.createGroup("g", fifo, 16)
				running, crash := context.WithCancel(t.Context())
				defer crash()
				expectStatus(t, (<-c.Telemetry(running, consumerSettings("t", "g", nil))).Status, rmqv2.Code_OK)
				c.send(grpctest.NewMessage("t", "slow"))
				c.send(grpctest.NewMessage("t", "never"))
				held := c.expect(pushReceive("t", "g"), "slow", "never")
				other := &cluster{t: t, Client: c.newClient()}
				for range 10 {
					c.workFor(time.Minute)
					other.expect(grpctest.NewReceive("t", "g"))
				}
				expectStatus(t, c.Ack("g", held[0]), rmqv2.Code_OK)
				crash()
				time.Sleep(15 * time.Second)
				expectStatus(t, other.Ack("g", other.expect(grpctest.NewReceive("t", "g"), "never")...), rmqv2.Code_OK)
				time.Sleep(5 * time.Minute)
				other.expect(grpctest.NewReceive("t", "g"))
			})
		})
	}
}

func TestConsumerIsAMemberUntilItTerminates(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("t", 2, "")
		c.createGroup("g", true, 4)
		settings := (<-c.Telemetry(t.Context(), consumerSettings("t", "g", nil))).GetSettings()
		if s := settings.GetSubscription(); !s.GetFifo() || s.GetReceiveBatchSize() != 32 || settings.BackoffPolicy.MaxAttempts != 5 {
			t.Errorf("the settings are %+v with %+v", s, settings.BackoffPolicy)
		}
		var assigned rmqv2.QueryAssignmentResponse
		if c.Call("QueryAssignment", &rmqv2.QueryAssignmentRequest{Topic: grpctest.Name("t"), Group: grpctest.Name("g")}, &assigned); len(assigned.Assignments) != 2 {
			t.Errorf("assigned %+v, want each queue", &assigned)
		}
		for range 30 {
			time.Sleep(10 * time.Second)
			expectStatus(t, c.Status("Heartbeat", &rmqv2.HeartbeatRequest{Group: grpctest.Name("g")}), rmqv2.Code_OK)
		}
		members := c.node.Broker().Queries().Clients
		if group, _ := members.Consumers("g"); len(group.ConnectionSet) != 1 || group.ConnectionSet[0].Language != "JAVA" {
			t.Errorf("the members are %+v", group.ConnectionSet)
		}
		c.send(grpctest.NewMessage("t", "unfinished"))
		c.expect(pushReceive("t", "g"), "unfinished")
		expectStatus(t, c.Status("NotifyClientTermination", &rmqv2.NotifyClientTerminationRequest{}), rmqv2.Code_OK)
		c.Client = c.newClient()
		c.expect(grpctest.NewReceive("t", "g"), "unfinished")
		if time.Sleep(time.Second); len(members.Members("g")) != 0 {
			t.Errorf("the members are %q", members.Members("g"))
		}
	})
}

func TestConsumerWithoutSettingsIsAMemberWhileItSendsHeartbeats(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.send(grpctest.NewMessage("t", "slow"))
		held := c.expect(pushReceive("t", "g"), "slow")
		for range 5 {
			time.Sleep(30 * time.Second)
			expectStatus(t, c.Status("Heartbeat", &rmqv2.HeartbeatRequest{Group: grpctest.Name("g")}), rmqv2.Code_OK)
		}
		if members := c.node.Broker().Queries().Clients.Members("g"); len(members) != 1 {
			t.Errorf("the members are %q", members)
		}
		expectStatus(t, c.Ack("g", held...), rmqv2.Code_OK)
		c.expect(grpctest.NewReceive("t", "g"))
	})
}

func TestEachSDKGetsARetryPolicyThatItReads(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		policy := func(language string) *rmqv2.RetryPolicy {
			sdk := c.newClient()
			sdk.Header.Set("X-Mq-Language", language)
			return (<-sdk.Telemetry(t.Context(), consumerSettings("t", "g", nil))).GetSettings().GetBackoffPolicy()
		}
		if list := policy("JAVA").GetCustomizedBackoff().GetNext(); len(list) != 18 || list[0].Seconds != 1 || list[17].Seconds != 7200 {
			t.Errorf("Java gets %v", list)
		}
		if node := policy("HTTP"); node.MaxAttempts != 17 || node.GetExponentialBackoff().GetInitial().GetSeconds() != 1 {
			t.Errorf("Node.js gets %+v", node)
		}
		group := protocol.NewSubscriptionGroupConfig("g")
		group.GroupRetryPolicy = &protocol.GroupRetryPolicy{
			Type: protocol.RetryExponential, ExponentialRetryPolicy: &protocol.ExponentialRetryPolicy{Initial: 2000, Max: 60_000, Multiplier: 3},
		}
		must(t, c.node.Broker().Groups().Update(group))
		if list := policy("PYTHON").GetCustomizedBackoff().GetNext(); len(list) < 5 || list[1].Seconds != 6 || list[4].Seconds != 60 {
			t.Errorf("Python gets %v", list)
		}
	})
}
