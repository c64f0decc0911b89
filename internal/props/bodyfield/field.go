// Package bodyfield reads the fields of a message's JSON body that the configuration names as body.PATH.
package bodyfield

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"regexp"
	"strings"
)

// Prefix begins the name of a field wherever a property's name could stand too.
const Prefix = "body."

const name = `[\pL\pM\pN_$@]+`

// leadingPath matches a Path. A hyphen cannot end a name, because two begin a comment in a filter.
var leadingPath = regexp.MustCompile(`^` + name + `(?:[.-]` + name + `)*`)

// A Path is the names of nested members, and the indexes of array elements, joined by dots. A name may have dots itself.
type Path string

// ParsePath reads a path without its Prefix.
func ParsePath(text string) (Path, error) {
	if strings.HasPrefix(text, "$.") {
		return "", fmt.Errorf("%.64q is JSONPath: write it without $. at its start", text)
	}
	if path := LeadingPath(text); path != "" && len(path) == len(text) {
		return path, nil
	}
	return "", fmt.Errorf("%.64q is not a field: want names or array indexes joined by dots, such as probes.0.celsius", text)
}

// LeadingPath returns the path with which a text begins, or "".
func LeadingPath(text string) Path { return Path(leadingPath.FindString(text)) }

// A Value is the valid JSON text of a field. It is nil if the field is missing.
type Value []byte

// IsNull reports whether the field is missing or null.
func (v Value) IsNull() bool { return v == nil || v[0] == 'n' }

// IsNumber reports whether the field is a JSON number.
func (v Value) IsNumber() bool { return jsontext.Value(v).Kind() == '0' }

// Text returns the content of a string, nothing for null, and the JSON text of any other value. It may alias v.
func (v Value) Text() []byte {
	switch {
	case v.IsNull():
		return nil
	case v[0] != '"':
		return v
	case bytes.IndexByte(v, '\\') < 0:
		return v[1 : len(v)-1]
	}
	text, _ := jsontext.AppendUnquote(nil, v) // the error is about invalid UTF-8, which it replaces
	return text
}

// PropertyText is Text, or nothing if the text has a byte that separates properties.
func (v Value) PropertyText() []byte {
	text := v.Text()
	if bytes.ContainsAny(text, "\x01\x02") {
		return nil
	}
	return text
}
