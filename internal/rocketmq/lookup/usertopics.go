package lookup

import (
	"strings"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// IsUserTopic tells a user's topic from those that brokers make for themselves. Every cluster and
// every broker has topics of its own name.
func IsUserTopic(topic string, info *protocol.ClusterInfo) bool {
	name := strings.TrimSuffix(topic, message.ReplyTopicSuffix)
	if _, ok := info.ClusterAddrTable[name]; ok {
		return false
	}
	if _, ok := info.BrokerAddrTable[topic]; ok {
		return false
	}
	// Newer brokers have system topics that this binary does not know, under one prefix.
	if strings.HasPrefix(strings.ToLower(topic), message.SystemTopicPrefix) {
		return false
	}
	return !message.IsSystemTopic(topic) && !strings.HasPrefix(topic, message.RetryPrefix) &&
		!strings.HasPrefix(topic, message.DeadLetterPrefix)
}

// IsCommandTopic reports whether a topic has one of the names that a fleet reserves for the commands to its edges.
func IsCommandTopic(topic string) bool {
	return topic == "commands" || strings.HasPrefix(topic, "commands-")
}
