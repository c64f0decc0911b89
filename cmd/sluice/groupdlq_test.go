package main

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/harness"
)

// failMessages sends messages that the push group "billing" consumes and turns into dead letters.
func (c *groupCluster) failMessages(count int) []client.SendResult {
	c.t.Helper()
	sent := c.send(count)
	consumer, _ := c.consume(client.ConsumerOptions{Group: "billing", MaxRetries: -1}, true)
	c.await("group list", fmt.Sprintf("billing push 1 0 0 %d orders", count))
	c.must(consumer.Close())
	return sent
}

// checkRedelivered checks that messages are distinct, as they were sent, and on their first attempt.
func (c *groupCluster) checkRedelivered(messages []*client.Message) {
	c.t.Helper()
	seen := map[string]bool{}
	for _, m := range messages {
		colour, _ := m.Property("colour")
		if seen[m.ID()] || m.Topic != "orders" || m.ReconsumeTimes != 0 || m.Tag() != "paid" || len(m.Keys()) != 1 || colour != "red" ||
			m.Flag != 7 || !strings.HasPrefix(string(m.Body), "large enough") {
			c.t.Errorf("duplicate or changed: topic %s, attempt %d, flag %d, %q, %.20q", m.Topic, m.ReconsumeTimes, m.Flag, m.Properties, m.Body)
		}
		seen[m.ID()] = true
	}
}

func testRedelivery(c *groupCluster) {
	sent := c.failMessages(6)
	c.expect("group dlq list billing", exitOK, sent[3].MessageID, "orders 1 paid key-3")
	c.expect("group dlq list billing --limit 1 --json", exitOK, `"topic":"orders"`, `"colour":"red"`, `"body":"large enough`, "more than 1")
	c.expect("group delete billing", exitFailure, "dead letters would be lost", "--discard-dead-letters")

	selected := "group dlq redeliver billing --id " + sent[3].MessageID
	c.expect(selected, exitOK, "1 redelivered")
	c.expect(selected, exitFailure, "no waiting dead letter has the id")
	c.expect("group list", exitOK, "billing offline 0 0 1 5 orders")
	c.expect("group dlq redeliver billing", exitOK)
	c.expect("group dlq redeliver billing", exitOK, ": 0 redelivered")
	c.expect("group dlq list billing", exitOK, "no dead letters")
	c.expect("group list", exitOK, "billing offline 0 0 6 0 orders") // no lag: "orders" has not grown, so no other group gets them

	consumer, received := c.consume(client.ConsumerOptions{Group: "billing", MaxRetries: -1}, true)
	c.checkRedelivered(c.receive(received, 6))
	c.await("group list", "billing push 1 0 0 6 orders")
	c.expect("group dlq redeliver billing", exitOK) // the messages fail again during this run
	c.checkRedelivered(c.receive(received, 6))
	c.await("group list", "billing push 1 0 0 6 orders")
	c.must(consumer.Close())
	if len(received) > 0 {
		c.t.Errorf("%d messages were redelivered twice in one run", len(received))
	}
	c.expect("group delete billing --discard-dead-letters --yes", exitOK, "%RETRY%billing,%DLQ%billing yes")
}

func TestRedeliveryOnTwoBrokers(t *testing.T) {
	fixture.Slow(t)
	testRedelivery(newGroupCluster(t, 2))
}

func TestRedeliveryAtSidecar(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	addr := harness.FreeAddr(t)
	nodetest.Start(t, nil, t.TempDir(), "roles=sidecar", "sidecar.inputs={rocketmq: {listen: '"+addr+"'}, http: {listen: '127.0.0.1:0'}}",
		"sidecar.upstreams={core: {kind: rocketmq, namesrv: ['"+harness.FreeAddr(t)+"']}}", "sidecar.routes=[{topics: ['*'], upstream: core}]")
	c := &groupCluster{t: t, namesrv: addr, brokers: []string{addr}}
	c.connect()
	c.expect("cluster list", exitOK, "master "+addr)
	testRedelivery(c)
	c.expect("group create audit", exitOK)
	c.expect("group reset audit --topic ordres --to earliest", exitFailure, `topic "ordres" does not exist`)
	c.expect("group reset audit --topic orders --to latest --yes", exitOK, "skips 6")
}

func TestRedeliveryFromWriteOnlyTopic(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 1)
	c.failMessages(2)
	c.request(0, protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{
		Topic: "%DLQ%billing", DefaultTopic: client.DefaultTopic, ReadQueueNums: 1, WriteQueueNums: 1, Perm: protocol.PermWrite, TopicFilterType: protocol.SingleTag,
	}, nil)
	c.expect("group dlq redeliver billing", exitOK, "2 redelivered")
	_, received := c.consume(client.ConsumerOptions{Group: "billing"}, false)
	c.checkRedelivered(c.receive(received, 2))
}

