package broker

import (
	"bytes"
	"strings"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// sendableFlags are the sysFlag bits that a producer may set. The store overwrites those of the hosts.
const sendableFlags = message.Compressed | message.CompressionMask | message.MultiTags | message.TransactionMask |
	message.BornHostV6 | message.StoreHostV6

// Bytes of properties that a sidecar keeps free for what its forwarder and the upstream broker add.
const (
	// forwardReserve covers the unique key, the edge's id, the sequence mark, the broker's stamps and the CRC.
	forwardReserve = 512
	// divertReserve also covers the due time and the real topic of a message that waits upstream.
	divertReserve = 1024
	// relayAllowance is the part of a reserve that another sidecar may have used already.
	relayAllowance = 256
)

func illegal(format string, args ...any) error {
	return protocol.Errorf(protocol.MessageIllegal, format, args...)
}

// checkSendHeader rejects the numbers of a send request that no record may hold.
func checkSendHeader(h *protocol.SendMessageRequest) error {
	switch {
	case h.ReconsumeTimes < 0:
		return illegal("reconsumeTimes is %d, want 0 or more", h.ReconsumeTimes)
	case !message.ValidTimestamp(h.BornTimestamp):
		return illegal("bornTimestamp is %d, want milliseconds since 1970 up to the year 9999", h.BornTimestamp)
	}
	return checkSysFlag(message.SysFlag(h.SysFlag))
}

// checkSysFlag rejects flags with which consumers could not decode a message, or would never get it.
func checkSysFlag(flag message.SysFlag) error {
	switch {
	case flag&^sendableFlags != 0:
		return illegal("sysFlag has the unsupported bits %#x", uint32(flag&^sendableFlags))
	case flag&message.CompressionMask > message.CompressionZlib:
		return illegal("sysFlag has the unknown compression type %d, want 0 to 3", (flag&message.CompressionMask)>>8)
	case flag.Transaction() == message.TransactionRollback:
		return illegal("a message cannot be sent as rolled back")
	}
	return nil
}

// checkNew rejects a producer's message that is too large or malformed. The scheduler checks its delay.
func (a *admission) checkNew(m *message.Message, t *traits) error {
	if len(m.Body) > a.maxMessage {
		return tooLarge(len(m.Body), a.maxMessage)
	}
	if err := checkSysFlag(m.SysFlag); err != nil {
		return err
	}
	if t.inner {
		return illegal("property %s is not allowed: inner batches are not supported", message.PropertyInnerNum)
	}
	if a.delays.forward && !t.downlinked && !isGroupTopic(m.Topic) {
		return checkForwardable(m, t)
	}
	return nil
}

// isGroupTopic reports whether a topic holds a group's retries or dead letters. Sidecars forward neither.
func isGroupTopic(topic string) bool {
	return strings.HasPrefix(topic, message.RetryPrefix) || strings.HasPrefix(topic, message.DeadLetterPrefix)
}

// checkForwardable rejects a message that a sidecar could store, but a broker with default settings
// would reject after the producer has gone.
func checkForwardable(m *message.Message, t *traits) error {
	switch {
	case t.recall && !t.timer:
		return illegal("property %s needs the delivery time of the message that it recalls", message.PropertyTimerDeleteUniqueKey)
	case t.light && len(m.Body) == 0:
		return illegal("a message for light queues needs a body")
	}
	size, limit := len(m.Properties), message.MaxPropertiesLen-forwardReserve
	if t.delayed || t.half {
		limit = message.MaxPropertiesLen - divertReserve
	}
	if t.half {
		size += len(t.keys.Unique) // it is repeated as the transaction id
	}
	if t.forwarded {
		limit += relayAllowance
	}
	const replacement = "\uFFFD"
	if single := t.delayed || t.light; single && size*len(replacement) > limit {
		// Outside a batch, properties travel as text.
		size += max(len(bytes.ToValidUTF8(m.Properties, []byte(replacement)))-len(m.Properties), 0)
	}
	if size > limit {
		return health.OverLimit("properties",
			illegal("properties of %d bytes are over the limit of %d, which leaves space for those that forwarding adds", size, limit))
	}
	return nil
}
