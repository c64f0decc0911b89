package grpcapi

import (
	"bytes"
	"compress/gzip"
	"crypto/md5" // the digest on whose text all SDKs agree
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/aperturerobotics/protobuf-go-lite/types/known/timestamppb"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// reserved reports whether a property belongs to brokers, or stands for a system property of the gRPC protocol.
func reserved(name string) bool {
	switch name {
	case message.PropertyShardingKey, message.PropertyTraceContext, message.PropertyPriority,
		message.PropertyTransactionID, message.PropertyTransactionCheckTimes, message.PropertyCheckImmunityTime:
		return true
	}
	return message.IsSystemProperty(name)
}

// typeOf returns the type of a message by what it asks for. Only a transaction goes by the declared type.
func typeOf(p *rmqv2.SystemProperties) rmqv2.MessageType {
	switch {
	case p.MessageType == rmqv2.MessageType_TRANSACTION:
		return rmqv2.MessageType_TRANSACTION
	case p.DeliveryTimestamp != nil:
		return rmqv2.MessageType_DELAY
	case p.GetMessageGroup() != "":
		return rmqv2.MessageType_FIFO
	case p.Priority != nil:
		return rmqv2.MessageType_PRIORITY
	}
	return rmqv2.MessageType_NORMAL
}

// checkMessage rejects what cannot be stored as it was sent.
func checkMessage(m *rmqv2.Message) error {
	p := m.SystemProperties
	control := func(s string) bool { return strings.ContainsFunc(s, unicode.IsControl) }
	blank := func(s string) bool { return s != "" && strings.TrimSpace(s) == "" }
	switch {
	case len(m.Body) == 0:
		return failf(rmqv2.Code_MESSAGE_BODY_EMPTY, "the message has no body")
	case strings.TrimSpace(p.GetMessageId()) == "" || control(p.MessageId):
		return failf(rmqv2.Code_ILLEGAL_MESSAGE_ID, "the message id %.64q is blank or has a control character", p.GetMessageId())
	case blank(p.GetTag()) || control(p.GetTag()) || strings.Contains(p.GetTag(), "|"):
		return failf(rmqv2.Code_ILLEGAL_MESSAGE_TAG, "the tag %.64q is blank, or has a | or a control character", p.GetTag())
	case slices.ContainsFunc(p.Keys, blank) || slices.ContainsFunc(p.Keys, control):
		return failf(rmqv2.Code_ILLEGAL_MESSAGE_KEY, "a key is blank or has a control character")
	case blank(p.GetMessageGroup()) || control(p.GetMessageGroup()):
		return failf(rmqv2.Code_ILLEGAL_MESSAGE_GROUP, "the message group %.64q is blank or has a control character", p.GetMessageGroup())
	case control(p.BornHost) || control(p.GetTraceContext()):
		return failf(rmqv2.Code_BAD_REQUEST, "the born host or the trace context has a control character")
	case p.DeliveryTimestamp != nil && (!p.DeliveryTimestamp.IsValid() || p.DeliveryTimestamp.Seconds < 0):
		return failf(rmqv2.Code_ILLEGAL_DELIVERY_TIME, "the delivery time is not between the years 1970 and 9999")
	case p.GetPriority() < 0:
		return failf(rmqv2.Code_BAD_REQUEST, "the priority is %d, want 0 or more", p.GetPriority())
	case p.GetLiteTopic() != "" || p.MessageType == rmqv2.MessageType_LITE:
		return errLiteTopic
	}
	for name, value := range m.UserProperties {
		switch {
		case reserved(name):
			return failf(rmqv2.Code_ILLEGAL_MESSAGE_PROPERTY_KEY, "the property name %q is reserved", name)
		case name == "" || control(name) || strings.ContainsAny(value, "\x01\x02"):
			return failf(rmqv2.Code_ILLEGAL_MESSAGE_PROPERTY_KEY, "the property %.64q has an empty name, a control character in its name, or U+0001 or U+0002 in its value", name)
		}
	}
	return nil
}

// toStored translates a message that a client sends. Its body may have limit bytes.
func toStored(m *rmqv2.Message, limit int) (*message.Message, error) {
	if err := checkMessage(m); err != nil {
		return nil, err
	}
	p := m.SystemProperties
	stored := &message.Message{Topic: m.GetTopic().GetName(), Body: m.Body, Properties: make([]byte, 0, 256)}
	if p.BodyEncoding == rmqv2.Encoding_GZIP {
		var err error
		if stored.Body, err = inflate(m.Body, limit+1); err != nil {
			return nil, failf(rmqv2.Code_MESSAGE_CORRUPTED, "cannot decompress the body: %v", err)
		}
	}
	if len(stored.Body) > limit {
		return nil, failf(rmqv2.Code_MESSAGE_BODY_TOO_LARGE, "the message body is over the limit of %d bytes", limit)
	}
	if stored.BornTimestamp = time.Now().UnixMilli(); p.BornTimestamp.IsValid() && p.BornTimestamp.Seconds > 0 {
		stored.BornTimestamp = p.BornTimestamp.AsTime().UnixMilli()
	}
	add := func(name, value string) { stored.Properties = message.AppendProperty(stored.Properties, name, value) }
	add(message.PropertyUniqueKey, p.MessageId)
	add(message.PropertyTags, p.GetTag())
	add(message.PropertyKeys, strings.Join(p.Keys, " "))
	add(message.PropertyShardingKey, p.GetMessageGroup())
	add(message.PropertyTraceContext, p.GetTraceContext())
	add(message.PropertyBornHost, p.BornHost)
	if p.DeliveryTimestamp != nil {
		add(message.PropertyTimerDeliverMillis, strconv.FormatInt(p.DeliveryTimestamp.AsTime().UnixMilli(), 10))
	}
	if p.Priority != nil {
		add(message.PropertyPriority, strconv.Itoa(int(*p.Priority)))
	}
	if p.MessageType == rmqv2.MessageType_TRANSACTION {
		stored.SysFlag = message.TransactionPrepared
		add(message.PropertyTransactionPrepared, "true")
		add(message.PropertyProducerGroup, producerGroup(stored.Topic))
		if seconds := p.OrphanedTransactionRecoveryDuration.GetSeconds(); seconds > 0 {
			add(message.PropertyCheckImmunityTime, strconv.FormatInt(seconds, 10))
		}
	}
	if len(m.UserProperties) > 0 {
		for _, name := range slices.Sorted(maps.Keys(m.UserProperties)) {
			add(name, m.UserProperties[name])
		}
	}
	if size := len(stored.Properties); size > message.MaxPropertiesLen {
		return nil, failf(rmqv2.Code_MESSAGE_PROPERTIES_TOO_LARGE, "the properties have %d bytes, and the limit is %d", size, message.MaxPropertiesLen)
	}
	return stored, nil
}

// inflate returns at most limit bytes of a body that is marked GZIP. Some SDKs use zlib for that.
func inflate(body []byte, limit int) ([]byte, error) {
	plain, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		start, _, err := message.DecompressPrefix(message.Compressed, body, limit)
		return start, err
	}
	return io.ReadAll(io.LimitReader(plain, int64(limit)))
}