func TestRedeliveryToPopGroup(t *testing.T) {
	fixture.Slow(t)
	for _, retries := range []int{0, 1} {
		t.Run(fmt.Sprint(retries, " retries"), func(t *testing.T) {
			c := newGroupCluster(t, 1)
			c.request(0, protocol.UpdateBrokerConfig, nil, []byte("autoCreateSubscriptionGroup=false"))
			c.expect(fmt.Sprint("group create billing --max-retries ", retries), exitOK)
			c.send(1)
			pop := func(ack bool) []*client.Message {
				p, err := c.client.NewPopConsumer(t.Context(), client.PopOptions{
					Group: "billing", Subscriptions: []client.Subscription{{Topic: "orders"}}, FromWhere: client.FromFirst,
				})
				c.must(err)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				messages, err := p.Receive(ctx)
				c.must(err)
				if ack {
					c.must(p.Ack(ctx, messages...))
				} else {
					c.must(p.ChangeInvisibleTime(ctx, messages[0], time.Millisecond))
				}
				c.must(p.Close())
				return messages
			}
			for range retries + 1 {
				pop(false)
			}
			c.await("group describe billing", "Dead letters: 1")
			c.expect("group create billing_orders", exitOK)
			c.expect("group dlq redeliver billing", exitOK, "1 redelivered")
			c.expect("group lag billing", exitOK, "%RETRY%billing+orders", "retries: 1")
			c.checkRedelivered(pop(true))
			if groups := decodeOutput[[]groupSummary](c, "group list"); len(groups) != 2 {
				t.Errorf("the redelivery has made a group: %+v", groups)
			}
			c.expect("group delete billing --yes", exitOK, "%RETRY%billing+orders")
		})
	}
}

func TestRedeliveryWhileQueuesAreLocked(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 1)
	c.failMessages(3)
	// An offset in the retry topic shows that the group's consumers pull. One that has run so briefly may have committed none.
	c.request(0, protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequest{ConsumerGroup: "billing", Topic: "%RETRY%billing"}, nil)
	c.expect("group update billing --ordered", exitOK)
	consumer, _ := c.consume(client.ConsumerOptions{Group: "billing", Orderly: true}, false)
	c.expect("group dlq redeliver billing", exitFailure, "stop its consumers")
	c.must(consumer.Close())

	lock := func(code protocol.RequestCode, group, topic string) {
		body, err := protocol.Marshal(protocol.LockBatchRequest{ClientID: "killed", ConsumerGroup: group, MQSet: []protocol.MessageQueue{{Topic: topic}}})
		c.must(err)
		c.request(0, code, nil, body)
	}
	lock(protocol.LockBatchMQ, "billing", "orders")
	c.expect("group dlq redeliver billing", exitFailure, "0 redelivered", "stop its consumers")
	c.await("group describe billing", "Retries: 0 Dead letters: 3")
	lock(protocol.UnlockBatchMQ, "billing", "orders")

	lock(protocol.LockBatchMQ, "CID_RMQ_SYS_REDELIVERY", "%DLQ%billing")
	c.expect("group dlq redeliver billing", exitFailure, "another redelivery")
	lock(protocol.UnlockBatchMQ, "CID_RMQ_SYS_REDELIVERY", "%DLQ%billing")
	c.expect("group dlq redeliver billing", exitOK, "3 redelivered")
}

// An impatientContext ends when it has been checked a number of times.
type impatientContext struct {
	context.Context
	cancel context.CancelFunc
	checks atomic.Int32
}

func (c *impatientContext) Err() error {
	if c.checks.Add(-1) < 0 {
		c.cancel()
	}
	return c.Context.Err()
}

// TestInterruptedRedelivery interrupts ever longer runs, and undoes their progress records as a kill would.
func TestInterruptedRedelivery(t *testing.T) {
	fixture.Slow(t)
	const count = 40
	c := newGroupCluster(t, 1)
	c.failMessages(count)
	a, err := clusteradmin.Connect(t.Context(), c.client, clusteradmin.Selection{})
	c.must(err)
	partial := 0
	for checks := int32(0); ; checks++ {
		ctx := &impatientContext{}
		ctx.Context, ctx.cancel = context.WithCancel(t.Context())
		ctx.checks.Store(checks)
		results, err := a.Redeliver(ctx, "billing", nil)
		ctx.cancel()
		if err == nil {
			break
		} else if !strings.Contains(err.Error(), context.Canceled.Error()) {
			t.Fatal(err)
		}
		if len(results) > 0 && results[0].Redelivered > 0 {
			partial++
		}
		c.request(0, protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequest{
			ConsumerGroup: "CID_RMQ_SYS_REDELIVERY", Topic: message.DeadLetterTopic("billing"),
		}, nil)
	}
	if partial < 2 {
		t.Errorf("only %d runs were interrupted after a send", partial)
	}
	c.expect("group describe billing", exitOK, fmt.Sprintf("Retries: %d Dead letters: 0", count))
	_, received := c.consume(client.ConsumerOptions{Group: "billing"}, false)
	c.checkRedelivered(c.receive(received, count))
}
