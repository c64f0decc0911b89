// Package mqttprops names the properties in which a stored message keeps the fields of an MQTT message.
package mqttprops

import (
	"bytes"
	"encoding/base64"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
)

// The properties of a stored message that came by MQTT.
const (
	Prefix      = "MQTT_"
	Topic       = "MQTT_TOPIC"
	Client      = "MQTT_CLIENT"
	Retain      = "MQTT_RETAIN"
	QoS         = "MQTT_QOS" // only from a downlink
	Will        = "MQTT_WILL"
	Empty       = "MQTT_EMPTY"
	ContentType = "MQTT_CONTENT_TYPE"
	Response    = "MQTT_RESPONSE_TOPIC"
	Correlation = "MQTT_CORRELATION"
	Format      = "MQTT_FORMAT" // "1" if the Payload Format Indicator says UTF-8
	Expiry      = "MQTT_EXPIRY" // see Interval
	Layout      = "MQTT_LAYOUT" // see LayoutOf
	EdgeNode    = "MQTT_SPARKPLUG_NODE"
	Door        = "MQTT_DOOR"
	User        = "MQTT_USER_" // before a user property's name that is reserved
)

// EmptyBody stands for an empty payload, which RocketMQ's clients cannot pass on.
var EmptyBody = []byte{0}

// Fields are the parts of a PUBLISH that are stored in properties of their own. They are not validated.
type Fields struct {
	Topic, ContentType, Response string
	Correlation                  []byte
	Layout                       string
	Expiry                       Interval
	Retain, UTF8                 bool
	empty                        bool
}

// Read returns the fields among the properties of a stored message, and its other properties.
func Read(properties []byte) (f Fields, others []Pair) {
	message.EachProperty(properties, func(n, v []byte) bool {
		if name, value := string(n), string(v); !f.set(name, value) {
			others = append(others, Pair{name, value})
		}
		return true
	})
	return f, others
}

// set reads a property, and reports whether it holds one of the fields.
func (f *Fields) set(name, value string) bool {
	switch name {
	case Topic:
		f.Topic = value
	case Retain:
		f.Retain = value == "true"
	case Empty:
		f.empty = true
	case ContentType, httpprops.ContentType:
		f.ContentType = value
	case Response:
		f.Response = value
	case Format:
		f.UTF8 = value == "1"
	case Expiry:
		f.Expiry = parseInterval(value)
	case Layout:
		f.Layout = value
	case Correlation:
		f.Correlation, _ = base64.StdEncoding.DecodeString(value)
	default:
		return false
	}
	return true
}

// Payload returns the payload for which a stored body stands.
func (f *Fields) Payload(body []byte) []byte {
	if f.empty && bytes.Equal(body, EmptyBody) {
		return nil
	}
	return body
}

// Plain reports whether a text can be both a string of MQTT and a property.
func Plain(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, disallowed)
}

// ToPlain replaces invalid UTF-8 and the characters that MQTT disallows by U+FFFD.
func ToPlain(text string) string {
	return strings.Map(func(r rune) rune {
		if disallowed(r) {
			return utf8.RuneError
		}
		return r
	}, text)
}

// disallowed reports whether r is a control character or a noncharacter (MQTT 5, section 1.5.4).
func disallowed(r rune) bool {
	return unicode.IsControl(r) || r >= 0xfdd0 && (r <= 0xfdef || r&0xfffe == 0xfffe)
}
