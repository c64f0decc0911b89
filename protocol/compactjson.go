package protocol

import (
	"encoding/binary"
	"math/bits"
)

// decodeCompactJSON is the fast path of decodeJSON for headers as the known clients write them: no white
// space, only known keys, and ext fields that are strings. It returns false for any other header, valid
// or not; c then holds only values that the general decoder sets again. It notes the positions of values in l,
// which may be nil.
//
// The helpers in this file return the index after what they read, or len(h) if they cannot read it.
func (c *Command) decodeCompactJSON(h []byte, l *layout) bool {
	if len(h) == 0 || h[0] != '{' {
		return false
	}
	hasCode := false
	for i := 1; ; i++ {
		switch rest := h[i:]; {
		case startsWith(rest, `"code":`):
			c.Code, i = compactNumber(h, i+len(`"code":`))
			hasCode = true
		case startsWith(rest, `"flag":`):
			c.Flag, i = compactNumber(h, i+len(`"flag":`))
		case startsWith(rest, `"opaque":`):
			from := i + len(`"opaque":`)
			c.Opaque, i = compactNumber(h, from)
			l.dropOpaque()
			l.add(from, i, opaqueValue)
		case startsWith(rest, `"version":`):
			c.Version, i = compactNumber(h, i+len(`"version":`))
		case startsWith(rest, `"extFields":{`):
			i = c.compactFields(h, i+len(`"extFields":{`), l)
		case startsWith(rest, `"language":"JAVA"`):
			c.Language, i = LanguageJava, i+len(`"language":"JAVA"`)
		case startsWith(rest, `"language":"GO"`):
			c.Language, i = LanguageGo, i+len(`"language":"GO"`)
		case startsWith(rest, `"serializeTypeCurrentRPC":"JSON"`):
			i += len(`"serializeTypeCurrentRPC":"JSON"`)
		case startsWith(rest, `"language":"OTHER"`):
			c.Language, i = LanguageOther, i+len(`"language":"OTHER"`)
		case startsWith(rest, `"language":"`):
			var name []byte
			name, i = c.compactString(h, i+len(`"language":"`))
			c.Language = parseLanguage(name)
		case startsWith(rest, `"remark":"`):
			var text []byte
			text, i = c.compactString(h, i+len(`"remark":"`))
			c.Remark = remarkText(text)
		default:
			return false
		}
		if i >= len(h) || h[i] != ',' {
			return hasCode && i == len(h)-1 && h[i] == '}'
		}
	}
}

func startsWith(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}

// compactNumber reads a non-negative 32-bit number.
func compactNumber(h []byte, from int) (value int32, next int) {
	const maxDigits = 10
	n, i := uint64(0), from
	for ; i < len(h) && h[i]-'0' <= 9; i++ {
		n = n*10 + uint64(h[i]-'0')
	}
	if i == from || i-from > maxDigits || n >= 1<<31 {
		return 0, len(h)
	}
	return int32(n), i
}

// compactFields reads the ext fields, from after their opening brace.
func (c *Command) compactFields(h []byte, i int, l *layout) (next int) {
	c.Fields = c.Fields[:0]
	l.dropFields()
	if startsWith(h[i:], "}") {
		return i + 1
	}
	for ; len(c.Fields) < MaxFields && startsWith(h[i:], `"`); i++ {
		end := i + 2 // the keys of a send have one letter
		if end >= len(h) || h[end] != '"' || h[end-1] == '"' || h[end-1] == '\\' {
			end = indexSpecial(h, i+1)
		}
		if end-i > maxKey || !startsWith(h[end:], `":"`) {
			break
		}
		key, from := h[i+1:end:end], end+len(`":"`)
		var value []byte
		value, i = c.compactValue(h, from)
		l.add(from, i-len(`"`), len(c.Fields))
		c.Fields = append(c.Fields, Field{Key: key, Value: value})
		if startsWith(h[i:], "}") {
			return i + 1
		}
		if !startsWith(h[i:], ",") {
			break
		}
	}
	return len(h)
}

// compactValue reads a string, from after its opening quote. Without escapes, the result aliases h.
func (c *Command) compactValue(h []byte, from int) (text []byte, next int) {
	if end := indexSpecial(h, from); end < len(h) && h[end] == '"' {
		return h[from:end:end], end + 1
	}
	return c.compactString(h, from)
}

// compactString unescapes a string into c.scratch, from after its opening quote. It copies eight bytes
// at a time, and leaves escapes other than the property separators to a jsonScanner.
func (c *Command) compactString(h []byte, from int) (text []byte, next int) {
	if len(c.scratch) == 0 && cap(c.scratch) < len(h) {
		c.scratch = make([]byte, 0, len(h))
	}
	start, out := len(c.scratch), c.scratch[:cap(c.scratch)]
	for i, n := from, start; i+8 <= len(h) && n+8 <= len(out); {
		word := binary.LittleEndian.Uint64(h[i:])
		binary.LittleEndian.PutUint64(out[n:], word)
		special := specialBytes(word)
		if special == 0 { // the next load need not wait for this test
			i, n = i+8, n+8
			continue
		}
		plain := bits.TrailingZeros64(special) >> 3
		i, n = i+plain, n+plain
		if h[i] == '"' {
			c.scratch = out[:n]
			return out[start:n:n], i + 1
		}
		if i+6 > len(h) || string(h[i+1:i+5]) != "u000" || h[i+5]-'0' > 9 {
			break
		}
		out[n] = h[i+5] - '0'
		i, n = i+6, n+1
	}
	s := jsonScanner{b: h, i: from - 1, scratch: c.scratch}
	text, err := s.str()
	if c.scratch = s.scratch; err != nil {
		return nil, len(h)
	}
	return text, s.i
}
