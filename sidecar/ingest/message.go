package ingest

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Message is what a door hands over. All but the body may be left out.
type Message struct {
	Body        []byte
	ID          string        // unique key; made when absent
	Key         string        // business key (KEYS)
	Tag         string        // TAGS
	OrderingKey string        // the sharding key: messages that share it share a queue
	QueueKey    string        // selects the queue instead of any ordering key; it is not stored
	Due         time.Time     // when consumers may get it
	Delay       time.Duration // the same, counted from acceptance; takes precedence over Due
	// WaitedLevel is the delay level that the message has waited for elsewhere. Consumers see it as DELAY.
	WaitedLevel int
	Properties  []Property
	// Encoded are further properties as message.AppendProperty writes them. They are the door's
	// own and are not checked, so reserved names may be among them.
	Encoded []byte
	// Local keeps the message from being forwarded.
	Local bool
	// Opaque keeps a stream from taking the ordering key from a field of the body.
	Opaque bool

	Flag          int32
	SysFlag       message.SysFlag // says how Body is compressed; other bits are dropped
	BornTimestamp int64           // ms since 1970, from the producer; Received when 0 or out of range
	Received      int64           // ms since 1970, by the clock of this host; now when 0

	// Mark, unless it is zero, is stored with the message, so that a repeat is recognized or a position recovered.
	Mark landing.Mark
}

// A Property is one that a producer has set. One with an empty name or value is left out, as is
// one by which sidecars route messages.
type Property struct{ Name, Value string }

// Reserved reports whether the name of a property is RocketMQ's or Sluice's own.
func Reserved(name string) bool {
	return steersBroker(name) || strings.HasPrefix(name, reservedPrefix)
}

// steersBroker reports whether a property is RocketMQ's own, or makes a broker reject the message.
func steersBroker(name string) bool {
	return message.IsSystemProperty(name) || name == message.PropertyInnerNum
}

func (m *Message) attributes() [4]Property {
	return [...]Property{
		{message.PropertyUniqueKey, m.ID}, {message.PropertyKeys, m.Key},
		{message.PropertyTags, m.Tag}, {message.PropertyShardingKey, m.OrderingKey},
	}
}

// Check says why Put would refuse the attributes or properties of a message, or nil.
func (m *Message) Check() error {
	for _, p := range m.attributes() {
		if err := p.check(); err != nil {
			return err
		}
	}
	for _, p := range m.Properties {
		if steersBroker(p.Name) || p.Name == duetime.PropertyLevel || setterOf(p.Name) == byNobody {
			return fmt.Errorf("property %.64q is reserved", p.Name)
		}
		if p.Name == propertyTTL && p.Value == "" { // the engine checks other values, but would not see this one
			return fmt.Errorf("property %s is empty; give a duration such as 90s, or leave it out", propertyTTL)
		}
		if err := p.check(); err != nil {
			return err
		}
	}
	return nil
}

func (p Property) check() error {
	const separators = "\x01\x02"
	if p.Value != "" && (strings.ContainsAny(p.Name, separators) || strings.ContainsAny(p.Value, separators)) {
		return fmt.Errorf("%.64s: the bytes 0x01 and 0x02 are not allowed", p.Name)
	}
	return nil
}

// encode writes all properties into the room of buf.
func (m *Message) encode(buf []byte) []byte {
	buf = appendEncoded(buf[:0], m.Encoded)
	for _, p := range m.attributes() {
		buf = message.AppendProperty(buf, p.Name, p.Value)
	}
	if m.Delay > 0 {
		millis := (m.Delay - 1).Milliseconds() + 1 // rounded up
		buf = message.AppendProperty(buf, message.PropertyTimerDelayMillis, strconv.FormatInt(millis, 10))
	} else if !m.Due.IsZero() {
		buf = message.AppendProperty(buf, message.PropertyTimerDeliverMillis, strconv.FormatInt(m.Due.UnixMilli(), 10))
	}
	if m.Local {
		buf = message.AppendProperty(buf, propertyLocal, "true")
	}
	if m.WaitedLevel > 0 {
		buf = message.AppendProperty(buf, duetime.PropertyLevel, strconv.Itoa(m.WaitedLevel))
	}
	for _, p := range m.Properties {
		if setterOf(p.Name) == byProducer {
			buf = message.AppendProperty(buf, p.Name, p.Value)
		}
	}
	if len(m.Encoded) > 0 { // only those can name an edge
		buf = origin.Keep(buf, buf)
	}
	return buf
}

// withKeyFrom returns the encoded properties of m with a field of its body as the sharding key. If the body lacks the
// field, or it does not fit into a property, they stay as they are.
func (m *Message) withKeyFrom(field bodyfield.Path, properties []byte) []byte {
	const maxKey = 1024
	key := bodyfield.Body{Bytes: m.Body, Flag: m.SysFlag}.Field(field).PropertyText()
	if len(key) == 0 || len(key) > maxKey || len(properties)+len(key) > message.MaxPropertiesLen-maxKey {
		return properties
	}
	if _, has := message.Property(properties, message.PropertyShardingKey); has {
		properties = message.AppendPropertiesIf(nil, properties, func(name []byte) bool { return string(name) != message.PropertyShardingKey })
	}
	return message.AppendProperty(properties, message.PropertyShardingKey, string(key))
}
