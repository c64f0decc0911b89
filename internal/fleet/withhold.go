package fleet

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol/message"
)

// lettersRoute is the start of the control routes of dead letters.
const lettersRoute = "/v1/dlq/"

// A Reader says which messages the user of a call may read.
type Reader struct {
	All   bool
	Topic func(name string) bool
}

// ShowsLetter reports whether the call returns the content of a dead letter.
func (c *Call) ShowsLetter() bool {
	return c.Method == http.MethodGet && strings.HasPrefix(c.Path, lettersRoute)
}

// For returns the Transport for a user. Its responses repeat no message that the user may not read, except if the call
// ShowsLetter: the caller must then check the letter's topic.
func (send Transport) For(user Reader) Transport {
	return func(ctx context.Context, c Call) (Response, error) {
		c.ReadsAll = user.All && (c.ReadsAll || !c.Relayed)
		if user.All || c.ShowsLetter() {
			return send(ctx, c)
		}
		filter := WithholdQuotes
		if strings.HasPrefix(c.Path, lettersRoute) || strings.HasPrefix(c.Path, reconcileRoute) {
			if !user.maySelect(&c) {
				return Refusal(http.StatusForbidden, "--key and --reason need the right to read the messages; name a topic that you may read with --topic"), nil
			}
			filter = user.letterFilter()
		}
		r, err := send(ctx, c)
		if err != nil {
			return r, err
		}
		return r.Filter(filter)
	}
}

// WithholdQuotes is the filter for what a core knows of its edges. It leaves the text of an overlay, which is the operator's own.
func WithholdQuotes(field, text string) string {
	if field == "text" {
		return text
	}
	return redact.Quotes(text)
}

// selectsByContent reports whether the call selects dead letters by their key or reason, and in which topics.
func (c *Call) selectsByContent() (topics string, found bool) {
	var s struct{ Topic, Key, Reason string }
	_ = json.Unmarshal(c.Body, &s) // the edge rejects what cannot be decoded
	return s.Topic, s.Key+s.Reason != ""
}

// shownBody returns the start of the call's body for a log, marked if it may repeat a message.
func (c *Call) shownBody() string {
	start := fmt.Sprintf("%.200s", string(c.Body))
	if _, found := c.selectsByContent(); found {
		return redact.Quote(start)
	}
	return start
}

// maySelect reports whether a call for dead letters cannot test a guess at what is withheld.
func (user Reader) maySelect(c *Call) bool {
	topic, found := c.selectsByContent()
	return !found || message.ValidateTopic(topic) == nil && user.Topic(topic)
}

// letterFilter returns the filter for one list of dead letters, or of reconcile's legs. Each entry has its topic before the fields that depend on it.
func (user Reader) letterFilter() redact.Filter {
	readable := false
	return func(field, text string) string {
		switch {
		case field == "topic":
			readable = user.Topic(text)
		case readable:
		case field == "key", field == "message_id":
			return ""
		case field == "reason":
			return redact.Reason(text)
		default:
			return redact.Quotes(text)
		}
		return text
	}
}

// Filter returns the response with each of its strings passed through filter.
func (r Response) Filter(filter redact.Filter) (Response, error) {
	body, err := message.Decompress(responseCoding, r.Packed, MaxResponse)
	if err != nil {
		return Response{}, fmt.Errorf("cannot read the edge's response: %w", err)
	}
	return NewResponse(r.Status, redact.JSON(body, filter)), nil
}
