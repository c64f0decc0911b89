// Package workqueue lets the HTTP clients of a consumer group share a topic's messages. It pops them, so the brokers keep
// all state: they hide each message for a time, deliver it again unless it is acknowledged, and count its attempts.
package workqueue

import (
	"context"
	"encoding/base64"
	"hash/crc32"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/rocketmq/popclient"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Queue is a topic as one client of a group receives it.
type Queue struct {
	Session      *session.Session
	Slots        *popclient.Slots // of all queues
	Topic, Group string
}

// CheckGroup returns an error unless HTTP clients may use the name of a consumer group.
func CheckGroup(group string) error {
	if err := message.ValidateGroup(group); err != nil {
		return protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	if strings.HasPrefix(group, message.SystemGroupPrefix) {
		return protocol.Errorf(protocol.NoPermission, "the consumer group %s is the brokers' own", group)
	}
	return nil
}

// A Delivery is one attempt at a message.
type Delivery struct {
	popped  *popclient.Delivery
	attempt int32 // from 1
}

// Attempt returns the number of a message's delivery, from 1.
func Attempt(r *popclient.Received) int32 { return max(r.Message.ReconsumeTimes+1, 1) }

// Handle returns the receipt handle of a message, which fits into a path. Its checksum covers the topic and the group,
// because a broker cannot tell the handle of another group from one whose message is acknowledged.
func (q *Queue) Handle(r *popclient.Received) string {
	text := strconv.Itoa(int(Attempt(r))) + " " + r.Handle()
	return base64.RawURLEncoding.EncodeToString([]byte(q.checksum(text) + " " + text))
}

func (q *Queue) checksum(text string) string {
	return strconv.FormatUint(uint64(crc32.ChecksumIEEE([]byte(q.Topic+" "+q.Group+" "+text))), 36)
}

// ParseHandle is the inverse of Handle.
func (q *Queue) ParseHandle(handle string) (Delivery, error) {
	decoded, decodeErr := base64.RawURLEncoding.DecodeString(handle)
	checksum, text, _ := strings.Cut(string(decoded), " ")
	number, rest, _ := strings.Cut(text, " ")
	attempt, numberErr := strconv.ParseInt(number, 10, 32)
	popped, ok := popclient.ParseHandle(q.Topic, q.Group, rest)
	if decodeErr != nil || numberErr != nil || attempt < 1 || !ok || checksum != q.checksum(text) {
		return Delivery{}, protocol.Errorf(protocol.InvalidParameter, "want the handle of a message that group %s has received from topic %s", q.Group, q.Topic)
	}
	return Delivery{popped, int32(attempt)}, nil
}

func (q *Queue) pops() popclient.Requester {
	return func(ctx context.Context, topic, broker string, code protocol.RequestCode, h protocol.Header, fields ...protocol.Field) (*protocol.Command, error) {
		req := protocol.NewRequest(code, h, nil)
		req.Fields = append(req.Fields, fields...)
		return q.Session.CallNamed(ctx, topic, broker, req)
	}
}

// Acknowledge ends a message's deliveries. It fails with protocol.NoMessage if the message may come again.
func (q *Queue) Acknowledge(ctx context.Context, d Delivery) error {
	return q.pops().Acknowledge(ctx, d.popped)
}

// AcknowledgeAll is ParseHandle and Acknowledge for each of some handles, and returns the error of each.
func (q *Queue) AcknowledgeAll(ctx context.Context, handles []string) []error {
	acks := make([]popclient.Ack, len(handles))
	var valid []*popclient.Ack
	for i, handle := range handles {
		d, err := q.ParseHandle(handle)
		acks[i] = popclient.Ack{Delivery: d.popped, Err: err}
		if err == nil {
			valid = append(valid, &acks[i])
		}
	}
	q.pops().AcknowledgeAll(ctx, valid)
	errs := make([]error, len(acks))
	for i := range acks {
		errs[i] = acks[i].Err
	}
	return errs
}

// Hide makes a message visible after a duration from now. It fails with protocol.NoMessage if the delivery has ended.
func (q *Queue) Hide(ctx context.Context, d Delivery, duration time.Duration) error {
	return q.pops().Hide(ctx, d.popped, duration)
}

// Release returns the messages of a response that has failed.
func (q *Queue) Release(ctx context.Context, unsent []popclient.Received) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), session.CallTimeout)
	defer cancel()
	q.pops().Release(ctx, unsent)
}

// RetryPause returns the pause that the group's policy sets after a failed delivery. After the last one there is none.
func (q *Queue) RetryPause(ctx context.Context, d Delivery) (time.Duration, error) {
	group, err := q.decodeGroup(q.Session.CallNamed(ctx, q.Topic, d.popped.Broker(), q.groupRequest()))
	if err != nil || d.attempt >= popclient.MaxAttempts(group) {
		return 0, err
	}
	pauses, _ := popclient.Pauses(group.GroupRetryPolicy)
	pause := pauses[min(int(d.attempt), len(pauses))-1]
	return popclient.Invisible(pause), nil
}

// groupAt returns the settings of the group at one broker.
func (q *Queue) groupAt(ctx context.Context, master *lookup.Broker) (*protocol.SubscriptionGroupConfig, error) {
	return q.decodeGroup(q.Session.Call(ctx, session.CallTimeout, master, q.groupRequest()))
}

func (q *Queue) groupRequest() *protocol.Command {
	return protocol.NewRequest(protocol.GetSubscriptionGroupConfig, &protocol.GetSubscriptionGroupConfigRequest{Group: q.Group}, nil)
}

// decodeGroup returns the settings in the response to a groupRequest, or those with which a first pop creates the group.
func (q *Queue) decodeGroup(resp *protocol.Command, err error) (*protocol.SubscriptionGroupConfig, error) {
	group := new(protocol.NewSubscriptionGroupConfig(q.Group))
	switch {
	case errcode.Is(err, protocol.SubscriptionGroupNotExist):
		return group, nil
	case err != nil:
		return nil, err
	}
	return group, protocol.Unmarshal(resp.Body, group)
}
