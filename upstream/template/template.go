// Package template fills in texts from a message: the names, properties and bodies of a route, and the
// addresses at an upstream.
package template

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Template is text with placeholders. Braces around anything but a name stand for
// themselves, so that JSON needs no escapes. An empty text is the nil Template.
type Template []piece

// A piece is text, then the value of a placeholder, if it has a name.
type piece struct {
	text, name, property string
	edge                 string // the {origin} of a message that names none
	quoted               bool   // as a JSON string
	field                bodyfield.Path
	asJSON               bool // the field as the body has it
}

var placeholder = regexp.MustCompile(`\{(body\.[^{}|"\s]*|[A-Za-z][\w.%-]*)(\|\w*)?\}`)

var propertyPlaceholders = map[string]string{
	"tag": message.PropertyTags, "key": message.PropertyKeys, "id": message.PropertyUniqueKey,
}

// Literal returns a template without placeholders.
func Literal(text string) Template { return Template{{text: text}} }

// ParseAddress reads the template of a topic or URL at an upstream. It has {edge} in place of {body}, and is
// filled in from a message that already names its edge.
func ParseAddress(text string) (Template, error) {
	t, err := Parse(strings.ReplaceAll(text, "{edge}", "{property."+cargo.PropertyEdge+"}"))
	if err != nil {
		return nil, errors.New(strings.Replace(err.Error(), "tag, body, body.PATH or", "tag, edge or", 1))
	}
	if slices.Contains(t.Fields(), "body") {
		return nil, errors.New("an address cannot hold {body}")
	}
	if paths := t.BodyPaths(); len(paths) > 0 {
		return nil, fmt.Errorf("an address cannot hold {body.%s}: give the route set: ['NAME={body.%[1]s}'], and write {property.NAME} here", paths[0])
	}
	return t, nil
}

// SetEdge sets the {origin} of messages that no edge has forwarded yet. It must precede concurrent use.
func (t Template) SetEdge(edge string) {
	for i := range t {
		t[i].edge = edge
	}
}

// Fields returns the names of the placeholders whose values come from the message.
func (t Template) Fields() (names []string) {
	for _, p := range t {
		if p.name != "" {
			names = append(names, p.name)
		}
	}
	return names
}

// BodyPaths returns the fields of the body that the template names.
func (t Template) BodyPaths() (paths []bodyfield.Path) {
	for _, p := range t {
		if p.field != "" {
			paths = append(paths, p.field)
		}
	}
	return paths
}

// BodyFields has the values of at least a template's BodyPaths in one message.
type BodyFields struct {
	Paths  []bodyfield.Path
	Values []bodyfield.Value
}

// VariesInQueue reports whether the messages of one local queue may get different addresses from the template.
func (t Template) VariesInQueue() bool {
	return slices.ContainsFunc(t.Fields(), func(field string) bool {
		return field != "topic" && field != "queue" && field != "property."+cargo.PropertyEdge
	})
}

// Parse reads a template.
func Parse(text string) (Template, error) {
	var t Template
	for text != "" {
		at := placeholder.FindStringSubmatchIndex(text)
		if at == nil {
			return append(t, piece{text: text}), nil
		}
		p := piece{text: text[:at[0]], name: text[at[2]:at[3]], quoted: at[4] >= 0}
		if p.quoted && text[at[4]:at[5]] != "|json" {
			return nil, fmt.Errorf("%s: only json may follow the bar", text[at[0]:at[1]])
		}
		if err := p.resolve(); err != nil {
			return nil, err
		}
		t, text = append(t, p), text[at[1]:]
	}
	return t, nil
}

func (p *piece) resolve() (err error) {
	if path, isField := strings.CutPrefix(p.name, bodyfield.Prefix); isField {
		p.asJSON, p.quoted = p.quoted, false
		p.field, err = bodyfield.ParsePath(path)
		return err
	}
	switch p.name {
	case "topic", "queue", "offset", "time", "body", "origin":
	case "tag", "key", "id":
		p.property = propertyPlaceholders[p.name]
	case "host":
		host, err := os.Hostname()
		if err != nil {
			return fmt.Errorf("{host}: %w", err)
		}
		host, _, _ = strings.Cut(host, ".")
		*p = piece{text: string(p.appendValue([]byte(p.text), []byte(host)))}
	default:
		var ok bool
		if p.property, ok = strings.CutPrefix(p.name, "property."); !ok || p.property == "" {
			return fmt.Errorf("there is no {%s}: want topic, host, origin, queue, offset, time, id, key, tag, body, body.PATH or property.NAME", p.name)
		}
	}
	return nil
}

// Limits of a template's output, in bytes.
const (
	MaxBody = 16 << 20
	// MaxAddress is more than a server takes in a topic, and holds the largest property in a URL.
	MaxAddress = 128 << 10
)

