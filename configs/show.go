package configs

import (
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/text/keynames"
)

// masked stands for a secret wherever values are shown.
const masked = link.Masked

// A Setting is one key with its value as text and where it came from.
type Setting struct {
	Key    string // in its original spelling
	Value  string // in YAML flow style; secrets masked
	Origin Origin
}

// Settings lists every key in the order of the structs, tables by name, lists by index.
func (c *Config) Settings() []Setting {
	var out []Setting
	c.each(func(key string, n *node, v reflect.Value) {
		out = append(out, Setting{keynames.Original(key), c.shownAt(key, n, v), c.origins[key]})
	})
	// An emptied list or table has no keys, and would read back as its default.
	newSchema().walk("", func(key string, n *node) {
		if n.element != nil && n.hasDef && c.given(key) && !slices.ContainsFunc(out, func(s Setting) bool { return below(keynames.Current(s.Key), key) }) {
			out = append(out, Setting{keynames.Original(key), n.kind.zero(), c.origins[key]})
		}
	})
	return out
}

// Show prints one line per key: "key: value  # origin".
func (c *Config) Show(w io.Writer) error {
	settings := c.Settings()
	width := 0
	for _, s := range settings {
		width = max(width, min(len(keynames.Current(s.Key))+len(s.Value)+2, 64))
	}
	for _, s := range settings {
		if _, err := fmt.Fprintf(w, "%-*s  # %s\n", width, keynames.Current(s.Key)+": "+s.Value, s.Origin); err != nil {
			return err
		}
	}
	return nil
}

// each calls f for every value that the configuration holds.
func (c *Config) each(f func(key string, n *node, v reflect.Value)) {
	eachBelow(newSchema(), "", "", reflect.ValueOf(c).Elem(), f)
}

// eachBelow walks a section and the value it describes side by side. Keys of another kind of
// upstream than the one at hand are not part of the configuration and left out.
func eachBelow(n *node, key, upstreamKind string, v reflect.Value, f func(string, *node, reflect.Value)) {
	switch n.kind {
	case section:
		for i, k := range n.keys {
			if !k.appliesTo(upstreamKind) {
				continue
			}
			eachBelow(k, join(key, k.name), upstreamKind, v.Field(i), f)
		}
	case table:
		names := make([]string, 0, v.Len())
		for _, name := range v.MapKeys() {
			names = append(names, name.String())
		}
		slices.Sort(names)
		for _, name := range names {
			e := v.MapIndex(reflect.ValueOf(name))
			is := ""
			if u, ok := e.Interface().(Upstream); ok {
				is = u.Kind
			}
			eachBelow(n.element, join(key, name), is, e, f)
		}
	case list:
		for i := range v.Len() {
			eachBelow(n.element, fmt.Sprintf("%s[%d]", key, i), upstreamKind, v.Index(i), f)
		}
	default:
		f(key, n, v)
	}
}

// Unexpanded returns a copy of which Settings, Show and Diff print the placeholders, instead of the variables' values.
func (c *Config) Unexpanded() *Config {
	view := *c
	view.unexpanded = true
	return &view
}

// shownAt is shown for the value of a key.
func (c *Config) shownAt(key string, n *node, v reflect.Value) string {
	if c.unexpanded && !n.secret && c.written[key] != "" {
		return c.written[key]
	}
	return shown(n, v)
}

// shown prints a value so that it reads back as the same one.
func shown(n *node, v reflect.Value) string {
	if n.secret && v.String() != "" {
		return masked
	}
	switch x := v.Interface().(type) {
	case string:
		return quoted(withoutSecrets(x))
	case []string:
		parts := make([]string, len(x))
		for i, s := range x {
			parts[i] = quoted(withoutSecrets(s))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	default:
		return fmt.Sprint(x)
	}
}

// webURL matches the start of a URL that can have a secret in its path or query.
var webURL = regexp.MustCompile(`(?i)^(,\s*)?(http|ws)s?://`)

// passwordParameter matches a password in the query of a database's URL.
var passwordParameter = regexp.MustCompile(`(?i)([?&]\w*password=)[^&]*`)

// nextURL finds the start of each further URL in a list. A comma alone may be part of a password.
var nextURL = regexp.MustCompile(`,\s*\w+://`)

// withoutSecrets masks the parts of URLs that may carry a password or a token.
func withoutSecrets(text string) string {
	scheme, rest, found := strings.Cut(text, "://")
	if !found {
		return text
	}
	starts := append([]string{scheme + "://"}, nextURL.FindAllString(rest, -1)...)
	var out strings.Builder
	for i, part := range nextURL.Split(rest, -1) {
		if at := strings.LastIndexByte(part, '@'); at >= 0 {
			part = masked + part[at:]
		}
		part = passwordParameter.ReplaceAllString(part, "${1}"+masked)
		if part = starts[i] + part; webURL.MatchString(part) {
			part = link.MaskResource(part)
		}
		out.WriteString(part)
	}
	return out.String()
}

// quoted returns the YAML that expands to a text.
func quoted(text string) string { return yamlScalar(escapePlaceholders(text)) }

// yamlScalar puts a text in quotes when it needs escapes, or YAML flow would read it as something else.
func yamlScalar(text string) string {
	unprintable := strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
	if unprintable || text == "" || text == "~" || strings.EqualFold(text, "null") || strings.ContainsAny(text, ",[]{}#&*!?|>'\"%@` ") || strings.HasPrefix(text, "-") || strings.HasSuffix(text, ":") {
		return fmt.Sprintf("%q", text)
	}
	return text
}
