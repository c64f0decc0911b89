package postgres

import (
	"bytes"
	"encoding/json"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	// maxJSONBytes keeps a value within jsonb's 256 MiB. An array of digits takes six times its text.
	maxJSONBytes = 16 << 20
	// maxDepth is within the smallest max_stack_depth that a server can have.
	maxDepth = 256
	// The digits of the type numeric before and after the point.
	maxIntegerDigits, maxFractionDigits = 131072, 16383
)

// fitsJSONB reports whether the type jsonb accepts a body. Near the limits it may say no although the type would.
func fitsJSONB(body []byte) bool {
	if len(body) > maxJSONBytes || !json.Valid(body) || !utf8.Valid(body) {
		return false
	}
	depth, fits := 0, true
	for i := 0; i < len(body) && fits; {
		n := 1
		switch c := body[i]; {
		case c == '"':
			n, fits = scanString(body[i:])
		case isDigit(c):
			n, fits = scanNumber(body[i:])
		case c == '[' || c == '{':
			depth++
			fits = depth <= maxDepth
		case c == ']' || c == '}':
			depth--
		}
		i += n
	}
	return fits
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// scanString returns the length of the valid JSON string at the start of s. It does not fit with \u0000 or half a surrogate pair.
func scanString(s []byte) (n int, fits bool) {
	const escapeBytes = len(`\u0000`)
	for n = 1; s[n] != '"'; {
		switch {
		case s[n] != '\\':
			n++
		case s[n+1] != 'u':
			n += 2
		default:
			c := escaped(s[n:])
			n += escapeBytes
			if utf16.IsSurrogate(c) {
				if utf16.DecodeRune(c, escaped(s[n:])) == utf8.RuneError {
					return n, false
				}
				n += escapeBytes
			} else if c == 0 {
				return n, false
			}
		}
	}
	return n + 1, true
}

// escaped returns the value of the \uXXXX at the start of a part of a valid JSON string, or 0 if there is none.
func escaped(s []byte) rune {
	if !bytes.HasPrefix(s, []byte(`\u`)) {
		return 0
	}
	c, _ := strconv.ParseUint(string(s[2:6]), 16, 16)
	return rune(c)
}

// scanNumber returns the length of the valid JSON number, without its sign, at the start of s.
func scanNumber(s []byte) (n int, fits bool) {
	digits := func() int {
		from := n
		for n < len(s) && isDigit(s[n]) {
			n++
		}
		return n - from
	}
	integer, fraction, exponent := digits(), 0, 0
	if n < len(s) && s[n] == '.' {
		n++
		fraction = digits()
	}
	if n < len(s) && s[n]|0x20 == 'e' {
		from := n + 1
		n += 2 // and a sign or the first digit
		digits()
		stated, err := strconv.ParseInt(string(s[from:n]), 10, 24)
		if exponent = int(stated); err != nil {
			return n, false
		}
	}
	return n, integer+exponent <= maxIntegerDigits && fraction-exponent <= maxFractionDigits
}