// producerGroup returns the group of the producers of a topic, any of which can be asked about its transactions.
func producerGroup(topic string) string { return topic[:min(len(topic), message.MaxGroupNameLen)] }

// maxPlain is the largest body that is decompressed for a client, in bytes. Remoting clients accept 4 MiB before they compress.
func (o *Options) maxPlain() int { return max(o.MaxMessage, 4<<20) }

// decompress replaces a compressed body, which not every SDK could read, if it has at most limit bytes.
// It reports whether the body is plain now.
func decompress(m *message.Message, limit int) bool {
	plain, err := message.Decompress(m.SysFlag, m.Body, limit)
	if err == nil {
		m.Body, m.SysFlag = plain, m.SysFlag&^(message.Compressed|message.CompressionMask)
	}
	return err == nil
}

// fromStored translates a message for a client.
func fromStored(m *message.Message, topic *rmqv2.Resource) *rmqv2.Message {
	p := &rmqv2.SystemProperties{
		BodyDigest:    &rmqv2.Digest{Type: rmqv2.DigestType_MD5, Checksum: fmt.Sprintf("%X", md5.Sum(m.Body))},
		BodyEncoding:  rmqv2.Encoding_IDENTITY,
		BornTimestamp: timestamp(m.BornTimestamp), StoreTimestamp: timestamp(m.StoreTimestamp), StoreHost: m.StoreHost.String(),
		QueueId: m.QueueID, QueueOffset: new(m.QueueOffset), DeliveryAttempt: new(max(m.ReconsumeTimes+1, 1)),
	}
	if m.SysFlag&message.Compressed != 0 {
		p.BodyEncoding = rmqv2.Encoding_GZIP
	}
	result := &rmqv2.Message{Topic: topic, SystemProperties: p, Body: m.Body}
	origin := ""
	message.EachProperty(m.Properties, func(name, value []byte) bool {
		switch {
		case string(name) == message.PropertyRetryTopic:
			origin = text(value)
		case setSystemProperty(p, name, value), reserved(string(name)):
		case string(name) == cargo.PropertyMark && landing.IsInputMark(value): // meaningful only to the store
		default:
			if result.UserProperties == nil {
				result.UserProperties = map[string]string{}
			}
			result.UserProperties[text(name)] = text(value)
		}
		return true
	})
	if p.MessageType = typeOf(p); p.MessageType == rmqv2.MessageType_PRIORITY {
		p.MessageType = rmqv2.MessageType_NORMAL // older SDKs know no other
	}
	if p.MessageId == "" {
		p.MessageId = message.OffsetID(m.StoreHost, m.PhysicalOffset)
	}
	if p.BornHost == "" {
		p.BornHost = m.BornHost.String()
	}
	if origin != "" && strings.HasPrefix(m.Topic, message.DeadLetterPrefix) {
		p.DeadLetterQueue = &rmqv2.DeadLetterQueue{Topic: origin, MessageId: p.MessageId}
	}
	return result
}

