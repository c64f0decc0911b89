package http

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"strings"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

const typeText = "text/plain; charset=utf-8"

func property(m *message.Message, name string) string {
	value, _ := message.Property(m.Properties, name)
	return string(value)
}

// relayTarget returns the method, path and query of a relayed request, and "" for any other message.
func relayTarget(m *message.Message) string { return property(m, httpprops.RelayRequest) }

// restore makes a call with one message resemble the producer's request.
func (c *client) restore(call *call, m *message.Message) error {
	for header, name := range map[string]string{"Content-Type": httpprops.ContentType, "Content-Encoding": httpprops.ContentEncoding} {
		value := property(m, name)
		if err := httpforward.CheckHeaderValue(value); err != nil {
			return fmt.Errorf("property %s: %w", name, err)
		}
		if value != "" {
			call.header.Set(header, value)
		}
	}
	if relayTarget(m) == "" {
		return nil
	}
	call.undoCompression(m)
	relayed, err := httpprops.ParseRequest(relayTarget(m), property(m, httpprops.RelayHeaders))
	if err != nil {
		return err
	}
	for configured := range c.headers {
		maps.DeleteFunc(relayed.Header, func(name string, _ []string) bool { return httpprops.SameName(name, configured) })
	}
	maps.Copy(call.header, relayed.Header)
	call.method, call.url = relayed.Method, relayed.URL(*call.url)
	return nil
}

// rawType returns the media type of a raw batch with the message, or "" if that needs a request of its own.
func rawType(m *message.Message) string {
	declared, text := property(m, httpprops.ContentType), bytes.TrimSpace(m.Body)
	switch {
	case property(m, httpprops.ContentEncoding) != "", strings.Contains(declared, "protobuf"), !isLine(m),
		httpforward.CheckHeaderValue(declared) != nil:
		return ""
	case !bytes.HasPrefix(text, []byte("{")) && !strings.Contains(declared, "json"):
		return cmp.Or(declared, typeText)
	case bytes.IndexByte(text, '\n') >= 0 && len(httpapi.SplitActions(text)) > 1: // see remainder
		return ""
	}
	return typeLines
}

// isLine reports whether a body is text. Its source can vouch for one that is not valid UTF-8.
func isLine(m *message.Message) bool {
	if isText(m.Body) || property(m, "TAIL_PATH") != "" || property(m, "SYSLOG_FACILITY") != "" {
		return true
	}
	return strings.HasPrefix(property(m, httpprops.ContentType), "text/") && bytes.IndexByte(m.Body, 0) < 0
}

// sharedType returns the media type of a batch once it has a further body of the type next, or "" if that cannot join it.
func (c *client) sharedType(batch *call, body []byte, next string) string {
	current := batch.header.Get("Content-Type")
	switch {
	case next == current, next == "":
		return next
	case httpapi.BeginsWithAction(batch.body), httpapi.BeginsWithAction(body): // one plain line fails a whole bulk request
		return ""
	case c.headers["Content-Type"] != nil, isPlain(current) && isPlain(next):
		return typeText
	}
	return ""
}

// isPlain reports whether typeText also describes lines of a media type.
func isPlain(mediaType string) bool {
	return mediaType == typeLines || mediaType == "text/plain" || strings.EqualFold(mediaType, typeText)
}

// appendRaw appends a body as the next line, or lines, of a raw batch. Indented JSON is put on one line, because a
// server would skip or misread its parts.
func appendRaw(dst, body []byte) []byte {
	body = bytes.TrimSuffix(body, []byte("\n"))
	if bytes.IndexByte(body, '\n') >= 0 && indented.Match(body) {
		if lines, err := compactValues(body); err == nil {
			return append(dst, lines...)
		}
	}
	return append(append(dst, body...), '\n')
}

// indented matches what may be JSON with a line break inside a value.
var indented = regexp.MustCompile(`(?s)^\s*[{\[].*\n[^{]`)

// compactValues returns a sequence of JSON values with one to a line.
func compactValues(text []byte) ([]byte, error) {
	var lines bytes.Buffer
	for in := json.NewDecoder(bytes.NewReader(text)); ; {
		var value json.RawMessage
		switch err := in.Decode(&value); {
		case errors.Is(err, io.EOF):
			return lines.Bytes(), nil
		case err != nil:
			return nil, err
		}
		_ = json.Compact(&lines, value) // it is valid
		lines.WriteByte('\n')
	}
}
