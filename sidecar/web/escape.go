package web

import (
	"bytes"
	"encoding/binary"
	"encoding/json/jsontext"
	"math/bits"
)

// This file escapes the text of bodies for JSON. Package jsontext looks at one byte at a time, which for a large body
// costs more than all the rest of its delivery.

// jsonForms has the JSON form of each byte up to the backslash.
var jsonForms = func() (forms ['\\' + 1]string) {
	for c := range forms {
		quoted, _ := jsontext.AppendQuote(nil, []byte{byte(c)}) // ASCII is valid
		forms[c] = string(quoted[1 : len(quoted)-1])
	}
	return forms
}()

// appendEscaped appends valid UTF-8 as the content of a JSON string.
func appendEscaped(dst, text []byte) []byte {
	for {
		n := plainPrefix(text)
		dst = append(dst, text[:n]...)
		if n == len(text) {
			return dst
		}
		dst = append(dst, jsonForms[text[n]]...)
		text = text[n+1:]
	}
}

// plainPrefix returns the number of bytes before the first control character, quote or backslash.
// It tests eight bytes at once: subtracting k from each sets the high bit of the first one that is less than k.
func plainPrefix(text []byte) int {
	const each = 0x0101010101010101
	rest := text
	for ; len(rest) >= 8; rest = rest[8:] {
		word := binary.LittleEndian.Uint64(rest)
		control := word - each*' '
		quote := (word ^ each*'"') - each
		backslash := (word ^ each*'\\') - each
		found := (control | quote | backslash) &^ word & (each * 0x80) // bytes beyond ASCII have that bit anyway
		if found != 0 {
			return len(text) - len(rest) + bits.TrailingZeros64(found)/8
		}
	}
	for len(rest) > 0 && rest[0] >= ' ' && rest[0] != '"' && rest[0] != '\\' {
		rest = rest[1:]
	}
	return len(text) - len(rest)
}

// escapeLineEnds escapes the characters that JSON allows in a string, and at which Python's clients end a line.
func escapeLineEnds(text []byte) []byte {
	for _, end := range [...]struct{ raw, escaped string }{{"\u0085", `\u0085`}, {"\u2028", `\u2028`}, {"\u2029", `\u2029`}} {
		if bytes.Contains(text, []byte(end.raw)) { // ReplaceAll always copies
			text = bytes.ReplaceAll(text, []byte(end.raw), []byte(end.escaped))
		}
	}
	return text
}
