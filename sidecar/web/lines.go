package web

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/sidecar/ingest"
)

// What one batch may have: small things take much more memory than text.
const maxBatchLines, maxBatchProperties = 10_000, 250_000

// lines is the state of parseLines.
type lines struct {
	properties []ingest.Property // of all lines
	decoded    []byte            // scratch for base64

	// Of the present line:
	message        ingest.Message
	delay          string
	plain, encoded bool // it has body, body_base64
}

// parseLines reads an NDJSON batch. Bodies are decoded in their place in text. One bad line
// refuses the whole batch and is named, so that a producer never has to guess which were taken.
func parseLines(text []byte) ([]ingest.Message, error) {
	most := min(bytes.Count(text, []byte{'\n'})+1, len(text)/len(`{"body":0}`), maxBatchLines)
	messages := make([]ingest.Message, 0, most)
	l, n := lines{}, 0
	for line := range bytes.Lines(text) {
		n++
		if line = bytes.TrimSpace(line); len(line) == 0 {
			continue
		}
		if len(messages) == maxBatchLines {
			return nil, fmt.Errorf("the batch has more than %d lines", maxBatchLines)
		}
		if err := l.read(line); err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		messages = append(messages, l.message)
	}
	if len(messages) == 0 {
		return nil, errors.New("the batch has no line")
	}
	return messages, nil
}

func (l *lines) read(line []byte) error {
	l.message, l.delay, l.plain, l.encoded = ingest.Message{}, "", false, false
	first, s := len(l.properties), scanner{line}
	err := s.object(func(name []byte) error { return l.field(&s, name) })
	switch {
	case err != nil:
		return err
	case len(s.rest) > 0:
		return errors.New("more than one JSON value")
	case l.plain && l.encoded:
		return errors.New("both body and body_base64 are given")
	case !l.plain && !l.encoded:
		return errors.New("there is neither body nor body_base64")
	}
	l.message.Properties = l.properties[first:]
	if l.message.Delay, l.message.Due, err = parseDelay(l.delay); err != nil {
		return err
	}
	return l.message.Check()
}

func (l *lines) field(s *scanner, name []byte) (err error) {
	switch m := &l.message; string(name) {
	case "body":
		err = l.readBody(s)
	case "body_base64":
		err = l.readBase64(s)
	case "id":
		m.ID, err = s.optional()
	case "key":
		m.Key, err = s.optional()
	case "tag":
		m.Tag, err = s.optional()
	case "ordering_key":
		m.OrderingKey, err = s.optional()
	case "delay":
		l.delay, err = s.optional()
	case "properties":
		err = l.readProperties(s)
	default:
		if lower := bytes.ToLower(name); !bytes.Equal(lower, name) { // as Go writes structs without tags
			return l.field(s, lower)
		}
		return fmt.Errorf("json: unknown field %.64q", string(name))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", string(name), err)
	}
	return nil
}

// readBody takes the content of a string, and any other value as it is written.
func (l *lines) readBody(s *scanner) (err error) {
	switch l.plain = true; {
	case s.next() == '"':
		l.message.Body, err = s.text()
	case s.skip("null"):
		l.message.Body = nil
	default:
		l.message.Body, err = s.raw()
	}
	return err
}

func (l *lines) readBase64(s *scanner) error {
	if s.skip("null") {
		return nil
	}
	text, err := s.text()
	if err != nil {
		return err
	}
	l.decoded, err = base64.StdEncoding.AppendDecode(l.decoded[:0], text)
	l.message.Body, l.encoded = text[:copy(text, l.decoded)], true
	return err
}

func (l *lines) readProperties(s *scanner) error {
	if s.skip("null") {
		return nil
	}
	return s.object(func(name []byte) error {
		if len(l.properties) == maxBatchProperties {
			return fmt.Errorf("the batch has more than %d", maxBatchProperties)
		}
		value, err := s.optional()
		l.properties = append(l.properties, ingest.Property{Name: string(name), Value: value})
		return err
	})
}
