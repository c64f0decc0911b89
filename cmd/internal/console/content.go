package console

import (
	"cmp"
	"encoding/base64"
	"unicode/utf8"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
)

const (
	maxPreview = 256       // bytes of a body or another text in a list
	maxBody    = 256 << 10 // bytes of a body in a detail
)

// A place is where a message was found. In a light queue, that is not what its record says.
type place struct {
	topic string
	query.Location
}

// summarize returns the list item of a message. It shares no memory with m.
func summarize(m *message.Message, at place) Message {
	property := func(name string) string {
		value, _ := m.Property(name)
		return shorten(value)
	}
	item := Message{
		Topic: at.topic, Queue: at.Queue, Offset: at.Offset, Time: timeOf(m.Time()), Stored: timeOf(m.StoreTimestamp), Size: len(m.Body),
		ID:   cmp.Or(property(message.PropertyUniqueKey), message.OffsetID(m.StoreHost, m.PhysicalOffset)),
		Tags: property(message.PropertyTags), Keys: property(message.PropertyKeys), Binary: true,
		Edge: shorten(string(origin.Of(m.Properties))), OrderingKey: property(message.PropertyShardingKey),
	}
	if plain, cut, err := message.DecompressPrefix(m.SysFlag, m.Body, maxPreview); err == nil {
		text, ok := asText(plain, cut)
		item.Preview, item.Binary = text, !ok
	}
	return item
}

// contentOf returns the beginning of a body, as text if possible. It shares no memory with body.
func contentOf(flag message.SysFlag, body []byte, properties map[string]string) Content {
	c := Content{Properties: properties, Encoding: "text", Compressed: flag&message.Compressed != 0}
	plain, cut, err := message.DecompressPrefix(flag, body, maxBody)
	if err != nil {
		plain, cut, c.BodyError = body[:min(len(body), maxBody)], len(body) > maxBody, err.Error()
	}
	text, ok := asText(plain, cut)
	if c.Body, c.Truncated = text, cut; !ok {
		c.Body, c.Encoding = base64.StdEncoding.EncodeToString(plain), "base64"
	}
	return c
}

// asText returns a copy of data if it is valid UTF-8. If data was cut from more, a partial last character is dropped.
func asText(data []byte, cut bool) (text string, ok bool) {
	if cut {
		data = trimPartialRune(data)
	}
	if !utf8.Valid(data) {
		return "", false
	}
	return string(data), true
}

func trimPartialRune(data []byte) []byte {
	for start := len(data) - 1; start >= max(len(data)-utf8.UTFMax, 0); start-- {
		if utf8.RuneStart(data[start]) && !utf8.FullRune(data[start:]) {
			return data[:start]
		}
	}
	return data
}

// shorten returns at most the first maxPreview bytes of a text.
func shorten(text string) string {
	if len(text) <= maxPreview {
		return text
	}
	return string(trimPartialRune([]byte(text[:maxPreview])))
}
