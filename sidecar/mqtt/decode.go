package mqtt

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/eclipse/paho.golang/packets"
	packets3 "github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// The Paho codecs allocate whatever a packet declares, so they only get packets that are complete
// and within our limits. They also accept truncated property lists and invalid strings, which the
// functions here check. Packets of MQTT 3 are converted to the types of MQTT 5.

// A version is a protocol level.
type version byte

const (
	mqtt31  version = 3
	mqtt311 version = 4
	mqtt5   version = 5

	// bridgeBit is set in the protocol level by a bridge of mosquitto.
	bridgeBit = 0x80
)

const longestHeader = 5 // bytes

// A header is the fixed header of a packet.
type header struct {
	kind, flags byte
	length      int // of the rest of the packet
}

const reservedOptions = 0xc0 // bits of a subscription's options

// The flags of PUBLISH beside its QoS.
const flagRetain, flagDup = 0x01, 0x08

func (h header) qos() byte { return h.flags >> 1 & 3 }

func malformed(kind byte, problem any) error {
	name := (&packets.ControlPacket{FixedHeader: packets.FixedHeader{Type: kind}}).PacketType()
	return reasonf(codeMalformed, "malformed %s: %v", name, problem)
}

// atMostOnce reports whether the packet is a PUBLISH of QoS 0, which its sender never repeats.
func (h header) atMostOnce() bool { return h.kind == packets.PUBLISH && h.qos() == 0 }

// peekHeader returns the next header and its size, and leaves it in the reader.
func peekHeader(in *bufio.Reader) (h header, size int, err error) {
	for size = 2; size <= longestHeader; size++ {
		b, err := in.Peek(size)
		if err != nil {
			return h, 0, err
		}
		digit := b[size-1]
		h.kind, h.flags = b[0]>>4, b[0]&15
		if h.length |= int(digit&0x7f) << (7 * (size - 2)); digit < 0x80 {
			return h, size, nil
		}
	}
	return h, 0, malformed(h.kind, "the length has more than four bytes")
}

// readHeader consumes the next header only if it is complete and valid.
func readHeader(in *bufio.Reader, v version) (header, error) {
	h, size, err := peekHeader(in)
	if err == nil {
		err = h.checkFlags(v)
	}
	if err == nil {
		_, err = in.Discard(size)
	}
	return h, err
}

func (h header) checkFlags(v version) error {
	valid := h.flags == 0
	switch h.kind {
	case packets.PUBLISH:
		valid = h.qos() <= 2
	case packets.PUBREL, packets.SUBSCRIBE, packets.UNSUBSCRIBE:
		valid = h.flags == 2
	}
	if !valid && (v != mqtt31 || h.kind == packets.PUBLISH) { // MQTT 3.1 does not reserve unused flags
		return malformed(h.kind, "invalid flags")
	}
	return nil
}

// cutString splits a length-prefixed string from the start of b.
func cutString(b []byte) (text, rest []byte, ok bool) {
	if len(b) < 2 {
		return nil, nil, false
	}
	end := 2 + int(binary.BigEndian.Uint16(b))
	if end > len(b) {
		return nil, nil, false
	}
	return b[2:end], b[end:], true
}

// cutProperties splits a property list, with its length, from the start of b.
func cutProperties(b []byte) (list, rest []byte, ok bool) {
	length, n := binary.Uvarint(b)
	if n <= 0 || n > 4 || length > uint64(len(b)-n) {
		return nil, nil, false
	}
	return b[:n+int(length)], b[n+int(length):], true
}

// wellFormed reports whether a packet may contain a string at all. Ill-formed UTF-8 or U+0000 ends the connection.
func wellFormed(s string) bool { return utf8.ValidString(s) && !strings.Contains(s, "\x00") }

// A connectRequest is a CONNECT of any version. Its properties are never nil.
type connectRequest struct {
	packets.Connect
	version version // 0 if the packet is too short or of another protocol
	bridge  bool
}

