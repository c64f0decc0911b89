package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

// A brokerTopic is a topic on one broker. Its calls go to that address, so they need no name server.
type brokerTopic struct {
	c          *client.Client
	addr, name string
}

func (t brokerTopic) fetch(ctx context.Context, code protocol.RequestCode, header protocol.Header, into any) error {
	resp, err := t.c.CallOK(ctx, t.addr, protocol.NewRequest(code, header, nil))
	if err != nil {
		return err
	}
	return protocol.Unmarshal(resp.Body, into)
}

// config returns the topic's settings, and whether the broker has the topic.
func (t brokerTopic) config(ctx context.Context) (config protocol.TopicConfig, exists bool, err error) {
	err = t.fetch(ctx, protocol.GetTopicConfig, &protocol.TopicRequest{Topic: t.name}, &config)
	switch {
	case errcode.Is(err, protocol.TopicNotExist):
		return config, false, nil
	case errcode.Is(err, protocol.RequestCodeNotSupported, protocol.SystemError):
		// Older Apache brokers lack the request, or report a missing topic as a system error.
		all, err := t.allConfigs(ctx)
		config, exists = all[t.name]
		return config, exists, err
	}
	return config, err == nil, err
}

// allConfigs returns the settings of all topics of the broker.
func (t brokerTopic) allConfigs(ctx context.Context) (map[string]protocol.TopicConfig, error) {
	var all struct {
		Topics map[string]protocol.TopicConfig `json:"topicConfigTable"`
	}
	err := t.fetch(ctx, protocol.GetAllTopicConfig, nil, &all)
	return all.Topics, err
}

func (t brokerTopic) settings(config protocol.TopicConfig) topicSettings {
	return topicSettings{
		Topic: t.name, Address: t.addr, ReadQueues: config.ReadQueueNums, WriteQueues: config.WriteQueueNums,
		Perm: permissionText(config.Perm), Type: typeOf(config),
	}
}

// save creates the topic or replaces its settings. It keeps all attributes, except the type if newType is not empty.
func (t brokerTopic) save(ctx context.Context, config protocol.TopicConfig, newType string) error {
	changes := ""
	if newType != "" {
		changes = "+" + protocol.AttributeMessageType + "=" + newType
	}
	_, err := t.c.CallOK(ctx, t.addr, protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{
		Topic: t.name, DefaultTopic: client.DefaultTopic, ReadQueueNums: config.ReadQueueNums, WriteQueueNums: config.WriteQueueNums,
		Perm: config.Perm, TopicFilterType: cmp.Or(config.TopicFilterType, protocol.SingleTag),
		TopicSysFlag: protocol.Some(config.TopicSysFlag), Order: config.Order, Attributes: changes,
	}, nil))
	if err != nil || newType == "" {
		return err
	}
	return t.checkType(ctx, newType)
}

// unread counts the messages in the queues from..to-1 that some consumer group of the topic has not committed.
// If the topic has no group, all messages count.
func (t brokerTopic) unread(ctx context.Context, from, to int32) (total int64, err error) {
	var groups protocol.GroupList
	if err := t.fetch(ctx, protocol.QueryTopicConsumeByWho, &protocol.TopicRequest{Topic: t.name}, &groups); err != nil {
		return 0, err
	}
	for queue := from; queue < to; queue++ {
		n, err := t.unreadIn(ctx, queue, groups.GroupList)
		if err != nil {
			return 0, fmt.Errorf("queue %d: %w", queue, err)
		}
		total += n
	}
	return total, nil
}

func (t brokerTopic) unreadIn(ctx context.Context, queue int32, groups []string) (int64, error) {
	first, err := t.offset(ctx, protocol.GetMinOffset, &protocol.GetMinOffsetRequest{Topic: t.name, QueueID: queue})
	if err != nil {
		return 0, err
	}
	end, err := t.offset(ctx, protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: t.name, QueueID: queue})
	if err != nil || len(groups) == 0 || end <= first {
		return max(end-first, 0), err
	}
	slowest := end
	for _, group := range groups {
		committed, err := t.offset(ctx, protocol.QueryConsumerOffset, &protocol.QueryConsumerOffsetRequest{
			ConsumerGroup: group, Topic: t.name, QueueID: queue,
		})
		if err != nil && !errcode.Is(err, protocol.QueryNotFound) {
			return 0, err
		}
		slowest = min(slowest, max(committed, first))
	}
	return end - slowest, nil
}

func (t brokerTopic) offset(ctx context.Context, code protocol.RequestCode, header protocol.Header) (int64, error) {
	req := protocol.NewRequest(code, header, nil)
	req.AddField(protocol.FieldLogical, "false") // the queue counts of a static topic are physical
	resp, err := t.c.CallOK(ctx, t.addr, req)
	if err != nil {
		return 0, err
	}
	var h protocol.OffsetResponse
	err = resp.DecodeHeader(&h)
	return h.Offset, err
}
