// Package javaprops parses the format of java.util.Properties.
package javaprops

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	propertySpace = " \t\f"
	maxProperties = 200_000
)

// A Property is one entry of a Java properties file.
type Property struct {
	Key, Value string
	Line       int
	Raw        string // the entry before unescaping
	RawValue   string // the value before unescaping
}

// A SyntaxError locates a malformed entry. It does not quote the text, which may hold secrets.
type SyntaxError struct {
	Line  int
	Cause string
}

func (e *SyntaxError) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Cause) }

// Parse follows java.util.Properties.load for text with LF line endings, and returns the
// entries in file order. An entry is read as UTF-8 if it is valid UTF-8, and as Latin-1 otherwise.
// The properties libraries for Go do not report line numbers, which configuration errors need.
func Parse(content string) ([]Property, error) {
	var properties []Property
	var entry strings.Builder
	number, first := 0, 0
	for line := range strings.SplitSeq(content+"\n", "\n") {
		number++
		line = strings.TrimLeft(line, propertySpace)
		if entry.Len() == 0 {
			if first = number; line == "" || line[0] == '#' || line[0] == '!' {
				continue
			}
		}
		if backslashes := len(line) - len(strings.TrimRight(line, `\`)); backslashes%2 == 1 {
			entry.WriteString(line[:len(line)-1])
			continue
		}
		written := entry.String() + line
		entry.Reset()
		key, rawValue := splitProperty(written)
		key, keyOK := unescapeProperty(key)
		value, valueOK := unescapeProperty(rawValue)
		if !keyOK || !valueOK {
			return nil, &SyntaxError{first, `\u must be followed by four hexadecimal digits; write \\ for a backslash`}
		}
		if len(properties) == maxProperties {
			return nil, &SyntaxError{first, fmt.Sprintf("more than %d properties", maxProperties)}
		}
		properties = append(properties, Property{key, value, first, written, rawValue})
	}
	return properties, nil
}

// splitProperty cuts an entry at its first unescaped =, : or white space.
func splitProperty(entry string) (key, value string) {
	for i := 0; i < len(entry); i++ {
		if entry[i] == '\\' {
			i++
		} else if strings.IndexByte("=:"+propertySpace, entry[i]) >= 0 {
			value = strings.TrimLeft(entry[i:], propertySpace)
			if strings.IndexAny(value, "=:") == 0 {
				value = strings.TrimLeft(value[1:], propertySpace)
			}
			return entry[:i], value
		}
	}
	return entry, ""
}

func unescapeProperty(s string) (string, bool) {
	latin1 := !utf8.ValidString(s)
	var units []uint16 // two \u escapes may form a surrogate pair
	for escaped := false; s != ""; {
		r, width := utf8.DecodeRuneInString(s)
		if latin1 {
			r, width = rune(s[0]), 1
		}
		s = s[width:]
		switch control := strings.IndexRune("tnrf", r); {
		case !escaped && r == '\\':
			escaped = true
			continue
		case escaped && r == 'u':
			unit, err := strconv.ParseUint(s[:min(4, len(s))], 16, 16)
			if err != nil || len(s) < 4 {
				return "", false
			}
			units, s = append(units, uint16(unit)), s[4:]
		case escaped && control >= 0:
			units = append(units, uint16("\t\n\r\f"[control]))
		default:
			units = utf16.AppendRune(units, r)
		}
		escaped = false
	}
	return string(utf16.Decode(units)), true
}
