package mqtt

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/eclipse/paho.golang/packets"
	packets3 "github.com/eclipse/paho.mqtt.golang/packets"
)

// A version is a protocol level.
type version byte

const (
	mqtt311 version = 4
	mqtt5   version = 5
)

var versions = map[string]version{"": 0, "auto": 0, "3.1.1": mqtt311, "5": mqtt5}

const (
	// keepAlive is for a connection that only publishes. With downlinks or a will, a dead one must be noticed sooner.
	keepAlive, watchedKeepAlive = 5 * time.Minute, time.Minute
	// maxRemainingLength is the most that a fixed header can declare.
	maxRemainingLength = 1<<28 - 1
	// maxResponse bounds a packet from the server. Paho's codecs would allocate whatever it declares.
	maxResponse = 128 << 10
)

// The numbers of unacknowledged messages on a connection.
const (
	maxWindow = 8192
	// Under 3.1.1 a server announces no limit. mosquitto has none for QoS 1, and AWS IoT has this one.
	windowAWS = 100
	// Beyond its max_inflight_messages, which may be 1, mosquitto acknowledges a QoS 2 message and drops it.
	window311QoS2 = 1
)

var errNotMQTT = errors.New("the response is not MQTT; check whether the port needs TLS or WebSocket")

// limits are what a CONNACK allows.
type limits struct {
	version    version
	window     int // unacknowledged messages
	maxPacket  int // bytes
	aliasLimit int
	qos        byte // of published messages
	maxQoS     byte
	retains    bool
	keepAlive  time.Duration

	identifiers    bool // of subscriptions
	persistent     bool // the session outlasts the connection
	sessionPresent bool
	sessionExpiry  time.Duration // as far as the server tells
}

// A login is the content of a CONNECT.
type login struct {
	version                  version
	clientID, user, password string
	persistent, subscribes   bool
	statusTopic              string // that of the will, or ""
}

func (l *login) keepAlive() time.Duration {
	if l.subscribes || l.statusTopic != "" {
		return watchedKeepAlive
	}
	return keepAlive
}

// encode ignores the codecs' errors, which are only for fields that Options.check has ruled out.
func (l *login) encode() []byte {
	var out bytes.Buffer
	will, seconds := l.statusTopic != "", uint16(l.keepAlive()/time.Second)
	var willQoS byte
	if will {
		willQoS = 1
	}
	if l.version == mqtt5 {
		var properties packets.Properties
		if l.persistent { // the session never expires, unless the server has a limit
			properties.SessionExpiryInterval, properties.ReceiveMaximum = new(uint32(math.MaxUint32)), new(uint16(receiveMaximum))
		}
		_, _ = (&packets.Connect{
			ProtocolName: "MQTT", ProtocolVersion: byte(l.version), ClientID: l.clientID, CleanStart: !l.persistent, KeepAlive: seconds,
			UsernameFlag: l.user != "", Username: l.user, PasswordFlag: l.password != "", Password: []byte(l.password), Properties: &properties,
			WillFlag: will, WillRetain: will, WillQOS: willQoS, WillTopic: l.statusTopic, WillMessage: []byte(statusOffline), WillProperties: new(packets.Properties),
		}).WriteTo(&out)
		return out.Bytes()
	}
	_ = (&packets3.ConnectPacket{
		FixedHeader:  packets3.FixedHeader{MessageType: packets3.Connect},
		ProtocolName: "MQTT", ProtocolVersion: byte(l.version), ClientIdentifier: l.clientID, CleanSession: !l.persistent, Keepalive: seconds,
		UsernameFlag: l.user != "" || l.password != "", Username: l.user, PasswordFlag: l.password != "", Password: []byte(l.password),
		WillFlag: will, WillRetain: will, WillQos: willQoS, WillTopic: l.statusTopic, WillMessage: []byte(statusOffline),
	}).Write(&out)
	return out.Bytes()
}

// The options of a subscription under MQTT 5.
const noLocal, retainAsPublished, retainedIfNew, noRetained = 1 << 2, 1 << 3, 1 << 4, 2 << 4

// replayID is the Subscription Identifier of the retained messages that a SUBSCRIBE asks for.
const replayID = 1

// encodeSubscribe asks for a filter and its retained messages, of which the server has not queued those with QoS 0. MQTT 5
// does not mark them. So a first request gives them replayID, and a second takes it from new messages. A server without
// identifiers is asked for them only if the subscription is new.
func encodeSubscribe(l *limits, filter string) []byte {
	options := l.maxQoS | noLocal | retainAsPublished
	switch {
	case l.version == mqtt311:
		return encodeFilterRequest(packets.SUBSCRIBE, callID, nil, filter, l.maxQoS)
	case !l.identifiers:
		return encodeFilterRequest(packets.SUBSCRIBE, callID, noProperties, filter, options|retainedIfNew)
	}
	first := encodeFilterRequest(packets.SUBSCRIBE, ignoredID, []byte{2, packets.PropSubscriptionIdentifier, replayID}, filter, options)
	return append(first, encodeFilterRequest(packets.SUBSCRIBE, callID, noProperties, filter, options|noRetained)...)
}

var noProperties = []byte{0}

func encodeUnsubscribe(v version, filter string) []byte {
	if v == mqtt311 {
		return encodeFilterRequest(packets.UNSUBSCRIBE, callID, nil, filter)
	}
	return encodeFilterRequest(packets.UNSUBSCRIBE, callID, noProperties, filter)
}

