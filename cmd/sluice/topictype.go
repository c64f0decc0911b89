package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
	"github.com/sluicemq/sluice/protocol"
)

var topicTypes = []string{
	protocol.TopicNormal, protocol.TopicFIFO, protocol.TopicDelay, protocol.TopicTransaction, protocol.TopicPriority, protocol.TopicMixed,
}

// parseTopicType returns the value of --type as brokers spell it.
func parseTopicType(text string) (string, error) {
	if name := strings.ToUpper(text); slices.Contains(topicTypes, name) {
		return name, nil
	}
	return "", usagef("--type: %q is none of %s", text, strings.Join(topicTypes, ", "))
}

// typeOf returns a topic's type, or "" if it has none.
func typeOf(config protocol.TopicConfig) string {
	return config.Attributes[protocol.AttributeMessageType]
}

// checkType returns an error if the broker has accepted a type without storing it, as those before RocketMQ 5 do.
// A user who may not read the topic's settings gets no error.
func (t brokerTopic) checkType(ctx context.Context, want string) error {
	if config, exists, err := t.config(ctx); err == nil && exists && typeOf(config) != want {
		return fmt.Errorf("%s: topic %s is saved without the type %s; types need RocketMQ 5", t.addr, t.name, want)
	}
	return nil
}

// typeOnBroker returns a topic's type on one broker of its route, or "unknown": a user who may consume the topic
// need not be allowed to read its settings, and Apache's proxy does not tell them.
func typeOnBroker(ctx context.Context, c *client.Client, route *client.Route, topic, broker string) string {
	addr, _, _ := route.Broker(broker, 0)
	config, _, err := brokerTopic{c, addr, topic}.config(ctx)
	if err != nil {
		return "unknown"
	}
	return typeOf(config)
}

// listTopicSettings returns the settings of some topics on each master, sorted by topic, and the errors of the masters that fail.
func listTopicSettings(ctx context.Context, c *client.Client, topics []string) (all []topicSettings, failures error) {
	masters, failures := clusteradmin.Masters(ctx, c, "")
	for _, addr := range masters {
		configs, err := brokerTopic{c: c, addr: addr}.allConfigs(ctx)
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("cannot read the topics of %s: %w", addr, err))
		}
		for _, topic := range topics {
			if config, ok := configs[topic]; ok {
				all = append(all, brokerTopic{c, addr, topic}.settings(config))
			}
		}
	}
	slices.SortStableFunc(all, func(a, b topicSettings) int { return cmp.Compare(a.Topic, b.Topic) })
	return all, failures
}

func renderTopicSettings(w io.Writer, all []topicSettings) error {
	rows := [][]any{{"TOPIC", "TYPE", "ADDRESS", "READ", "WRITE", "PERM"}}
	for _, s := range all {
		rows = append(rows, []any{s.Topic, cmp.Or(s.Type, "-"), s.Address, s.ReadQueues, s.WriteQueues, s.Perm})
	}
	return table(w, rows)
}
