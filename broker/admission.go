package broker

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/internal/live"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// admission decides which messages may be stored, and where. It holds the rules of the producePath.
type admission struct {
	gate       Gate // may be nil
	topics     *topics.Table
	autoQueues func(topic string) int
	turns      *turns
	creation   *routing.CreationCheck
	storeHost  netip.AddrPort
	maxMessage int
	keys       *message.UniqueKeys
	// stamps are the properties that this broker sets on every single message,
	// encoded; the client's own values of these names are dropped.
	stamps []byte
	region string
	live   *live.Settings
	// halves takes messages that wait for the end of their transaction, delays those
	// that ask for later delivery.
	halves  aside
	delays  delayPolicy
	light   *lightQueues // nil: messages are in one queue
	access  *access.Control
	clients *clients.Table

	requestQueue func(topic string, properties []byte) (id int32, ok bool, err error) // may be nil
}

// An aside keeps messages out of their topics until something has happened.
type aside interface {
	// SetAside readdresses a message, complete but for its place in the log, to where it
	// waits, or leaves it as it is when there is nothing to wait for. The error is the
	// answer to the one who sent it.
	SetAside(m *message.Message) error
}

const (
	defaultTopicQueues = 4
	nameSeparator      = 0x01
	propertySeparator  = 0x02
)

// admit finds the topic of a message, creating it where that is allowed, and
// the queue. A negative queueID asks for any writable queue; unit says that the
// sender is one of a unit's, which a new topic remembers.
func (a *admission) admit(name, defaultTopic []byte, queueID, askedQueues int32, unit bool) (*topics.Topic, int32, error) {
	topic, err := a.find(name, defaultTopic, askedQueues, unit)
	if err != nil {
		return nil, 0, err
	}
	return a.admitTo(topic, queueID)
}

// find returns the topic of a message, creating it where that is allowed.
func (a *admission) find(name, defaultTopic []byte, askedQueues int32, unit bool) (*topics.Topic, error) {
	if topic, ok := a.topics.GetBytes(name); ok {
		return topic, nil
	}
	return a.create(string(name), string(defaultTopic), int(askedQueues), unit)
}

// admitTo is admit for a topic that is known.
func (a *admission) admitTo(topic *topics.Topic, queueID int32) (*topics.Topic, int32, error) {
	name := topic.Name
	if topic.SendForbidden {
		return nil, 0, protocol.Errorf(protocol.NoPermission, "Sending message to topic[%s] is forbidden.", name)
	}
	if !topic.Writable {
		return nil, 0, protocol.Errorf(protocol.NoPermission, "topic[%s] is not writable (perm %d)", name, topic.Perm)
	}
	if topic.Order && !a.live.Writable() {
		// Others are still taken: their producers leave with the next route.
		return nil, 0, protocol.Errorf(protocol.NoPermission, "the broker sending message is forbidden (brokerPermission)")
	}
	if topic.Mapping != nil { // queueID is logical, and the result physical
		var err error
		if queueID, err = topic.Mapping.WriteQueue(queueID); err != nil {
			return nil, 0, err
		}
	}
	// The single queue of commands also serves programs that name one of the usual eight.
	if queueID < 0 || topic.WriteQueueNums == 1 && topic.Mapping == nil && lookup.IsCommandTopic(name) {
		queueID = a.turns.queue(name, max(topic.WriteQueueNums, 1))
	}
	if limit := max(topic.WriteQueueNums, topic.ReadQueueNums); queueID >= limit {
		return nil, 0, protocol.Errorf(protocol.InvalidParameter,
			"request queueId[%d] is illegal, topic[%s] has %d queues", queueID, name, limit)
	}
	return topic, queueID, nil
}

// create makes a topic for its first message, as Apache's broker does: from the
// default topic that the request names, or for a retry topic on its own.
func (a *admission) create(name, defaultTopic string, asked int, unit bool) (*topics.Topic, error) {
	if err := message.ValidateTopic(name); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	if topics.Internal(name) {
		return nil, protocol.Errorf(protocol.NoPermission, "Sending message to topic[%s] is forbidden.", name)
	}
	if strings.HasPrefix(name, message.RetryPrefix) {
		return a.topics.Ensure(retryTopic(strings.TrimPrefix(name, message.RetryPrefix), 1, unit))
	}
	sysFlag := int32(0)
	if unit {
		sysFlag = protocol.TopicUnit
	}
	if a.autoQueues != nil {
		return a.topics.Ensure(topics.ReadWrite(name, a.autoQueues(name)))
	}
	if asked <= 0 {
		asked = defaultTopicQueues
	}
	ctx, cancel := context.WithTimeout(context.Background(), routing.CreationTimeout)
	defer cancel()
	if a.topics.Template().On {
		if err := a.creation.Admit(ctx, name); err != nil {
			return nil, err
		}
	}
	topic, err := a.topics.AutoCreate(name, defaultTopic, asked, sysFlag)
	if errors.Is(err, topics.ErrNotCreated) {
		return nil, protocol.Errorf(protocol.TopicNotExist, "topic[%s] not exist, apply first please!", name)
	}
	a.creation.AwaitRoute(ctx)
	return topic, err
}

