package web

import (
	"encoding/base64"
	"encoding/json"
	"io"
	"sync"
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

const (
	// largeBody is the most bytes of a body that need neither a lease nor a shared buffer.
	largeBody = 12 << 10
	// bodyPiece is the most bytes of a body that are encoded at once. As a multiple of three it needs no base64 padding.
	bodyPiece = 3 << 10
	// maxEscaped is the most bytes of JSON for one byte of a body.
	maxEscaped = len(`\u0000`)
)

// textBuffers collect the pieces of large bodies, because each write to a response costs two system calls.
var textBuffers = sync.Pool{New: func() any { return new([maxEscaped * largeBody]byte) }}

// encode writes e, which must have no body, with a body as JSON.
func (e *Event) encode(w io.Writer, body []byte) error {
	text, err := json.Marshal(e)
	if err != nil {
		return err
	}
	text = text[:len(text)-len("}")]
	if len(body) > largeBody {
		buffer := textBuffers.Get().(*[maxEscaped * largeBody]byte)
		defer textBuffers.Put(buffer)
		text = append(buffer[:0], text...)
	}
	isText := !e.Compressed && utf8.Valid(body)
	field, appendPiece := `,"body_base64":"`, base64.StdEncoding.AppendEncode
	if isText {
		field, appendPiece = `,"body":"`, appendEscaped
	}
	text = append(text, field...)
	for len(body) > 0 {
		if len(text) >= maxEscaped*(largeBody-bodyPiece)-len(`"}`) { // the next piece may not fit
			if err := writeText(w, text); err != nil {
				return err
			}
			text = text[:0]
		}
		n := min(len(body), bodyPiece)
		for isText && n < len(body) && !utf8.RuneStart(body[n]) {
			n--
		}
		text = appendPiece(text, body[:n])
		body = body[n:]
	}
	return writeText(w, append(text, `"}`...))
}

// writeJSON writes v on one line.
func writeJSON(w io.Writer, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return writeText(w, text)
}

// writeText writes a part of a JSON text that ends between two characters.
func writeText(w io.Writer, text []byte) error {
	_, err := w.Write(escapeLineEnds(text))
	return err
}
