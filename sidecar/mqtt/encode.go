package mqtt

import (
	"bytes"
	"encoding/binary"

	"github.com/eclipse/paho.golang/packets"
	packets3 "github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
)

// A dialect is what a client's CONNECT says about the packets that it may be sent.
type dialect struct {
	version   version
	terse     bool   // it wants no reason strings in acknowledgements
	maxPacket uint32 // 0: no limit
}

func (d dialect) accepts(size int) bool { return d.maxPacket == 0 || int64(size) <= int64(d.maxPacket) }

// explain returns properties with the text of a reason, if the client can be sent that.
func (d dialect) explain(r reason) *packets.Properties {
	const otherBytes = 16 // of the packet, at most
	if !mqttprops.Plain(r.text) || !d.accepts(len(r.text)+otherBytes) {
		return nil
	}
	return &packets.Properties{ReasonString: r.text}
}

func append5(to []byte, p packets.Packet) []byte {
	out := bytes.NewBuffer(to)
	_, _ = p.WriteTo(out) // fails only for more than 256 MiB
	return out.Bytes()
}

func append3(to []byte, p packets3.ControlPacket) []byte {
	out := bytes.NewBuffer(to)
	_ = p.Write(out) // fails only for strings, and these packets have none
	return out.Bytes()
}

// appendAck appends a PUBACK, PUBREC, PUBREL or PUBCOMP that reports success, in any version.
func appendAck(to []byte, kind byte, id uint16) []byte {
	first := kind << 4
	if kind == packets.PUBREL {
		first |= 2
	}
	return append(to, first, 2, byte(id>>8), byte(id))
}

// appendRejection appends a PUBACK or PUBREC of MQTT 5 that reports an error.
func (d dialect) appendRejection(to []byte, kind byte, id uint16, r reason) []byte {
	var properties *packets.Properties
	if !d.terse {
		properties = d.explain(r)
	}
	if kind == packets.PUBREC {
		return append5(to, &packets.Pubrec{PacketID: id, ReasonCode: byte(r.code), Properties: properties})
	}
	return append5(to, &packets.Puback{PacketID: id, ReasonCode: byte(r.code), Properties: properties})
}

func (d dialect) connack(code reasonCode, present bool, properties *packets.Properties) []byte {
	if d.version == mqtt5 {
		return append5(nil, &packets.Connack{ReasonCode: byte(code), SessionPresent: present, Properties: properties})
	}
	p := &packets3.ConnackPacket{FixedHeader: packets3.FixedHeader{MessageType: packets3.Connack}, SessionPresent: present && d.version != mqtt31}
	switch code {
	case codeSuccess:
	case codeUnsupportedVersion:
		p.ReturnCode = packets3.ErrRefusedBadProtocolVersion
	case codeBadClientID:
		p.ReturnCode = packets3.ErrRefusedIDRejected
	case codeUnavailable:
		p.ReturnCode = packets3.ErrRefusedServerUnavailable
	case codeMalformed:
		return nil // MQTT 3 has no return code for it
	default:
		p.ReturnCode = packets3.ErrRefusedNotAuthorised
	}
	return append3(nil, p)
}

func (d dialect) suback(id uint16, codes []byte) []byte {
	if d.version == mqtt5 {
		return append5(nil, &packets.Suback{PacketID: id, Reasons: codes})
	}
	p := &packets3.SubackPacket{FixedHeader: packets3.FixedHeader{MessageType: packets3.Suback}, MessageID: id}
	for _, code := range codes {
		p.ReturnCodes = append(p.ReturnCodes, min(code, byte(codeFailure)))
	}
	return append3(nil, p)
}

func (d dialect) unsuback(id uint16, codes []byte) []byte {
	if d.version == mqtt5 {
		return append5(nil, &packets.Unsuback{PacketID: id, Reasons: codes})
	}
	return appendAck(nil, packets.UNSUBACK, id)
}

// appendPublishHead appends a PUBLISH up to its payload. Paho's encoders would copy the payload,
// and write only one subscription identifier.
func (d dialect) appendPublishHead(to []byte, m *delivery) []byte {
	var properties []byte
	if d.version == mqtt5 {
		properties = packProperties(m)
	}
	first, length := packets.PUBLISH<<4|m.qos<<1, 2+len(m.Name)+len(properties)+len(m.Payload)
	if m.qos > 0 {
		length += 2
	}
	if m.dup {
		first |= flagDup
	}
	if m.retained {
		first |= flagRetain
	}
	to = binary.AppendUvarint(append(to, first), uint64(length))
	to = append(binary.BigEndian.AppendUint16(to, uint16(len(m.Name))), m.Name...)
	if m.qos > 0 {
		to = binary.BigEndian.AppendUint16(to, m.id)
	}
	return append(to, properties...)
}

// packProperties returns the property list of a delivery, with its length.
func packProperties(m *delivery) []byte {
	properties := m.properties(m.remainingLifetime())
	list, _ := properties.Pack(packets.PUBLISH) // fails only for a subscription identifier
	for _, id := range m.subscriptionIDs {
		list = binary.AppendUvarint(append(list, packets.PropSubscriptionIdentifier), uint64(id))
	}
	return append(binary.AppendUvarint(nil, uint64(len(list))), list...)
}
