// Package httpforward has what the HTTP upstream shares with the HTTP input and with the configuration.
//
// A sidecar delivers to another one's HTTP input exactly once, with a cursor for each source:
//
//	OPTIONS …/messages   Sluice-Edge, Sluice-Source    ─▶  Sluice-Cursor: its position, and a new ticket
//	POST    …/messages   the same, and Sluice-Ticket   ─▶  stored; or 409 if the ticket is not the newest
//
// The body is JSON lines, each with its Sequence in a property. No header begins with X-Sluice-, because
// an input rejects those that it does not know. An input without cursors responds to OPTIONS with 405.
package httpforward

import (
	"fmt"
	"strings"

	"github.com/sluicemq/sluice/protocol"
)

// The headers of the protocol.
const (
	HeaderEdge   = "Sluice-Edge"
	HeaderSource = "Sluice-Source"
	HeaderTicket = "Sluice-Ticket"
	HeaderCursor = "Sluice-Cursor"
	// HeaderInput is in each response to a request with HeaderEdge. It tells the input from a proxy or a captive portal.
	HeaderInput = "Sluice-Input"
)

const cursorFormat = "%s %s %d %d %d %d"

// FormatCursor returns the value of HeaderCursor.
func FormatCursor(c protocol.OpenLandingResponse) string {
	return fmt.Sprintf(cursorFormat, c.Store, c.Cursor, c.Ticket, c.Next, c.Fingerprint, c.Boot)
}

// ParseCursor reads the value of HeaderCursor. It ignores further fields, which later releases may add.
func ParseCursor(text string) (c protocol.OpenLandingResponse, err error) {
	const maxName = 64
	_, err = fmt.Sscanf(text, cursorFormat, &c.Store, &c.Cursor, &c.Ticket, &c.Next, &c.Fingerprint, &c.Boot)
	if err != nil || c.Ticket <= 0 || c.Next < 0 || max(len(c.Store), len(c.Cursor)) > maxName || strings.ContainsFunc(text, notText) {
		return protocol.OpenLandingResponse{}, fmt.Errorf("%s is malformed: %.80q", HeaderCursor, text)
	}
	return c, nil
}

func notText(r rune) bool { return r < ' ' || r > '~' }

// A Sequence is the place of a message in its source. It is the value of cargo.PropertyMark in a request.
type Sequence struct {
	Queue               int32
	Offset, Fingerprint int64
}

const sequenceFormat = "%d/%d/%d"

func (s Sequence) String() string {
	return fmt.Sprintf(sequenceFormat, s.Queue, s.Offset, s.Fingerprint)
}

// ParseSequence reads the result of Sequence.String.
func ParseSequence(text string) (s Sequence, err error) {
	const maxOffset = 1 << 62
	_, err = fmt.Sscanf(text, sequenceFormat, &s.Queue, &s.Offset, &s.Fingerprint)
	if err != nil || s.Offset < 0 || s.Offset > maxOffset {
		return Sequence{}, fmt.Errorf("%.80q is not QUEUE/OFFSET/FINGERPRINT", text)
	}
	return s, nil
}
