package mqtt

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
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
	keepAlive = 5 * time.Minute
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
	version   version
	window    int // unacknowledged messages
	maxPacket int // bytes
	qos       byte
	retains   bool
	keepAlive time.Duration
}

func encodeConnect(v version, clientID, user, password string) []byte {
	var out bytes.Buffer
	// The codecs fail only for fields that Options.check has ruled out.
	if v == mqtt5 {
		_, _ = (&packets.Connect{
			ProtocolName: "MQTT", ProtocolVersion: byte(v), ClientID: clientID, CleanStart: true, KeepAlive: uint16(keepAlive / time.Second),
			UsernameFlag: user != "", Username: user, PasswordFlag: password != "", Password: []byte(password), Properties: new(packets.Properties),
		}).WriteTo(&out)
		return out.Bytes()
	}
	_ = (&packets3.ConnectPacket{
		FixedHeader:  packets3.FixedHeader{MessageType: packets3.Connect},
		ProtocolName: "MQTT", ProtocolVersion: byte(v), ClientIdentifier: clientID, CleanSession: true, Keepalive: uint16(keepAlive / time.Second),
		UsernameFlag: user != "" || password != "", Username: user, PasswordFlag: password != "", Password: []byte(password),
	}).Write(&out)
	return out.Bytes()
}

// readPacket returns the type of the next packet, and what follows its fixed header. It skips the content of
// a PUBLISH, which a server may send because it subscribes its clients by itself.
func readPacket(in *bufio.Reader) (kind byte, body []byte, err error) {
	first, err := in.ReadByte()
	if err != nil {
		return 0, nil, err
	}
	length, err := binary.ReadUvarint(in)
	switch kind = first >> 4; {
	case err != nil:
	case kind == packets.PUBLISH && length <= maxRemainingLength:
		_, err = in.Discard(int(length))
	case length > maxResponse:
		err = fmt.Errorf("the server sends a packet of %d bytes; the limit is %d", length, maxResponse)
	default:
		body = make([]byte, length)
		_, err = io.ReadFull(in, body)
	}
	return kind, body, err
}

func readConnack(in *bufio.Reader) ([]byte, error) {
	if first, err := in.Peek(1); err != nil {
		return nil, err
	} else if first[0] != packets.CONNACK<<4 {
		return nil, errNotMQTT
	}
	_, body, err := readPacket(in)
	return body, err
}

// decodeConnack returns the limits of a connection that asked for a version and wants to publish with a QoS.
func decodeConnack(v version, body []byte, qos byte) (limits, error) {
	l := limits{version: v, window: maxWindow, maxPacket: maxRemainingLength, qos: qos, retains: true, keepAlive: keepAlive}
	if len(body) < 2 {
		return l, errNotMQTT
	}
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
	l.keepAlive = time.Duration(limit(p.ServerKeepAlive, int(keepAlive/time.Second))) * time.Second
	l.retains = p.RetainAvailable == nil || *p.RetainAvailable != 0
	if p.MaximumQOS != nil {
		l.qos = min(qos, *p.MaximumQOS)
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
		first |= 1
	}
	return binary.AppendUvarint(append(to, first), uint64(length))
}
