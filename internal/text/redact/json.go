package redact

import (
	"bytes"
	"encoding/json"
)

// A Filter returns what is shown of a string in a JSON document. field is the last key before the string.
type Filter func(field, text string) string

// JSON returns body with each string passed through filter, in their order. That includes the keys of maps, but no key
// that looks like the name of a field. It builds no tree, so an untrusted document costs little more than its size.
func JSON(body []byte, filter Filter) []byte {
	out, field := make([]byte, 0, len(body)), ""
	for {
		before, literal, rest := cutString(body)
		out, body = append(out, before...), rest
		if literal == nil {
			return out
		}
		text := unquote(literal)
		shown := text
		if bytes.HasPrefix(rest, []byte(":")) && len(bytes.Trim(literal, `"_abcdefghijklmnopqrstuvwxyz`)) == 0 {
			field = text
		} else {
			shown = filter(field, text)
		}
		if shown != text {
			literal, _ = json.Marshal(shown) // a string cannot fail
		}
		out = append(out, literal...)
	}
}

// cutString slices body around its first complete string literal, which is nil if there is none.
func cutString(body []byte) (before, literal, after []byte) {
	start := bytes.IndexByte(body, '"')
	for i := start + 1; start >= 0 && i < len(body); i++ {
		switch body[i] {
		case '\\':
			i++
		case '"':
			return body[:start], body[start : i+1], body[i+1:]
		}
	}
	return body, nil, nil
}

// unquote returns the text of a string literal, or what is between its quotes if it is malformed.
func unquote(literal []byte) string {
	inside := literal[1 : len(literal)-1]
	if bytes.IndexByte(inside, '\\') < 0 {
		return string(inside)
	}
	var text string
	if json.Unmarshal(literal, &text) != nil {
		return string(inside)
	}
	return text
}
