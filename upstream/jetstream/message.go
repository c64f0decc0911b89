package jetstream

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/upstream/forward"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/protocol/message"
)

// Headers of a message in NATS, beside Nats-Msg-Id. They are few and short, as the
// server reads through all of them several times for each message.
const (
	// HeaderOrigin is where the message comes from: the local queue, its offset
	// there, which is the order of that queue's messages, and when it was born,
	// in milliseconds since 1970, as decimal numbers: "3/100200/1700000000007".
	HeaderOrigin = "Sluice-Origin"

	// HeaderUniqueKey holds the message's unique key, which Nats-Msg-Id may extend.
	HeaderUniqueKey = "Sluice-Unique-Key"

	HeaderTopic    = "Sluice-Topic" // only where the subject does not name it
	HeaderKeys     = "Sluice-Keys"  // separated by one space
	HeaderTags     = "Sluice-Tags"
	HeaderFlag     = "Sluice-Flag" // the application's flag when it is not 0
	HeaderEncoding = "Sluice-Content-Encoding"

	// HeaderProperty begins the header of a property that is none of the above.
	HeaderProperty = "Sluice-Property-"
	// HeaderProperties holds those whose name or value no header can hold, in
	// the form of a URL query.
	HeaderProperties = "Sluice-Properties"
)

// subject fills in the template.
func (s *Driver) subject(topic string, queue int) string {
	return strings.ReplaceAll(strings.ReplaceAll(s.o.Subject, "{queue}", strconv.Itoa(queue)), "{topic}", subjectToken(topic))
}

// subjectToken makes one token of a name. Topic names have no character that a
// token could not hold, '%' and '|' included; this guards against others.
func subjectToken(name string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r <= ' ', r == '.', r == '*', r == '>', r == 0x7F:
			return '_'
		}
		return r
	}, name)
}

// An encoder converts messages to NATS messages, one at a time and in the same memory: the client
// library copies what it publishes. The header values are consecutive parts of text.
type encoder struct {
	*envelope
	msg nats.Msg

	// Of the current message.
	key        []byte // the unique key; nil if there is none
	downlinked bool
	bareID     bool // Nats-Msg-Id is just the unique key
	packed     []byte
	text       []byte
	fields     []field
	values     []string
	rest       url.Values

	property func(name, value []byte) bool
	names    map[string]string // headers of properties
}

// An envelope holds what the messages of one batch have in common.
type envelope struct {
	subject        string
	expectedStream string // empty: the header is left out
	edge           string
	topic          string // empty: the subject names it
	queue          int
	maxPayload     int
	decompresses   bool // readers know HeaderEncoding
	compression    forward.Compression
	ids            idScope
}

// A field is a header whose value ends at an index of the encoder's text.
type field struct {
	name string
	end  int
}

// maxNames limits how many names of properties an encoder remembers.
const maxNames = 256

func newEncoder() *encoder {
	e := &encoder{names: make(map[string]string), msg: nats.Msg{Header: make(nats.Header)}}
	e.property = e.addProperty
	return e
}

func (s *Driver) newEnvelope(b *forward.Batch, maxPayload int) envelope {
	topic := b.UpstreamTopic()
	v := envelope{
		subject: s.subject(topic, b.Source.Queue), edge: s.Ledger().Edge(), queue: b.Source.Queue,
		maxPayload: maxPayload, decompresses: s.o.ReadersDecompress,
	}
	if v.decompresses {
		v.compression = b.Compression
	}
	if !strings.Contains(s.o.Subject, "{topic}") || subjectToken(topic) != topic {
		v.topic = topic
	}
	v.ids = newIDScope(v.edge, b.Source.Topic, topic, v.subject, s.o.SharedStream)
	return v
}

// encode prepares the headers and body of m; finish completes them. It returns a *RejectedError for
// a message that must not be published.
func (e *encoder) encode(v *envelope, m *message.Message) error {
	if err := forward.Undue(m, "JetStream"); err != nil {
		return err
	}
	e.envelope, e.text, e.fields, e.rest, e.key, e.downlinked = v, e.text[:0], e.fields[:0], nil, nil, false
	message.EachProperty(m.Properties, e.property)
	keyless := e.key == nil
	if keyless {
		e.addProperty([]byte(message.PropertyUniqueKey), []byte(forward.FallbackKey(m)))
	}
	e.bareID = !e.downlinked && v.ids.allowsBare(m) && (keyless || isGeneratedKey(e.key, m))
	if e.bareID {
		e.text = append(e.text, e.key...)
	} else {
		e.text = v.ids.appendQualified(e.text, e.key, m)
	}
	e.end(natsjs.MsgIDHeader)
	if e.bareID && m.CopyID != 0 {
		e.text = appendCopyID(e.text, m.CopyID)
		e.end(HeaderCopy)
	}
	if v.expectedStream != "" {
		e.add(natsjs.ExpectedStreamHeader, v.expectedStream)
	}
	e.add(forward.PropertyEdge, v.edge)
	if v.topic != "" {
		e.add(HeaderTopic, v.topic)
	}
	e.text = appendOrigin(e.text, v.queue, m.QueueOffset)
	e.text = strconv.AppendInt(e.text, m.CorrectedBornTime(), 10)
	e.end(HeaderOrigin)
	if m.Flag != 0 {
		e.text = strconv.AppendInt(e.text, int64(m.Flag), 10)
		e.end(HeaderFlag)
	}
	if e.rest != nil {
		e.add(HeaderProperties, e.rest.Encode())
	}
	if !e.setBody(m) || e.size() > v.maxPayload {
		return &forward.RejectedError{Reason: fmt.Sprintf("larger than the server's max_payload of %d bytes", v.maxPayload)}
	}
	return nil
}