// setSystemProperty sets the field that a stored property stands for, and reports whether there is one.
func setSystemProperty(p *rmqv2.SystemProperties, name, value []byte) bool {
	switch string(name) {
	case message.PropertyUniqueKey:
		p.MessageId = text(value)
	case message.PropertyTags:
		p.Tag = new(text(value))
	case message.PropertyKeys:
		p.Keys = strings.FieldsFunc(text(value), func(r rune) bool { return r == ' ' })
	case message.PropertyShardingKey:
		p.MessageGroup = new(text(value))
	case message.PropertyTraceContext:
		p.TraceContext = new(text(value))
	case message.PropertyBornHost:
		p.BornHost = text(value)
	case message.PropertyTransactionPrepared:
		if bytes.EqualFold(value, []byte("true")) {
			p.MessageType = rmqv2.MessageType_TRANSACTION
		}
	case message.PropertyTimerDeliverMillis:
		if ms, err := strconv.ParseInt(string(value), 10, 64); err == nil {
			p.DeliveryTimestamp = timestamp(ms)
		}
	case message.PropertyPriority:
		if priority, err := strconv.ParseInt(string(value), 10, 32); err == nil && priority >= 0 {
			p.Priority = new(int32(priority))
		}
	default:
		return false
	}
	return true
}

// timestamp returns a time that SDKs can read, whatever a producer's clock said.
func timestamp(ms int64) *timestamppb.Timestamp {
	if !message.ValidTimestamp(ms) {
		ms = 0
	}
	return timestamppb.New(time.UnixMilli(ms))
}
