package postgres

import (
	"bytes"
	"cmp"
	"fmt"
	"mime"
	"strings"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/text/charset"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A row is a message in values that PostgreSQL accepts. A nil slice is NULL.
type row struct {
	time                           int64 // in Unix milliseconds
	origin, topic, orderingKey, id []byte
	body, rawBody                  []byte // at least one is not nil
	properties                     []byte // a JSON object

	topicBuffer, propertyBuffer []byte
}

// fill makes r the row of a message, valid until the next call. edge is the origin of one that no edge has forwarded.
func (r *row) fill(t *forward.Transfer, spooled *message.Message, edge []byte) error {
	m, err := t.Export(spooled)
	if err != nil {
		return err
	}
	r.time = m.Time()
	if r.origin = origin.Of(spooled.Properties); len(r.origin) == 0 {
		r.origin = edge
	}
	r.topicBuffer = append(r.topicBuffer[:0], m.Topic...)
	r.origin, r.topic = validText(r.origin), validText(r.topicBuffer)
	r.splitProperties(m.Properties, cmp.Or(t.KeyProperty, t.OrderingKey))
	r.setBody(m.Body, declaredCharset(m.Properties))
	return nil
}

// setBody sets body to the JSON that a message has, and rawBody to its bytes unless they are exactly that JSON.
func (r *row) setBody(body []byte, declared string) {
	switch text := plainText(body, declared); {
	case !bytes.Equal(text, body) && fitsJSONB(text):
		r.body, r.rawBody = text, body
	case fitsJSONB(body): // also if the declared charset is wrong
		r.body, r.rawBody = body, nil
	case body == nil:
		r.body, r.rawBody = nil, []byte{}
	default:
		r.body, r.rawBody = nil, body
	}
}

// bodyBytes is forward.Features.BodyBytes.
func (d *Driver) bodyBytes(m *message.Message, _ forward.Compression) int {
	var r row
	r.setBody(m.Body, declaredCharset(m.Properties))
	if d.ownsTable() {
		return len(r.body) + len(r.rawBody)
	}
	return len(r.body) + 2*len(r.rawBody) // a jsonArray has it in hexadecimal
}

// plainText returns a body in UTF-8, without a byte order mark and the final zeros of a C string.
func plainText(body []byte, declared string) []byte {
	// A body in an unsupported charset stays as it is.
	if decoder, _ := charset.NewDecoder(declared, body); decoder != nil && len(body) <= maxJSONBytes {
		body = decoder.Append(nil, body)
	}
	return bytes.TrimRight(bytes.TrimPrefix(body, []byte(charset.Mark)), "\x00")
}

// declaredCharset returns the charset of a message's media type in lower case, or "".
func declaredCharset(properties []byte) string {
	for _, name := range [...]string{httpprops.ContentType, mqttprops.ContentType} {
		if mediaType, _ := message.Property(properties, name); bytes.IndexByte(mediaType, ';') >= 0 {
			_, parameters, _ := mime.ParseMediaType(string(mediaType)) // malformed parameters declare no charset
			return strings.ToLower(parameters["charset"])
		}
	}
	return ""
}

// splitProperties sets the columns that come from properties. keyProperty, if not empty, names the ordering key.
func (r *row) splitProperties(properties []byte, keyProperty string) {
	var key, shardingKey []byte
	object := r.propertyBuffer[:0]
	message.EachProperty(properties, func(name, value []byte) bool {
		if string(name) == keyProperty {
			key = value
		}
		switch string(name) {
		case message.PropertyUniqueKey:
			r.id = validText(value)
		case message.PropertyShardingKey:
			shardingKey = value
		case forward.PropertyEdge, origin.Property, identity.PropertyVia:
		default:
			object = appendString(append(appendString(append(object, ','), validText(name)), ':'), validText(value))
		}
		return true
	})
	if key == nil {
		key = shardingKey
	} else if shardingKey != nil && !bytes.Equal(key, shardingKey) {
		object = appendString(append(object, `,"`+message.PropertyShardingKey+`":`...), validText(shardingKey))
	}
	r.orderingKey, r.properties, r.propertyBuffer = validText(key), nil, object
	if len(object) > 0 {
		object[0] = '{'
		r.propertyBuffer = append(object, '}')
		r.properties = r.propertyBuffer
	}
}

// validText returns value with \xNN for each byte that the type text cannot hold, so that different keys stay different.
func validText(value []byte) []byte {
	if bytes.IndexByte(value, 0) < 0 && utf8.Valid(value) {
		return value
	}
	var valid []byte
	for len(value) > 0 {
		c, n := utf8.DecodeRune(value)
		if c == 0 || c == utf8.RuneError && n == 1 {
			valid = fmt.Appendf(valid, `\x%02x`, value[0])
		} else {
			valid = append(valid, value[:n]...)
		}
		value = value[n:]
	}
	return valid
}

// appendString appends valid text as a JSON string.
func appendString(dst, value []byte) []byte {
	dst = append(dst, '"')
	for _, c := range value {
		switch {
		case c == '"' || c == '\\':
			dst = append(dst, '\\', c)
		case c < ' ':
			dst = fmt.Appendf(dst, `\u%04x`, c)
		default:
			dst = append(dst, c)
		}
	}
	return append(dst, '"')
}