// decodeConnect also returns the version with an error, so that the client can be told.
func decodeConnect(body []byte) (r connectRequest, err error) {
	name, rest, ok := cutString(body)
	if !ok || len(rest) < 2 || string(name) != "MQTT" && string(name) != "MQIsdp" {
		return r, malformed(packets.CONNECT, "the protocol name is neither MQTT nor MQIsdp")
	}
	r.Properties, r.WillProperties = new(packets.Properties), new(packets.Properties)
	r.version, r.bridge = version(rest[0]&^bridgeBit), rest[0]&bridgeBit != 0
	if r.version < mqtt31 || r.version > mqtt5 || (r.version == mqtt31) != (string(name) == "MQIsdp") {
		r.version = mqtt311
		return r, reasonf(codeUnsupportedVersion, "unsupported protocol level %d of %s", rest[0], name)
	}
	in := bytes.NewBuffer(body)
	if r.version == mqtt5 {
		err = r.Unpack(in)
	} else {
		err = r.unpack3(in)
	}
	switch {
	case err != nil:
		return r, malformed(packets.CONNECT, err)
	case in.Len() > 0:
		return r, malformed(packets.CONNECT, "data after the last field")
	case rest[1]&1 != 0 || r.WillFlag && r.WillQOS > 2:
		return r, malformed(packets.CONNECT, "invalid flags")
	case !wellFormed(r.Username):
		return r, malformed(packets.CONNECT, "the user name is not valid UTF-8")
	case isZero(r.Properties.ReceiveMaximum) || isZero(r.Properties.MaximumPacketSize):
		return r, reason{codeProtocolError, "Receive Maximum or Maximum Packet Size is 0"}
	}
	return r, nil
}

func (r *connectRequest) unpack3(in io.Reader) error {
	var p packets3.ConnectPacket
	err := p.Unpack(in)
	r.ClientID, r.CleanStart, r.KeepAlive, r.Username, r.Password = p.ClientIdentifier, p.CleanSession, p.Keepalive, p.Username, p.Password
	r.WillFlag, r.WillQOS, r.WillRetain, r.WillTopic, r.WillMessage = p.WillFlag, p.WillQos, p.WillRetain, p.WillTopic, p.WillMessage
	return err
}

// isZero reports whether a property is present with the value 0.
func isZero[T uint16 | uint32 | byte | int](property *T) bool {
	return property != nil && *property == 0
}

// valueOf returns the value of a property, or 0 if it is absent.
func valueOf[T uint16 | uint32 | byte | int](property *T) T {
	if property == nil {
		return 0
	}
	return *property
}

// A publishRequest is a PUBLISH. Its name and payload are parts of the packet.
type publishRequest struct {
	name, payload []byte
	id            uint16
	properties    *packets.Properties // nil if there are none
}

// decodePublish uses Paho only for the properties, because its decoders copy the payload.
func decodePublish(v version, h header, body []byte) (r publishRequest, err error) {
	var ok bool
	if r.name, body, ok = cutString(body); !ok {
		return r, malformed(h.kind, "truncated topic")
	}
	if h.qos() > 0 {
		if r.id, err = decodeID(h.kind, body); err != nil {
			return r, err
		}
		body = body[2:]
	}
	if v != mqtt5 {
		r.payload = body
		return r, nil
	}
	list, payload, ok := cutProperties(body)
	switch r.payload = payload; {
	case !ok:
		return r, malformed(h.kind, "truncated properties")
	case len(list) == 1:
		return r, nil
	case len(list) > maxControlPacket:
		return r, longProperties(list)
	}
	r.properties = new(packets.Properties)
	if err := r.properties.Unpack(bytes.NewBuffer(list), packets.PUBLISH); err != nil {
		return r, malformed(h.kind, err)
	}
	return r, nil
}

func longProperties(list []byte) error {
	return health.OverLimit("properties", reasonf(codeTooLarge, "properties of %d bytes exceed the limit of %d", len(list), maxControlPacket))
}

