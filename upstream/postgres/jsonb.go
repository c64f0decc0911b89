package postgres

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"strconv"
	"sync"
)

const (
	// maxJSONBytes keeps a value within jsonb's 256 MiB. An array of digits takes six times its text.
	maxJSONBytes = 16 << 20
	// maxDepth is within the smallest max_stack_depth that a server can have.
	maxDepth = 256
	// The digits of the type numeric before and after the point.
	maxIntegerDigits, maxFractionDigits = 131072, 16383
)

// A jsonReader reads the tokens of a body in place.
type jsonReader struct {
	body    bytes.Buffer
	decoder jsontext.Decoder
}

var jsonReaders = sync.Pool{New: func() any { return new(jsonReader) }}

// fitsJSONB reports whether the type jsonb accepts a body. Near the limits it may say no although the type would.
func fitsJSONB(body []byte) bool {
	if len(body) > maxJSONBytes {
		return false
	}
	r := jsonReaders.Get().(*jsonReader)
	defer jsonReaders.Put(r)
	defer r.reset(nil)
	r.reset(body)
	for r.nextFits() {
		if r.decoder.StackDepth() == 0 { // the value is complete, and must be the only one
			_, err := r.decoder.ReadToken()
			return errors.Is(err, io.EOF)
		}
	}
	return false
}

func (r *jsonReader) reset(body []byte) {
	r.body = *bytes.NewBuffer(body)
	r.decoder.Reset(&r.body, jsontext.AllowDuplicateNames(true))
}

// nextFits reads one token. Like jsonb, the decoder rejects invalid UTF-8 and half a surrogate pair.
func (r *jsonReader) nextFits() bool {
	switch r.decoder.PeekKind() {
	case '"':
		literal, err := r.decoder.ReadValue()
		return err == nil && !hasNUL(literal)
	case '0':
		literal, err := r.decoder.ReadValue()
		return err == nil && fitsNumeric(literal)
	}
	_, err := r.decoder.ReadToken()
	return err == nil && r.decoder.StackDepth() <= maxDepth
}

// hasNUL reports whether a valid JSON string has the character U+0000.
func hasNUL(literal []byte) bool {
	if !bytes.Contains(literal, []byte(`\u0000`)) {
		return false
	}
	text, _ := jsontext.AppendUnquote(nil, literal) // the backslash may itself be escaped
	return bytes.IndexByte(text, 0) >= 0
}

// fitsNumeric reports whether the type numeric holds a valid JSON number.
func fitsNumeric(literal []byte) bool {
	digits := bytes.TrimPrefix(literal, []byte("-"))
	exponent := 0
	if i := max(bytes.IndexByte(digits, 'e'), bytes.IndexByte(digits, 'E')); i >= 0 {
		stated, err := strconv.ParseInt(string(digits[i+1:]), 10, 24)
		if err != nil {
			return false
		}
		digits = digits[:i]
		exponent = int(stated)
	}
	integer, fraction, _ := bytes.Cut(digits, []byte("."))
	return len(integer)+exponent <= maxIntegerDigits && len(fraction)-exponent <= maxFractionDigits
}
