package client

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// Message is a message to send, or a received one. Its methods ID, Tag, Keys, OrderingKey and Property
// read what the MessageOptions set.
type Message = message.Message

// Queue names one queue of a topic on one broker.
type Queue = protocol.MessageQueue

// A MessageOption sets an attribute of a message. If its value is invalid, sending the message fails with ErrMessage.
type MessageOption func(*Message)

// NewMessage returns a message for a topic. It does not copy body.
func NewMessage(topic string, body []byte, options ...MessageOption) *Message {
	m := &Message{Topic: topic, Body: body}
	for _, option := range options {
		option(m)
	}
	return m
}

// WithTag sets the tag, by which consumers can filter. A message has one tag, without "||" or surrounding spaces.
func WithTag(tag string) MessageOption {
	return func(m *Message) {
		if strings.Contains(tag, "||") || strings.TrimSpace(tag) != tag {
			invalidate(m, fmt.Sprintf(`no subscription can select the tag %.64q: it has "||" or surrounding spaces`, tag))
		}
		setProperty(m, message.PropertyTags, tag)
	}
}

// WithKeys sets the keys by which operators can look the message up. A key cannot contain a space.
func WithKeys(keys ...string) MessageOption {
	return func(m *Message) {
		for _, key := range keys {
			if strings.Contains(key, " ") {
				invalidate(m, fmt.Sprintf("key %.64q contains a space, which separates keys", key))
			}
		}
		setProperty(m, message.PropertyKeys, strings.Join(keys, " "))
	}
}

// WithOrderingKey puts all messages with this key into one queue, in the order in which they are sent.
// The empty key means no ordering.
func WithOrderingKey(key string) MessageOption {
	return func(m *Message) { setProperty(m, message.PropertyShardingKey, key) }
}

// WithPriority stores the message in the queue with that id, or in the topic's last one. Pops of a topic of the type
// PRIORITY serve higher queues first. It has no effect with an ordering key, a delay or a transaction, or in a batch.
func WithPriority(priority int) MessageOption {
	return func(m *Message) {
		if priority < 0 {
			invalidate(m, fmt.Sprintf("priority %d is negative", priority))
		}
		setProperty(m, message.PropertyPriority, strconv.Itoa(min(priority, math.MaxInt32)))
	}
}

// WithID sets the message id instead of a generated one, so that consumers can recognize a repeated send.
func WithID(id string) MessageOption {
	return func(m *Message) { setProperty(m, message.PropertyUniqueKey, id) }
}

// WithDelay hides the message from consumers for d after it is stored. Zero or less means no delay.
func WithDelay(d time.Duration) MessageOption {
	return func(m *Message) {
		if d > 0 {
			setDelay(m, message.PropertyTimerDelayMillis, max(d.Milliseconds(), 1))
		}
	}
}

// WithDeliveryTime hides the message from consumers until t by the broker's clock. The zero time means no delay.
func WithDeliveryTime(t time.Time) MessageOption {
	return func(m *Message) {
		if t.UnixMilli() > 0 {
			setDelay(m, message.PropertyTimerDeliverMillis, t.UnixMilli())
		}
	}
}

// WithDelayLevel delays the message by one of the broker's levels. By default, 1 to 18 mean
// 1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h. Zero means no delay.
func WithDelayLevel(level int) MessageOption {
	return func(m *Message) {
		if level < 0 {
			invalidate(m, fmt.Sprintf("delay level %d is negative", level))
		} else if level > 0 {
			setDelay(m, message.PropertyDelay, int64(level))
		}
	}
}

// WithProperty sets an application property, which SQL92 filters can test. An empty value sets nothing.
// Names that RocketMQ reserves are invalid.
func WithProperty(name, value string) MessageOption {
	return func(m *Message) {
		switch {
		case name == "":
			invalidate(m, "a property has no name")
		case message.IsSystemProperty(name):
			invalidate(m, fmt.Sprintf("the property name %s is reserved", name))
		default:
			setProperty(m, name, value)
		}
	}
}

func setProperty(m *Message, name, value string) {
	if strings.ContainsAny(name, "\x01\x02") || strings.ContainsAny(value, "\x01\x02") {
		invalidate(m, fmt.Sprintf("property %.64q contains the byte 0x01 or 0x02, which the protocol cannot carry", name))
		return
	}
	m.SetProperty(name, value)
}

// propertyInvalid carries an option's error to the send, so that NewMessage can be used as an argument.
const propertyInvalid = message.PropertyTransientPrefix + "INVALID_OPTION"

func invalidate(m *Message, reason string) { m.SetProperty(propertyInvalid, reason) }

// checkOptions returns the error of an invalid MessageOption.
func checkOptions(m *Message) error {
	if reason, invalid := message.Property(m.Properties, propertyInvalid); invalid {
		return fmt.Errorf("%w: %s", ErrMessage, reason)
	}
	return nil
}
