package forward

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// This file prepares messages for receivers that know nothing of RocketMQ.

// MaxPlainBody bounds a body that is decompressed for such a receiver.
const MaxPlainBody = 64 << 20

// IsLocalProperty reports whether a property means something only to the local broker and its clients.
func IsLocalProperty(name []byte) bool {
	switch string(name) {
	case message.PropertyWait, message.PropertyMessageRegion, message.PropertyTransactionPrepared, message.PropertyRealTopic,
		message.PropertyRealQueueID, message.PropertyTraceOn, message.PropertyCluster, message.PropertyCRC32, PropertyEdge, cargo.PropertyMark,
		cargo.PropertyReplay, httpprops.Leftover:
		return true
	}
	return false
}

// Undue returns the rejection of a delayed message that is not due, for a receiver without timers, or nil.
func Undue(m *message.Message, receiver string) error {
	if due, ok := duetime.Of(m); ok && time.Now().Before(due) {
		return &RejectedError{Reason: receiver + " cannot delay it until " + due.UTC().Format(time.RFC3339), NotBefore: due}
	}
	return nil
}

// Export returns a message of the batch with its upstream topic, its plain body, a unique key, PropertyEdge, and no
// local properties. Address templates are filled in from the result, which is valid until the next call. An error
// is a *RejectedError.
func (t *Transfer) Export(m *message.Message) (*message.Message, error) {
	if err := Undue(m, "the upstream"); err != nil {
		return nil, err
	}
	body, err := message.Decompress(m.SysFlag, m.Body, MaxPlainBody)
	if errors.Is(err, message.ErrBodyTooLong) {
		return nil, &RejectedError{Reason: fmt.Sprintf("its body has more than %d bytes when it is decompressed", MaxPlainBody)}
	} else if err != nil {
		return nil, &RejectedError{Reason: "its body cannot be decompressed: " + err.Error()}
	}
	if t.exported == nil {
		t.exported = new(message.Message)
	}
	properties := message.AppendPropertiesIf(t.exported.Properties[:0], m.Properties, func(name []byte) bool { return !IsLocalProperty(name) })
	if key, _ := message.Property(properties, message.PropertyUniqueKey); len(key) == 0 {
		properties = message.AppendProperty(properties, message.PropertyUniqueKey, FallbackKey(m))
	}
	e := t.exported
	*e = *m
	e.Topic, e.Body, e.SysFlag = t.UpstreamTopic(), body, m.SysFlag&^(message.Compressed|message.CompressionMask)
	e.Properties = message.AppendProperty(properties, PropertyEdge, t.State.ledger.Edge())
	return e, nil
}

// KeyOf returns the ordering key of a message, or else its lookup keys, or nil.
func (b *Batch) KeyOf(m *message.Message) []byte {
	for _, name := range [...]string{cmp.Or(b.KeyProperty, b.OrderingKey), message.PropertyShardingKey, message.PropertyKeys} {
		if key, _ := message.Property(m.Properties, name); len(key) > 0 {
			return key
		}
	}
	return nil
}