// Size returns the bytes that AppendTo would append. It takes no memory, and stops counting once they exceed limit.
func (t Template) Size(m *message.Message, fields BodyFields, limit int) (size int) {
	var buf [message.MaxTopicNameLen]byte
	for i := 0; i < len(t) && size <= limit; i++ {
		p := &t[i]
		size += len(p.text) + p.valueSize(p.value(buf[:0], m, fields))
	}
	return size
}

// AppendTo appends the template as filled in from a message. The caller must have checked the Size.
func (t Template) AppendTo(dst []byte, m *message.Message, fields BodyFields) []byte {
	var buf [message.MaxTopicNameLen]byte
	for i := range t {
		p := &t[i]
		dst = p.appendValue(append(dst, p.text...), p.value(buf[:0], m, fields))
	}
	return dst
}

// AppendAddress is AppendTo for a topic or URL, and fails beyond MaxAddress. escape, unless it is nil, appends each
// value from the message.
func (t Template) AppendAddress(dst []byte, m *message.Message, escape func(dst []byte, value string) []byte) ([]byte, error) {
	var buf [message.MaxTopicNameLen]byte
	start := len(dst)
	for i := range t {
		p := &t[i]
		value := p.value(buf[:0], m, BodyFields{})
		if dst = append(dst, p.text...); escape != nil && p.name != "" {
			dst = escape(dst, string(p.appendValue(nil, value)))
		} else {
			dst = p.appendValue(dst, value)
		}
		if len(dst)-start > MaxAddress {
			return dst[:start], fmt.Errorf("the upstream's template makes a topic or URL of more than %d KiB", MaxAddress>>10)
		}
	}
	return dst, nil
}

// value returns the value of the placeholder, for which it may use buf.
func (p *piece) value(buf []byte, m *message.Message, fields BodyFields) (value []byte) {
	if p.field != "" {
		return p.fieldValue(buf, fields.Values[slices.Index(fields.Paths, p.field)])
	}
	switch p.name {
	case "":
	case "topic":
		value = append(buf, m.Topic...)
	case "queue":
		value = strconv.AppendInt(buf, int64(m.QueueID), 10)
	case "offset":
		value = strconv.AppendInt(buf, m.QueueOffset, 10)
	case "time":
		value = strconv.AppendInt(buf, m.CorrectedStoreTime(), 10)
	case "body":
		value = m.Body
	case "origin":
		value = origin.Of(m.Properties)
		if len(value) == 0 {
			value = append(buf, p.edge...)
		}
	default:
		value, _ = message.Property(m.Properties, p.property)
	}
	return value
}

func (p *piece) fieldValue(buf []byte, v bodyfield.Value) []byte {
	switch {
	case !p.asJSON:
		return v.Text()
	case v.IsNull():
		return append(buf, "null"...)
	}
	return v
}

// valueSize returns the bytes that appendValue appends.
func (p *piece) valueSize(value []byte) int {
	if !p.quoted {
		return len(value)
	}
	size := len(`""`)
	for len(value) > 0 {
		plain := plainPrefix(value)
		r, n := utf8.DecodeRune(value[plain:])
		value = value[plain+n:]
		size += plain
		switch {
		case n == 0:
		case r == '"' || r == '\\':
			size += len(`\"`)
		case r < ' ':
			size += len(`\u0000`)
		default:
			size += utf8.RuneLen(r)
		}
	}
	return size
}

func (p *piece) appendValue(dst, value []byte) []byte {
	if !p.quoted {
		return append(dst, value...)
	}
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	for len(value) > 0 {
		if n := plainPrefix(value); n > 0 {
			dst, value = append(dst, value[:n]...), value[n:]
			continue
		}
		r, n := utf8.DecodeRune(value)
		value = value[n:]
		switch {
		case r == '"' || r == '\\':
			dst = append(dst, '\\', byte(r))
		case r < ' ':
			dst = append(dst, '\\', 'u', '0', '0', hex[r>>4], hex[r&15])
		default:
			dst = utf8.AppendRune(dst, r)
		}
	}
	return append(dst, '"')
}

// plainPrefix returns the number of leading bytes that are ASCII and need no escape in a JSON string.
func plainPrefix(text []byte) int {
	for i, c := range text {
		if c < ' ' || c >= utf8.RuneSelf || c == '"' || c == '\\' {
			return i
		}
	}
	return len(text)
}

// Example returns the template's text with an x for each value, to check what surrounds the values.
func (t Template) Example() string {
	var text []byte
	for _, p := range t {
		text = append(text, p.text...)
		if p.name != "" {
			text = append(text, 'x')
		}
	}
	return string(text)
}
