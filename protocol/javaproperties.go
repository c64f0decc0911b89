package protocol

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/text/javaprops"
)

// maxJavaProperties bounds the text that ParseJavaProperties takes, in bytes.
const maxJavaProperties = 64 << 10

// ParseJavaProperties reads the body of UPDATE_BROKER_CONFIG and UPDATE_NAMESRV_CONFIG as
// java.util.Properties does: a pair a line, the key ended by =, : or white space, comments
// after # or !, lines continued after \, and escapes. The last of two equal keys counts.
func ParseJavaProperties(text []byte) (map[string]string, error) {
	if len(text) > maxJavaProperties {
		return nil, fmt.Errorf("properties of %d bytes, at most %d are read", len(text), maxJavaProperties)
	}
	if !utf8.Valid(text) {
		return nil, fmt.Errorf("the properties are not UTF-8")
	}
	properties, err := javaprops.Parse(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)))
	if err != nil {
		return nil, fmt.Errorf("cannot parse the properties: %w", err)
	}
	found := map[string]string{}
	for _, p := range properties {
		found[p.Key] = p.Value
	}
	return found, nil
}

// FormatJavaProperties writes settings as the bodies of GET_BROKER_CONFIG and
// GET_NAMESRV_CONFIG have them: sorted, a pair a line, nothing escaped.
func FormatJavaProperties(values map[string]string) []byte {
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(values)) {
		text = fmt.Appendf(text, "%s=%s\n", name, values[name])
	}
	return text
}
