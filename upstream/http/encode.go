package http

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

const (
	typeJSON  = "application/json"
	typeLines = "application/x-ndjson"
	// headerProperties has the properties of a single message as a URL query, because header names lose their case.
	headerProperties = "Sluice-Properties"
)

// attributes are the properties that the HTTP input takes by a name of its own.
var attributes = [...]struct{ property, field, header string }{
	{message.PropertyUniqueKey, "id", "X-Sluice-Id"},
	{message.PropertyKeys, "key", "X-Sluice-Key"},
	{message.PropertyTags, "tag", "X-Sluice-Tag"},
	{message.PropertyShardingKey, "ordering_key", "X-Sluice-Ordering-Key"},
}

// An entry is a message in the terms of the HTTP input.
type entry struct {
	body       []byte
	attributes [len(attributes)]string
	properties map[string]string
	forInput   bool // the URL is that of a sidecar's HTTP input
}

// newEntry takes an exported message. keyProperty, if not empty, names its ordering key if it has no sharding key.
func newEntry(m *message.Message, keyProperty string, forInput bool) *entry {
	e := &entry{body: m.Body, properties: map[string]string{}, forInput: forInput}
	message.EachProperty(m.Properties, func(name, value []byte) bool {
		e.properties[string(name)] = string(value)
		return true
	})
	if key := e.properties[keyProperty]; key != "" && e.properties[message.PropertyShardingKey] == "" {
		e.properties[message.PropertyShardingKey] = key
	}
	for i, a := range attributes {
		e.attributes[i] = e.properties[a.property]
		delete(e.properties, a.property)
	}
	if forInput {
		maps.DeleteFunc(e.properties, func(name, _ string) bool { return rejectedByInput(name) })
	}
	return e
}

// rejectedByInput reports whether a property is reserved at the HTTP input. Those of a delay are among them, and
// would delay the message a second time.
func rejectedByInput(name string) bool {
	switch name {
	case "SLUICE_TTL", "SLUICE_SUBJECT", "SLUICE_ORIGIN", "SLUICE_DEAD_LETTER", identity.PropertyVia:
		return false
	}
	return strings.HasPrefix(name, "SLUICE_") || message.IsSystemProperty(name) || name == message.PropertyInnerNum
}

// place adds what an input with cursors needs. It leaves out a hop that would make the input reject the message.
func (e *entry) place(m *message.Message, s httpforward.Sequence, hop identity.Hop) {
	const receiverBytes = 512 // for the properties that the receiver adds
	e.properties[cargo.PropertyMark] = s.String()
	if hop != "" && len(m.Properties) < message.MaxPropertiesLen-receiverBytes {
		e.properties[identity.PropertyVia] = string(identity.PathOf(hop.AppendTo(nil, identity.PathOf(m.Properties))))
	}
}

// appendLine appends the entry as a line of a batch.
func (e *entry) appendLine(dst []byte) []byte {
	dst = append(dst, '{')
	for i, value := range e.attributes {
		if value != "" {
			dst = append(e.appendMember(dst, attributes[i].field, value), ',')
		}
	}
	dst = append(dst, `"properties":{`...)
	for _, name := range slices.Sorted(maps.Keys(e.properties)) {
		dst = append(e.appendMember(dst, name, e.properties[name]), ',')
	}
	dst = append(bytes.TrimSuffix(dst, []byte(",")), "},"...)
	if isText(e.body) {
		dst = appendString(append(dst, `"body":`...), e.body)
	} else {
		dst = append(base64.StdEncoding.AppendEncode(append(dst, `"body_base64":"`...), e.body), '"')
	}
	return append(dst, "}\n"...)
}

// bodyBytes is forward.Features.BodyBytes.
func (d *Driver) bodyBytes(m *message.Message, _ forward.Compression) int {
	body := m.Body
	if d.o.Lines || d.mayKeepCursors() {
		body = (&entry{body: body}).appendLine(nil)
	}
	if d.o.Gzip {
		body = httpapi.Encode("gzip", body)
	}
	return len(body)
}

// appendMember replaces bytes that are not UTF-8, which JSON cannot hold. Only the input takes them as they are.
func (e *entry) appendMember(dst []byte, name, value string) []byte {
	if !e.forInput {
		name, value = strings.ToValidUTF8(name, "\uFFFD"), strings.ToValidUTF8(value, "\uFFFD")
	}
	return appendString(append(appendString(dst, []byte(name)), ':'), []byte(value))
}

// isText reports whether a body is UTF-8 without NUL, which would take six bytes in JSON and is common in binary data.
func isText(body []byte) bool { return utf8.Valid(body) && bytes.IndexByte(body, 0) < 0 }

// appendString appends a JSON string.
func appendString(dst, text []byte) []byte {
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	for _, c := range text {
		switch {
		case c == '"', c == '\\':
			dst = append(dst, '\\', c)
		case c == '\n':
			dst = append(dst, `\n`...)
		case c < ' ':
			dst = append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		default:
			dst = append(dst, c)
		}
	}
	return append(dst, '"')
}

// describe adds the attributes and properties of a single message to a call. The input takes properties in the
// query, where they would disturb other servers. An attribute that a header would change goes with them.
func (e *entry) describe(c *call) {
	rest, prefix := url.Values{}, ""
	if e.forInput {
		prefix = "property."
	} else {
		for _, restored := range [...]string{
			httpprops.ContentType, httpprops.ContentEncoding, httpprops.RelayRequest, httpprops.RelayHeaders, httpprops.RelayCompression, httpprops.RelayTime,
		} {
			delete(e.properties, restored)
		}
	}
	for name, value := range e.properties {
		rest.Set(prefix+name, value)
	}
	for i, value := range e.attributes {
		switch a := attributes[i]; {
		case value == "":
		case value == strings.TrimSpace(value) && !strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' }):
			c.header.Set(a.header, value)
		case e.forInput:
			rest.Set(a.field, value)
		default:
			rest.Set(a.property, value)
		}
	}
	if e.forInput {
		c.url.RawQuery = strings.Trim(c.url.RawQuery+"&"+rest.Encode(), "&")
	} else {
		c.header.Set(headerProperties, rest.Encode())
	}
	c.body = e.body
	c.header.Set("Content-Type", mediaType(e.body))
}

func mediaType(body []byte) string {
	switch {
	case !isText(body):
		return "application/octet-stream"
	case json.Valid(body):
		return typeJSON
	}
	return typeText
}
