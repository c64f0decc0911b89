//go:build release

package release

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/test/harness"
)

const producerGroup = "producers"

var admin = signature.Credentials{AccessKey: "admin", SecretKey: "admin-secret"}

// A client sends RocketMQ requests to one run of a server, and never repeats one. Messages go to
// queue 0.
type client struct {
	t       *testing.T
	address string
	remote  *remoting.Client
	checks  chan *protocol.Command // transaction checks from the broker
}

func connect(t *testing.T, address string, user signature.Credentials) *client {
	c := &client{t: t, address: address, checks: make(chan *protocol.Command)}
	onCheck := func(ctx context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
		select {
		case c.checks <- req:
		case <-ctx.Done():
		}
		return nil, nil
	}
	c.remote = remoting.NewClient(remoting.ClientOptions{
		Signer: signature.NewSigner(user), ConnectTimeout: harness.Patience,
		Table: remoting.Table{protocol.CheckTransactionState: {Handler: onCheck}},
	})
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.remote.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(running.Wait)
	return c
}

// try returns the response, whatever its code.
func (c *client) try(code protocol.RequestCode, h protocol.Header, body []byte) *protocol.Command {
	c.t.Helper()
	resp, err := c.remote.Call(bounded(c.t), c.address, protocol.NewRequest(code, h, body))
	check(c.t, err)
	return resp
}

// call returns the response to a request that must succeed.
func (c *client) call(code protocol.RequestCode, h protocol.Header, body []byte) *protocol.Command {
	c.t.Helper()
	resp := c.try(code, h, body)
	if err := resp.Err(); err != nil {
		c.t.Fatalf("%s: %v", code, err)
	}
	return resp
}

func (c *client) createTopics(queues int32, topics ...string) {
	c.t.Helper()
	for _, topic := range topics {
		c.call(protocol.UpdateAndCreateTopic, topicHeader(topic, queues), nil)
	}
}

func topicHeader(topic string, queues int32) *protocol.CreateTopicRequest {
	return &protocol.CreateTopicRequest{
		Topic: topic, DefaultTopic: message.TopicAutoCreate, ReadQueueNums: queues, WriteQueueNums: queues,
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: "SINGLE_TAG",
	}
}

func uniqueKey(topic, body string) string {
	return fmt.Sprintf("%.16X", sha256.Sum256([]byte(topic+body)))
}

// sendHeader takes properties as alternating names and values.
func sendHeader(topic, body string, properties ...string) *protocol.SendMessageRequest {
	h := &protocol.SendMessageRequest{
		ProducerGroup: []byte(producerGroup), Topic: []byte(topic), DefaultTopic: []byte(message.TopicAutoCreate),
		DefaultTopicQueueNums: 1, BornTimestamp: time.Now().UnixMilli(),
		Properties: message.AppendProperty(nil, message.PropertyUniqueKey, uniqueKey(topic, body)),
	}
	for pair := range slices.Chunk(properties, 2) {
		h.Properties = message.AppendProperty(h.Properties, pair[0], pair[1])
		if pair[0] == message.PropertyTransactionPrepared {
			h.SysFlag = int32(message.TransactionPrepared)
		}
	}
	return h
}

func (c *client) send(topic, body string, properties ...string) (receipt protocol.SendMessageResponse) {
	c.t.Helper()
	check(c.t, c.call(protocol.SendMessage, sendHeader(topic, body, properties...), []byte(body)).DecodeHeader(&receipt))
	return receipt
}

func (c *client) sendAll(topic string, bodies ...string) {
	c.t.Helper()
	for _, body := range bodies {
		c.send(topic, body)
	}
}

// pull returns the next messages from an offset on, waiting up to a second for the first.
func (c *client) pull(topic string, offset int) (messages []message.Message) {
	c.t.Helper()
	const suspend, subscription = 2, 4 // bits of the system flag
	resp := c.try(protocol.PullMessage, &protocol.PullMessageRequest{
		ConsumerGroup: []byte("readers"), Topic: []byte(topic), QueueOffset: int64(offset), MaxMsgNums: 32,
		SysFlag: suspend | subscription, SuspendTimeoutMillis: 1000, Subscription: []byte("*"),
	}, nil)
	if resp.ResponseCode() == protocol.PullNotFound {
		return nil
	}
	check(c.t, resp.Err())
	check(c.t, message.EachRecord(resp.Body, func(record []byte) bool {
		var m message.Message
		check(c.t, message.Decode(record, &m))
		messages = append(messages, m)
		return true
	}))
	return messages
}

// expect waits until a topic begins with exactly these bodies, and returns their messages. To rule
// out late duplicates, callers end the list with a message that took the same path after the others.
func (c *client) expect(topic string, bodies ...string) []message.Message {
	c.t.Helper()
	return c.expectFrom(topic, 0, bodies...)
}

// expectFrom is expect for a queue that begins at another offset.
func (c *client) expectFrom(topic string, first int, bodies ...string) []message.Message {
	c.t.Helper()
	var got []message.Message
	for i, want := range bodies {
		await(c.t, fmt.Sprintf("%.24q at offset %d of %s", want, first+i, topic), func() bool {
			if len(got) == i {
				got = append(got, c.pull(topic, first+i)...)
			}
			return len(got) > i
		})
		if string(got[i].Body) != want {
			c.t.Fatalf("%s has %.24q at offset %d, want %.24q", topic, got[i].Body, first+i, want)
		}
	}
	return got[:len(bodies)]
}

// commitOffset creates a group and sets its offset.
func (c *client) commitOffset(group, topic string, offset int64) {
	c.t.Helper()
	c.call(protocol.UpdateAndCreateSubscriptionGroup, nil, fmt.Appendf(nil, `{"groupName":%q}`, group))
	c.call(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequest{ConsumerGroup: group, Topic: topic, CommitOffset: offset}, nil)
}

func (c *client) expectOffset(group, topic string, want int64) {
	c.t.Helper()
	var got protocol.OffsetResponse
	check(c.t, c.call(protocol.QueryConsumerOffset, &protocol.QueryConsumerOffsetRequest{ConsumerGroup: group, Topic: topic}, nil).DecodeHeader(&got))
	if got.Offset != want {
		c.t.Errorf("group %s is at offset %d of %s, want %d", group, got.Offset, topic, want)
	}
}

// numbered returns n distinct bodies of about 4 KiB.
func numbered(prefix string, n int) []string {
	bodies := make([]string, n)
	for i := range bodies {
		bodies[i] = fmt.Sprintf("%s-%d%s", prefix, i, strings.Repeat(".", 4000+i))
	}
	return bodies
}

// awaitTopic waits until an input has created a topic.
func (c *client) awaitTopic(topic string) {
	c.t.Helper()
	await(c.t, "the topic "+topic, func() bool {
		return c.try(protocol.GetTopicStatsInfo, &protocol.TopicRequest{Topic: topic}, nil).Err() == nil
	})
}