func encodeFilterRequest(kind byte, id uint16, properties []byte, filter string, options ...byte) []byte {
	body := append(binary.BigEndian.AppendUint16(nil, id), properties...)
	body = append(append(binary.BigEndian.AppendUint16(body, uint16(len(filter))), filter...), options...)
	return append(binary.AppendUvarint([]byte{kind<<4 | 2}, uint64(len(body))), body...)
}

// decodeResult reads what follows the packet id in a PUBACK, or in the response to a request with one filter.
func decodeResult(v version, kind byte, rest []byte) (r reason) {
	if kind == packets.PUBACK || len(rest) == 0 {
		return decodeReason(kind, rest)
	}
	last := len(rest) - 1
	r.code = reasonCode(rest[last])
	if v == mqtt5 && r.code >= codeFailure {
		p, _ := decodeProperties(kind, rest[:last]) // the code counts without its text
		r.text = serverText(p.ReasonString)
	}
	return r
}

// readHeader returns the first byte of the next packet, and the number of bytes after its fixed header.
func readHeader(in *bufio.Reader) (first byte, length int, err error) {
	first, err = in.ReadByte()
	if err != nil {
		return 0, 0, err
	}
	declared, err := binary.ReadUvarint(in)
	most := uint64(maxResponse)
	if first>>4 == packets.PUBLISH {
		most = maxRemainingLength
	}
	if err == nil && declared > most {
		return 0, 0, fmt.Errorf("the server sends a packet of %d bytes; the limit is %d", declared, most)
	}
	return first, int(declared), err
}

func readBody(in *bufio.Reader, length int) ([]byte, error) {
	body := make([]byte, length)
	_, err := io.ReadFull(in, body)
	return body, err
}

func readConnack(in *bufio.Reader) ([]byte, error) {
	if first, err := in.Peek(1); err != nil {
		return nil, err
	} else if first[0] != packets.CONNACK<<4 {
		return nil, errNotMQTT
	}
	_, length, err := readHeader(in)
	if err != nil {
		return nil, err
	}
	return readBody(in, length)
}

// decodeConnack returns the limits of a connection that has sent a login and wants to publish with a QoS.
func decodeConnack(asked *login, body []byte, qos byte) (limits, error) {
	v := asked.version
	l := limits{version: v, window: maxWindow, maxPacket: maxRemainingLength, qos: qos, maxQoS: 2, retains: true, keepAlive: asked.keepAlive()}
	l.persistent, l.sessionExpiry = asked.persistent, math.MaxUint32*time.Second
	if len(body) < 2 {
		return l, errNotMQTT
	}
	l.sessionPresent = body[0]&1 != 0
	code := reasonCode(body[1])
	is311 := v == mqtt311 || code < codeFailure && (len(body) == 2 || code != codeSuccess)
	switch {
	case is311 && v == mqtt311 && code == codeSuccess:
		if qos == 2 {
			l.window = window311QoS2
		}
		return l, nil
	case is311: // a server that reads a CONNECT of MQTT 5 as one of 3.1.1 may find fault with any field
		code = from311(code)
		return l, &connectError{reason{code: code}, v == mqtt5 && code != codeUnavailable}
	}
	p, err := decodeProperties(packets.CONNACK, body[2:])
	if err != nil {
		return l, err
	} else if code != codeSuccess {
		return l, &connectError{reason{code, serverText(p.ReasonString)}, code == codeUnsupportedVersion}
	}
	l.window, l.maxPacket = limit(p.ReceiveMaximum, maxWindow), limit(p.MaximumPacketSize, maxRemainingLength)
	l.keepAlive = time.Duration(limit(p.ServerKeepAlive, int(l.keepAlive/time.Second))) * time.Second
	if p.TopicAliasMaximum != nil {
		l.aliasLimit = min(int(*p.TopicAliasMaximum), maxAliases)
	}
	if p.SessionExpiryInterval != nil {
		l.sessionExpiry = time.Duration(*p.SessionExpiryInterval) * time.Second
	}
	l.retains = p.RetainAvailable == nil || *p.RetainAvailable != 0
	l.identifiers = p.SubIDAvailable == nil || *p.SubIDAvailable != 0
	if p.MaximumQOS != nil {
		l.qos, l.maxQoS = min(qos, *p.MaximumQOS), min(l.maxQoS, *p.MaximumQOS)
	}
	if l.qos == 0 {
		return l, &connectError{reason: reason{codeQoSNotSupported, "it allows only QoS 0, which has no acknowledgements"}}
	}
	return l, nil
}

// limit returns a property, or most if that is less or the property is absent or 0.
func limit[T uint16 | uint32](property *T, most int) int {
	if property == nil || *property == 0 {
		return most
	}
	return int(min(int64(*property), int64(most)))
}

// decodeProperties reads a property list, which may be absent.
func decodeProperties(kind byte, list []byte) (p packets.Properties, err error) {
	if len(list) > 0 {
		if err = p.Unpack(bytes.NewBuffer(list), kind); err != nil {
			err = fmt.Errorf("the server sends malformed properties: %w", err)
		}
	}
	return p, err
}

// decodeReason reads the reason code and properties that end a packet. Both may be absent.
func decodeReason(kind byte, rest []byte) (r reason) {
	if len(rest) == 0 {
		return r
	}
	if r.code = reasonCode(rest[0]); r.code >= codeFailure {
		p, _ := decodeProperties(kind, rest[1:]) // the code counts without its text
		r.text = serverText(p.ReasonString)
	}
	return r
}

// appendHeader appends the fixed header of a PUBLISH.
func appendHeader(to []byte, qos byte, retain bool, length int) []byte {
	first := packets.PUBLISH<<4 | qos<<1
	if retain {
		first |= flagRetain
	}
	return binary.AppendUvarint(append(to, first), uint64(length))
}
