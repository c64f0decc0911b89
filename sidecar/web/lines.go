package web

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/observe/health"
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
	plain, encoded bool     // it has body, body_base64
	keys           []string // of all key fields
	seen           []string // names of the other fields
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
			return nil, health.OverLimit("batches", fmt.Errorf("the batch has more than %d lines", maxBatchLines))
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
	l.keys, l.seen = l.keys[:0], l.seen[:0]
	first, s := len(l.properties), scanner{line}
	err := s.object(func(name []byte) error { return l.field(&s, name) })
	switch {
	case err != nil:
		return err
	case len(s.rest) > 0:
		return errors.New("more than one JSON value")
	case l.plain && l.encoded:
		return errors.New("both body and body_base64 are given")
	case !l.plain && !l.encoded && slices.Contains(l.seen, "body"):
		return errors.New("body is null; for an empty message, give an empty string")
	case !l.plain && !l.encoded:
		return errors.New("there is neither body nor body_base64")
	}
	l.message.Key, l.message.Properties = joinKeys(l.keys), l.properties[first:]
	if err := sortProperties(l.message.Properties); err != nil {
		return err
	}
	if l.message.Delay, l.message.Due, err = parseDelay(l.delay); err != nil {
		return err
	}
	return l.message.Check()
}

var fieldNames = []string{"body", "body_base64", "id", "key", "tag", "ordering_key", "delay", "properties"}

// field reads the value of one field. Names are case-insensitive, because Go capitalizes untagged ones.
func (l *lines) field(s *scanner, written []byte) error {
	i := slices.IndexFunc(fieldNames, func(name string) bool { return len(name) == len(written) && strings.EqualFold(name, string(written)) })
	if i < 0 {
		return fmt.Errorf("json: unknown field %.64q; to store each line as it is, add ?split=lines", written)
	}
	name := fieldNames[i]
	if slices.Contains(l.seen, name) {
		return fmt.Errorf("%s is given twice", name)
	}
	if name != "key" {
		l.seen = append(l.seen, name)
	}
	if err := l.readValue(s, name); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func (l *lines) readValue(s *scanner, name string) (err error) {
	switch m := &l.message; name {
	case "body":
		err = l.readBody(s)
	case "body_base64":
		err = l.readBase64(s)
	case "id":
		m.ID, err = s.optional()
	case "key":
		err = l.readKeys(s)
	case "tag":
		m.Tag, err = s.optional()
	case "ordering_key":
		m.OrderingKey, err = s.optional()
	case "delay":
		l.delay, err = s.optional()
	case "properties":
		err = l.readProperties(s)
	}
	return err
}

// readKeys reads a string or an array of strings.
func (l *lines) readKeys(s *scanner) error {
	const maxKeys = 16 << 10 // more cannot fit into the properties of a message
	readKey := func() error {
		if len(l.keys) == maxKeys {
			return health.OverLimit("batches", fmt.Errorf("there are more than %d", maxKeys))
		}
		key, err := s.optional()
		l.keys = append(l.keys, key)
		return err
	}
	if s.next() == '[' {
		return s.array(readKey)
	}
	return readKey()
}

// readBody takes the content of a string, and any other value as it is written. As in every field, null means absent.
func (l *lines) readBody(s *scanner) (err error) {
	switch {
	case s.next() == '"':
		l.message.Body, err = s.text()
	case s.skip("null"):
		return nil
	default:
		l.message.Body, err = s.raw()
	}
	l.plain = true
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
			return health.OverLimit("batches", fmt.Errorf("the batch has more than %d", maxBatchProperties))
		}
		value, err := s.optional()
		l.properties = append(l.properties, ingest.Property{Name: string(name), Value: value})
		return err
	})
}