// setAside lets a message wait that may not be read yet. The caller must store local, unless it
// is nil, together with m.
func (a *admission) setAside(m *message.Message, t *traits) (local *message.Message, err error) {
	switch {
	case t.half:
		return nil, a.setHalfAside(m, t)
	case t.delayed:
		return a.delays.apply(m)
	}
	return nil, nil
}

// setHalfAside lets a message wait for the end of its transaction. One that is to wait again then
// must be able to: its producer hears of an error now, and nobody would later.
func (a *admission) setHalfAside(m *message.Message, t *traits) error {
	if t.checked { // a republished message must not pass for a copy of its earlier half message
		m.Properties = message.AppendPropertiesIf(nil, m.Properties, func(name []byte) bool {
			return string(name) != message.PropertyTransactionCheckTimes && string(name) != message.PropertyTransactionPreparedOffset
		})
	}
	committed := *m
	err := a.halves.SetAside(m)
	if err == nil && t.delayed {
		committed.Properties = m.Properties
		_, err = a.delays.apply(&committed)
	}
	return err
}

// stamp appends props as they are stored: with this broker's own properties,
// and a unique key where the client gave none. Properties so long that these
// would not fit stay as the client wrote them.
func (a *admission) stamp(dst, props []byte, t *traits) []byte {
	if t.restamp {
		message.EachProperty(props, func(name, value []byte) bool {
			switch string(name) {
			case message.PropertyMessageRegion, message.PropertyTraceOn, message.PropertyCluster, message.PropertyPopCheckPoint:
			default:
				dst = message.AppendProperty(dst, string(name), string(value))
			}
			return true
		})
	} else {
		dst = append(dst, props...)
	}
	if t.keys.Unique == nil {
		dst = a.identify(dst)
	}
	if len(dst)+len(a.stamps) < message.MaxPropertiesLen-message.CRCSuffixLen {
		dst = append(terminate(dst), a.stamps...)
	}
	return dst
}

// terminate ends a properties text whose last separator an old client left out.
func terminate(props []byte) []byte {
	if n := len(props); n > 0 && props[n-1] != propertySeparator {
		return append(props, propertySeparator)
	}
	return props
}

// identify appends a unique key to props, if there is room.
func (a *admission) identify(props []byte) []byte {
	const pair = len(message.PropertyUniqueKey) + 32 + 3 // the key's digits and three separators
	if len(props)+pair > message.MaxPropertiesLen {
		return props
	}
	props = append(terminate(props), message.PropertyUniqueKey...)
	props = append(props, nameSeparator)
	return append(a.keys.AppendNext(props), propertySeparator)
}

func tooLarge(size, limit int) error {
	return health.OverLimit("max_message", illegal("the message body of %d bytes is over the limit of %d", size, limit))
}

// storeError gives a failed append the code that tells a client what to do
// next: 13 do not send this again, 14 try elsewhere or later, 2 try soon.
func storeError(err error) error {
	var coded *protocol.Error
	switch {
	case err == nil, errors.As(err, &coded), errors.Is(err, landing.ErrBusy):
		return err
	case errors.Is(err, message.ErrPropertiesTooLong), errors.Is(err, message.ErrTopicTooLong), errors.Is(err, spool.ErrTooLarge):
		return protocol.Errorf(protocol.MessageIllegal, "%v", err)
	case errors.Is(err, landing.ErrNotSaved):
		return protocol.Errorf(protocol.ServiceNotAvailable, "service not available now. %v", err)
	case errors.Is(err, spool.ErrUnconfirmed):
		return errcode.Unknown(protocol.SystemError, err.Error())
	case errors.Is(err, spool.ErrSuspended):
		return protocol.Errorf(protocol.ServiceNotAvailable, "service not available now. %v; it resumes when enough slaves are in sync", err)
	case errors.Is(err, spool.ErrStalled):
		return protocol.Errorf(protocol.SystemBusy, "[PC_SYNCHRONIZED]broker busy, start flow control for a while: %v; try again in a second", err)
	case errors.Is(err, spool.ErrMaxBytes):
		return protocol.Errorf(protocol.ServiceNotAvailable, "service not available now. %v; sends resume when older messages can be deleted", err)
	case errors.Is(err, spool.ErrFull):
		return protocol.Errorf(protocol.ServiceNotAvailable, "service not available now. %v; sends resume when the disk has free space", err)
	case errors.Is(err, spool.ErrDisk):
		return protocol.Errorf(protocol.ServiceNotAvailable, "service not available now. %v; sends resume when the disk works", err)
	case errors.Is(err, spool.ErrBroken):
		return protocol.Errorf(protocol.ServiceNotAvailable, "service not available now. %v; sends resume after a restart", err)
	case errors.Is(err, spool.ErrClosed):
		return protocol.Errorf(protocol.ServiceNotAvailable, "service not available now. %v", err)
	case errors.Is(err, context.DeadlineExceeded):
		return protocol.Errorf(protocol.FlushDiskTimeout, "%v", err)
	}
	return protocol.Errorf(protocol.SystemError, "%v", fmt.Errorf("store the message: %w", err))
}
