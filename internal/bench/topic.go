package bench

import (
	"context"
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// topicConfig returns the configuration of the topic. If the topic is missing and createQueues is
// positive, it is created. An existing topic is never changed: fewer queues would hide its messages.
func (t Target) topicConfig(ctx context.Context, createQueues int32) (protocol.TopicConfig, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c, err := t.dial(ctx)
	if err != nil {
		return protocol.TopicConfig{}, err
	}
	config, err := lookUpTopic(c, t.Topic)
	if err == nil {
		return config, nil
	}
	if createQueues == 0 || !errcode.Is(err, protocol.TopicNotExist) {
		return config, fmt.Errorf("cannot look up topic %s: %w", t.Topic, err)
	}
	if _, err := c.callOK(protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{
		Topic: t.Topic, DefaultTopic: message.TopicAutoCreate, ReadQueueNums: createQueues, WriteQueueNums: createQueues,
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
	}); err != nil {
		return config, fmt.Errorf("cannot create topic %s: %w", t.Topic, err)
	}
	return protocol.TopicConfig{ReadQueueNums: createQueues, WriteQueueNums: createQueues}, nil
}

func lookUpTopic(c *conn, topic string) (config protocol.TopicConfig, err error) {
	response, err := c.callOK(protocol.GetTopicConfig, &protocol.TopicRequest{Topic: topic})
	if errcode.Is(err, protocol.RequestCodeNotSupported) {
		return findInTopicTable(c, topic)
	}
	if err == nil {
		err = protocol.Unmarshal(response.Body, &config)
	}
	return config, err
}

// findInTopicTable serves RocketMQ 4 brokers, which only return all topics at once.
func findInTopicTable(c *conn, topic string) (protocol.TopicConfig, error) {
	response, err := c.callOK(protocol.GetAllTopicConfig, nil)
	if errcode.Is(err, protocol.RequestCodeNotSupported) {
		err = errors.New("the server is not a broker; if it is a name server, give the address of one of its brokers")
	}
	if err != nil {
		return protocol.TopicConfig{}, err
	}
	var table struct {
		Topics map[string]protocol.TopicConfig `json:"topicConfigTable"`
	}
	if err := protocol.Unmarshal(response.Body, &table); err != nil {
		return protocol.TopicConfig{}, err
	}
	config, ok := table.Topics[topic]
	if !ok {
		return config, &protocol.Error{Code: protocol.TopicNotExist}
	}
	return config, nil
}