// appendOrigin appends the value of HeaderOrigin up to the born time.
func appendOrigin(dst []byte, queue int, offset int64) []byte {
	dst = append(strconv.AppendInt(dst, int64(queue), 10), '/')
	return append(strconv.AppendInt(dst, offset, 10), '/')
}

// add appends a header.
func (e *encoder) add(name, value string) {
	e.text = append(e.text, value...)
	e.end(name)
}

// end makes a header of what was appended to the text.
func (e *encoder) end(name string) {
	e.fields = append(e.fields, field{name, len(e.text)})
}

// finish returns the current message, which is valid until the next call of encode.
func (e *encoder) finish(reply string) *nats.Msg {
	clear(e.msg.Header)
	text, begin := string(e.text), 0
	e.values = slices.Grow(e.values[:0], len(e.fields)) // what points there must not move
	for i, f := range e.fields {
		e.values = append(e.values, text[begin:f.end])
		e.msg.Header[f.name] = e.values[i : i+1 : i+1]
		begin = f.end
	}
	e.msg.Subject, e.msg.Reply = e.subject, reply
	return &e.msg
}

// release drops the references to the caller's messages.
func (e *encoder) release() { e.envelope, e.key, e.msg.Data = nil, nil, nil }

// addProperty makes the header of a property that not only the local broker and
// its clients know about.
func (e *encoder) addProperty(name, value []byte) bool {
	if forward.IsLocalProperty(name) {
		return true
	}
	var header string
	switch string(name) {
	case message.PropertyUniqueKey:
		if e.key != nil || len(value) == 0 {
			return true
		}
		e.key, header = value, HeaderUniqueKey
	case identity.PropertyVia: // other edges may hold a fetched message under the same key
		e.downlinked, header = identity.Path(value).WasFetched(), HeaderProperty+identity.PropertyVia
	case message.PropertyKeys:
		header = HeaderKeys
	case message.PropertyTags:
		header = HeaderTags
	default:
		header = e.propertyHeader(name)
	}
	if header != "" && headerValue(value) {
		e.text = append(e.text, value...)
		e.end(header)
		return true
	}
	if e.rest == nil {
		e.rest = make(url.Values)
	}
	e.rest.Set(string(name), string(value))
	return true
}

// propertyHeader is the header of a property; empty: none can be.
func (e *encoder) propertyHeader(name []byte) string {
	if header, ok := e.names[string(name)]; ok {
		return header
	}
	if !headerName(name) {
		return ""
	}
	header := HeaderProperty + string(name)
	if len(e.names) < maxNames {
		e.names[string(name)] = header
	}
	return header
}

// setBody sets the body for readers who know nothing of RocketMQ's flags: plain, or compressed as
// the batch asks. A damaged body goes as it is. So does one that would expand beyond max_payload, if
// readers decompress; otherwise setBody returns false.
func (e *encoder) setBody(m *message.Message) bool {
	plain, err := message.Decompress(m.SysFlag, m.Body, min(e.maxPayload, forward.MaxPlainBody))
	if err != nil {
		e.add(HeaderEncoding, encodingName(m.SysFlag))
		e.msg.Data = m.Body
		return e.decompresses || !errors.Is(err, message.ErrBodyTooLong)
	}
	e.msg.Data = plain
	if packed := e.compression.Shrink(&e.packed, plain); packed != nil {
		e.add(HeaderEncoding, string(e.compression))
		e.msg.Data = packed
	}
	return true
}

// size returns the bytes of the current message's headers and body, as the server's limits count them.
func (e *encoder) size() int {
	n := len("NATS/1.0\r\n\r\n") + len(e.text) + len(e.msg.Data)
	for _, f := range e.fields {
		n += len(f.name) + len(": \r\n")
	}
	return n
}

func encodingName(flag message.SysFlag) string {
	switch flag & message.CompressionMask {
	case message.CompressionLZ4:
		return "lz4"
	case message.CompressionZstd:
		return "zstd"
	}
	return "zlib"
}

// headerName reports whether a name is one that NATS headers may have.
func headerName(name []byte) bool {
	for _, c := range name {
		if c <= ' ' || c >= 0x7F || strings.IndexByte(`"()/,:;<=>?@[\]{}`, c) >= 0 {
			return false
		}
	}
	return len(name) > 0
}

// headerValue reports whether a value arrives as it is: headers are lines and
// lose blanks at their ends.
func headerValue(value []byte) bool {
	for i, c := range value {
		if c == '\r' || c == '\n' || (c == ' ' || c == '\t') && (i == 0 || i == len(value)-1) {
			return false
		}
	}
	return true
}