// decodeID returns the packet id at the start of b.
func decodeID(kind byte, b []byte) (uint16, error) {
	if len(b) < 2 || b[0]|b[1] == 0 {
		return 0, malformed(kind, "no packet id")
	}
	return binary.BigEndian.Uint16(b), nil
}

// checkFilters checks the structure of a SUBSCRIBE or UNSUBSCRIBE.
func checkFilters(v version, kind byte, body []byte) error {
	if _, err := decodeID(kind, body); err != nil {
		return err
	}
	filters := body[2:]
	if v == mqtt5 {
		var list []byte
		list, filters, _ = cutProperties(filters)
		if len(list) > maxControlPacket {
			return longProperties(list)
		}
	}
	if len(filters) == 0 {
		return malformed(kind, "no topic filter")
	}
	for n := 0; len(filters) > 0; n++ {
		if n == maxSubscriptions { // short filters take much more memory than text
			return health.OverLimit("subscriptions", reasonf(codeTooLarge, "a packet has more than %d topic filters", maxSubscriptions))
		}
		filter, rest, ok := cutString(filters)
		if !ok || !wellFormed(string(filter)) {
			return malformed(kind, "a topic filter is truncated or not valid UTF-8")
		}
		if filters = rest; kind == packets.SUBSCRIBE {
			if len(rest) == 0 || rest[0]&reservedOptions != 0 {
				return malformed(kind, "invalid options")
			}
			filters = rest[1:]
		}
	}
	return nil
}

func decodeSubscribe(v version, body []byte) (packets.Subscribe, error) {
	r := packets.Subscribe{Properties: new(packets.Properties)}
	err := checkFilters(v, packets.SUBSCRIBE, body)
	if err != nil {
		return r, err
	}
	if v == mqtt5 {
		err = r.Unpack(bytes.NewBuffer(body))
	} else {
		p := packets3.SubscribePacket{FixedHeader: packets3.FixedHeader{RemainingLength: len(body)}}
		err = p.Unpack(bytes.NewBuffer(body))
		r.PacketID = p.MessageID
		for i, qos := range p.Qoss {
			r.Subscriptions = append(r.Subscriptions, packets.SubOptions{Topic: p.Topics[i], QoS: qos})
		}
	}
	if err != nil {
		return r, malformed(packets.SUBSCRIBE, err)
	}
	for _, s := range r.Subscriptions {
		if s.QoS > 2 || s.RetainHandling > packets.RetainDoNotSend || isZero(r.Properties.SubscriptionIdentifier) {
			return r, malformed(packets.SUBSCRIBE, "invalid options")
		}
		if s.NoLocal && strings.HasPrefix(s.Topic, sharePrefix) {
			return r, reason{codeProtocolError, "a shared subscription cannot have the option No Local"}
		}
	}
	return r, nil
}

func decodeUnsubscribe(v version, body []byte) (packets.Unsubscribe, error) {
	r := packets.Unsubscribe{Properties: new(packets.Properties)}
	err := checkFilters(v, packets.UNSUBSCRIBE, body)
	if err != nil {
		return r, err
	}
	if v == mqtt5 {
		err = r.Unpack(bytes.NewBuffer(body))
	} else {
		var p packets3.UnsubscribePacket
		err = p.Unpack(bytes.NewBuffer(body))
		r.PacketID, r.Topics = p.MessageID, p.Topics
	}
	if err != nil {
		return r, malformed(packets.UNSUBSCRIBE, err)
	}
	return r, nil
}

func decodeDisconnect(v version, body []byte) (packets.Disconnect, error) {
	r := packets.Disconnect{Properties: new(packets.Properties)}
	if len(body) == 0 {
		return r, nil
	}
	if v != mqtt5 {
		return r, malformed(packets.DISCONNECT, "it has a body")
	}
	if err := r.Unpack(bytes.NewBuffer(body)); err != nil {
		return r, malformed(packets.DISCONNECT, err)
	}
	return r, nil
}
