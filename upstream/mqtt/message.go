package mqtt

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A publication is a PUBLISH without its packet id. It shares the payload with its message.
type publication struct {
	topic      string
	properties []byte // without their length and the alias
	payload    []byte
	stored     int64  // see forward.Unreceived
	logOffset  int64  // tells which of two messages is newer
	id         string // among its user properties
	echo       digest // 0 unless the server may send it back
	value      digest // 0 unless it is retained
	alias      uint16
	version    version
	retain     bool
	superseded bool // the server has a newer retained message, so this one goes without the flag
}

// propertyBytes returns the length of the property list.
func (p *publication) propertyBytes() int {
	if p.alias != 0 {
		return len(p.properties) + aliasBytes
	}
	return len(p.properties)
}

func varintBytes(n int) int { return max((bits.Len(uint(n))+6)/7, 1) }

// length returns the bytes after the fixed header.
func (p *publication) length() int {
	n := 2 + len(p.topic) + 2 + len(p.payload)
	if p.version == mqtt5 {
		n += varintBytes(p.propertyBytes()) + p.propertyBytes()
	}
	return n
}

// size returns the bytes of the packet.
func (p *publication) size() int { return 1 + varintBytes(p.length()) + p.length() }

func (p *publication) appendTo(out []byte, qos byte, id uint16) []byte {
	out = appendHeader(out, qos, p.retain && !p.superseded, p.length())
	out = append(binary.BigEndian.AppendUint16(out, uint16(len(p.topic))), p.topic...)
	out = binary.BigEndian.AppendUint16(out, id)
	if p.version == mqtt5 {
		out = append(binary.AppendUvarint(out, uint64(p.propertyBytes())), p.properties...)
	}
	if p.alias != 0 {
		out = binary.BigEndian.AppendUint16(append(out, packets.PropTopicAlias), p.alias)
	}
	return append(out, p.payload...)
}

// isMetadata reports whether a sidecar adds a property to the messages of its producers.
func isMetadata(name string) bool {
	switch name {
	case message.PropertyUniqueKey, forward.PropertyEdge, mqttprops.Client, mqttprops.QoS, mqttprops.Will, mqttprops.EdgeNode:
		return true
	}
	return false
}

// encode converts an exported message. local, which may be nil, tells how long that has waited. An error is a
// *forward.RejectedError.
func (d *Driver) encode(m *message.Message, l *limits, local forward.Local) (p publication, err error) {
	fields, others := mqttprops.Read(m.Properties)
	p = publication{
		topic: fields.Topic, payload: fields.Payload(m.Body), stored: m.StoreTimestamp, logOffset: m.PhysicalOffset,
		retain: fields.Retain && l.retains, version: l.version,
	}
	if d.topic != nil {
		topic, err := d.topic.AppendAddress(nil, m, nil)
		if err != nil {
			return p, &forward.RejectedError{Reason: err.Error()}
		}
		p.topic = string(topic)
	} else if p.topic == "" {
		p.topic = m.Topic
	}
	renamed := fields.Topic != "" && fields.Topic != p.topic
	p.topic = d.prefixes().Apply(p.topic)
	if err := mqttprops.CheckTopic(p.topic); err != nil {
		return p, &forward.RejectedError{Reason: fmt.Sprintf("its topic is %.200q, but %s", p.topic, err)}
	}
	if l.version == mqtt5 {
		if fields.Response != "" {
			fields.Response = d.fetcher.list.Load().serverTopic(fields.Response)
		}
		if fields.Expiry > 0 && local != nil {
			fields.Expiry = fields.Expiry.After(local.Age(m.PhysicalOffset))
		}
		fields.UTF8 = fields.UTF8 && utf8.Valid(p.payload) // a route may have changed that
		user := d.userProperties(&fields, others)
		if renamed {
			user = append(user, packets.User{Key: mqttprops.Topic, Value: mqttprops.ToPlain(fields.Topic)})
		}
		if i := slices.IndexFunc(user, func(u packets.User) bool { return u.Key == message.PropertyUniqueKey }); i >= 0 {
			p.id = user[i].Value
		}
		if p.properties, err = packProperties(&fields, user); err != nil {
			return p, &forward.RejectedError{Reason: "MQTT cannot carry its properties: " + err.Error()}
		}
	}
	if p.size() > l.maxPacket {
		return p, &forward.RejectedError{Reason: fmt.Sprintf("its packet has %d bytes, and the server's Maximum Packet Size is %d", p.size(), l.maxPacket)}
	}
	if fields.Retain && !p.retain {
		d.droppedRetain.Store(true)
	}
	return p, nil
}

// userProperties returns those that a client has set, as they were, and then the message's other properties. They have no
// string on which a server may disconnect.
func (d *Driver) userProperties(fields *mqttprops.Fields, stored []mqttprops.Pair) (user []packets.User) {
	listed, others := mqttprops.Unfold(stored, fields.Layout)
	all := append(listed, slices.DeleteFunc(others, func(u mqttprops.Pair) bool {
		addedByInput := u.Key == mqttprops.Door || u.Key == message.PropertyShardingKey && u.Value == fields.Topic
		return addedByInput || d.o.OmitMetadata && isMetadata(u.Key)
	})...)
	for _, u := range all {
		// A client's property keeps its prefix where it would pass for one of the message's own, or name its edge.
		if name, escaped := strings.CutPrefix(u.Key, mqttprops.User); escaped && name != origin.Property && name != forward.PropertyEdge &&
			!slices.ContainsFunc(all, func(own mqttprops.Pair) bool { return own.Key == name }) {
			u.Key = name
		}
		user = append(user, packets.User{Key: mqttprops.ToPlain(u.Key), Value: mqttprops.ToPlain(u.Value)})
	}
	return user
}

// packProperties returns the property list.
func packProperties(fields *mqttprops.Fields, user []packets.User) ([]byte, error) {
	p := packets.Properties{ContentType: mqttprops.ToPlain(fields.ContentType), CorrelationData: fields.Correlation, User: user}
	if mqttprops.CheckTopic(fields.Response) == nil {
		p.ResponseTopic = fields.Response
	}
	if fields.Expiry > 0 {
		p.MessageExpiry = new(uint32(fields.Expiry))
	}
	if fields.UTF8 {
		p.PayloadFormat = new(byte(1))
	}
	longest := max(len(p.ContentType), len(p.CorrelationData))
	for _, u := range p.User {
		longest = max(longest, len(u.Key), len(u.Value))
	}
	if longest > mqttprops.MaxString {
		return nil, fmt.Errorf("one has %d bytes, and the limit is %d", longest, mqttprops.MaxString)
	}
	return p.Pack(packets.PUBLISH)
}
