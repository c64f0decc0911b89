package mqtt

import (
	"bufio"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/fetch"
	"github.com/sluicemq/sluice/upstream/forward"
)

const (
	flagRetain, flagDuplicate = 1, 8     // in the first byte of a PUBLISH
	maxProperties             = 32 << 10 // bytes; no stored message can have more
)

var errMalformedPublish = errors.New("the server sends a malformed PUBLISH")

// An arrival is a PUBLISH from the server, or a PUBREL.
type arrival struct {
	topic      string
	payload    []byte
	properties *packets.Properties // never nil in a PUBLISH
	bytes      int                 // of these three
	digest     digest
	id         uint16
	qos        byte

	release, retain, duplicate bool
	oversized                  bool  // it was read only in part
	sequence                   int64 // with which it is to be stored; 0 if it is skipped

	// Set by the inbox.
	at             time.Time
	afterQuiet     bool // the server had nothing queued before it
	afterSubscribe bool // it may be a retained message that a SUBSCRIBE has asked for
	queued         bool // it came before the connection's first SUBSCRIBE
}

// size returns about the bytes that it takes in memory.
func (a *arrival) size() int { return 512 + a.bytes }

// readPublish reads the rest of a PUBLISH with that first byte. It discards the payload of an oversized message.
func readPublish(in *bufio.Reader, v version, first byte, length, maxPayload int) (a arrival, err error) {
	a = arrival{qos: first >> 1 & 3, retain: first&flagRetain != 0, duplicate: first&flagDuplicate != 0, properties: new(packets.Properties)}
	packet := fieldReader{in: in, left: length}
	a.topic = string(packet.bytes(int(packet.uint16())))
	if a.qos > 0 {
		a.id = packet.uint16()
	}
	if v == mqtt5 {
		n := packet.varint()
		if n > maxProperties {
			packet.discard(n)
			n, a.oversized = 0, true
		}
		// Malformed properties cost the message nothing but themselves.
		if p, err := decodeProperties(packets.PUBLISH, append(binary.AppendUvarint(nil, uint64(n)), packet.bytes(n)...)); err == nil {
			a.properties, a.bytes = &p, 8*n // a user property of 5 bytes takes 32
		}
	}
	a.oversized = a.oversized || packet.left > maxPayload
	if a.oversized {
		packet.discard(packet.left)
	}
	a.payload = packet.bytes(packet.left)
	if packet.err == nil && (a.qos > 2 || a.topic == "") {
		return a, errMalformedPublish
	}
	a.digest, a.bytes = digestOf(a.topic, a.payload), a.bytes+len(a.topic)+len(a.payload)
	return a, packet.err
}

// A fieldReader reads the fields of one packet. After an error it returns zero values.
type fieldReader struct {
	in   *bufio.Reader
	left int
	err  error
}

func (r *fieldReader) consume(n int) bool {
	if r.err == nil && n > r.left {
		r.err = errMalformedPublish
	}
	if r.err == nil {
		r.left -= n
	}
	return r.err == nil
}

func (r *fieldReader) bytes(n int) []byte {
	if !r.consume(n) {
		return nil
	}
	field := make([]byte, n)
	_, r.err = io.ReadFull(r.in, field)
	return field
}

func (r *fieldReader) discard(n int) {
	if r.consume(n) {
		_, r.err = r.in.Discard(n)
	}
}

func (r *fieldReader) uint16() uint16 {
	if field := r.bytes(2); r.err == nil {
		return binary.BigEndian.Uint16(field)
	}
	return 0
}

func (r *fieldReader) varint() (n int) {
	for shift := 0; shift < 28; shift += 7 {
		field := r.bytes(1)
		if r.err != nil {
			return 0
		}
		n |= int(field[0]&0x7f) << shift
		if field[0] < 0x80 {
			return n
		}
	}
	r.err = errMalformedPublish
	return 0
}

// message returns the arrival as the MQTT input would store it under a local name. replyTopic turns the server's
// response topic into a local one.
func (a *arrival) message(name string, retain bool, replyTopic func(string) string) fetch.Message {
	p, props := a.properties, map[string]string{mqttprops.QoS: strconv.Itoa(int(a.qos))}
	user := make([]mqttprops.Pair, len(p.User))
	for i, u := range p.User {
		user[i] = mqttprops.Pair{Key: storedName(u.Key), Value: u.Value}
	}
	for _, u := range mqttprops.Fold(user) {
		props[u.Key] = u.Value
	}
	props[mqttprops.Layout] = mqttprops.LayoutOf(user)
	if p.PayloadFormat != nil && *p.PayloadFormat == 1 {
		props[mqttprops.Format] = "1"
	}
	props[mqttprops.Topic], props[mqttprops.ContentType] = name, p.ContentType
	props[mqttprops.Correlation] = base64.StdEncoding.EncodeToString(p.CorrelationData)
	if p.ResponseTopic != "" {
		props[mqttprops.Response] = replyTopic(p.ResponseTopic)
	}
	if p.MessageExpiry != nil { // the server has deducted the time for which the message has waited
		left := mqttprops.Interval(max(*p.MessageExpiry, 1)).String()
		props[mqttprops.Expiry], props[outcome.PropertyTTL] = left, left+"s"
	}
	if retain {
		props[mqttprops.Retain] = "true"
	}
	m := fetch.Message{Body: a.payload, Properties: props, OrderingKey: mqttprops.ToPlain(name), Place: serverText(a.topic), Stored: a.at}
	if len(m.Body) == 0 {
		m.Body, props[mqttprops.Empty] = mqttprops.EmptyBody, "true"
	}
	return m
}

// userProperty returns the first value of a user property, or "".
func (a *arrival) userProperty(name string) string {
	for _, u := range a.properties.User {
		if u.Key == name {
			return u.Value
		}
	}
	return ""
}

// names reports whether the user properties say that an edge has sent or fetched the message. They may be copies.
func (a *arrival) names(edge string) bool {
	return a.userProperty(forward.PropertyEdge) == edge || identity.Path(a.userProperty(identity.PropertyVia)).Has(edge)
}

// storedName returns the property that keeps a user property. Those with which sidecars describe a message keep their
// meaning, and other reserved names get a prefix.
func storedName(name string) string {
	switch name {
	case message.PropertyUniqueKey, message.PropertyKeys, message.PropertyTags, forward.PropertyEdge, origin.Property, identity.PropertyVia, outcome.PropertyTTL:
		return name
	}
	if name == "" || message.IsSystemProperty(name) || name == message.PropertyInnerNum || strings.HasPrefix(name, "SLUICE_") || strings.HasPrefix(name, mqttprops.Prefix) {
		return mqttprops.User + name
	}
	return name
}
