package web

import (
	"bytes"
	"encoding/json"
	"io"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// An Event is a message as the data of a server-sent event. The names are those of a posted line.
type Event struct {
	ID          string            `json:"id"`
	Origin      string            `json:"origin,omitempty"` // the edge at which a forwarded message entered
	Broker      string            `json:"broker,omitempty"` // at a core, the broker group of the queue
	Queue       int32             `json:"queue"`
	Offset      int64             `json:"offset"`
	Time        int64             `json:"time"`   // when it was born at its site, in ms since 1970
	Stored      int64             `json:"stored"` // ms since 1970
	Key         string            `json:"key,omitempty"`
	Tag         string            `json:"tag,omitempty"`
	OrderingKey string            `json:"ordering_key,omitempty"`
	Properties  map[string]string `json:"properties,omitempty"`
	ReplyTo     string            `json:"reply_to,omitempty"`    // the path for the reply to a request
	Handle      string            `json:"handle,omitempty"`      // of a message that was received from a work queue
	Attempt     int32             `json:"attempt,omitempty"`     // likewise: the number of its delivery, from 1
	Jumps       []Jump            `json:"jumps,omitempty"`       // of a stream's position, since its last event
	Body        *string           `json:"body,omitempty"`        // if it is UTF-8
	BodyBase64  []byte            `json:"body_base64,omitempty"` // if not
	// Compressed says that the body is as its producer packed it: it is broken, or too large unpacked.
	Compressed bool `json:"compressed,omitempty"`
}

// eventOf returns the event of m without its body.
func eventOf(m *message.Message) *Event {
	e := &Event{
		Origin: string(origin.Of(m.Properties)), Queue: m.QueueID, Offset: m.QueueOffset, Time: m.Time(), Stored: m.StoreTimestamp,
		Properties: map[string]string{},
	}
	message.EachProperty(m.Properties, func(name, value []byte) bool {
		switch string(name) {
		case message.PropertyUniqueKey:
			e.ID = string(value)
		case message.PropertyKeys:
			e.Key = string(value)
		case message.PropertyTags:
			e.Tag = string(value)
		case message.PropertyShardingKey:
			e.OrderingKey = string(value)
		case message.PropertyReplyToClient:
			e.ReplyTo = replyPath(m)
		case cargo.PropertyMark: // meaningful only to this spool
		default:
			if !message.IsSystemProperty(string(name)) {
				e.Properties[string(name)] = string(value)
			}
		}
		return true
	})
	return e
}

// largeBody is the most bytes of a body that are encoded at once. As a multiple of three it needs no
// base64 padding.
const largeBody = 12 << 10

// encode writes e with a body as JSON. It encodes a large body piece by piece, because the text can
// have six times its size.
func (e *Event) encode(w io.Writer, body []byte) error {
	isText := !e.Compressed && utf8.Valid(body)
	field := `,"body_base64":"`
	switch {
	case len(body) > largeBody && isText:
		field = `,"body":"`
	case len(body) > largeBody:
	case isText:
		e.Body = new(string(body))
		return writeJSON(w, e, 0, 0)
	default:
		e.BodyBase64 = body
		return writeJSON(w, e, 0, 0)
	}
	err := writeJSON(w, e, 0, len("}"))
	if err == nil {
		_, err = io.WriteString(w, field)
	}
	for len(body) > 0 && err == nil {
		n := min(len(body), largeBody)
		var piece any = body[:n]
		if isText {
			for n < len(body) && !utf8.RuneStart(body[n]) {
				n--
			}
			piece = string(body[:n])
		}
		body, err = body[n:], writeJSON(w, piece, len(`"`), len(`"`))
	}
	if err == nil {
		_, err = io.WriteString(w, `"}`)
	}
	return err
}

// writeJSON writes v without the first head and the last tail bytes of its text. It escapes U+0085, at which
// Python's clients end a line, as package json escapes all other line ends.
func writeJSON(w io.Writer, v any, head, tail int) error {
	text, err := json.Marshal(v)
	if err == nil {
		_, err = w.Write(bytes.ReplaceAll(text[head:len(text)-tail], []byte("\u0085"), []byte(`\u0085`)))
	}
	return err
}
