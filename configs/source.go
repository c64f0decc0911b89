package configs

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/knadh/koanf/maps"
	"go.yaml.in/yaml/v3"

	"github.com/sluicemq/sluice/internal/fleet/identity"
)

// Limits on the work that one source can cause. Aliases let a small file describe a huge tree.
const (
	maxProblems   = 100
	maxValues     = 200_000
	maxValueBytes = 16 << 20
)

// A source reads one of the four places into a tree of typed values, following the schema, and
// notes where each value stood. It implements koanf.Parser for YAML documents.
type source struct {
	schema    *node
	at        Origin // of what is being read; the line is filled in for files
	origins   map[string]Origin
	replaced  []string // tables and lists that this source gives as a whole
	problems  Problems
	omissions Problems // take the place of problems if lenient is set

	streamsOnly        bool // see Overlay
	lenient            bool // see Overlay.Stored
	oldNames           bool // renamed keys may have their original names
	env                *environment
	expansions         map[string]expansion
	values, valueBytes int // read so far
}

func (b *layers) newSource(at Origin) *source {
	return &source{schema: b.schema, at: at, origins: map[string]Origin{}, env: b.env, expansions: map[string]expansion{}}
}

// proceed counts one value of the given length and reports whether reading should continue.
func (s *source) proceed(length int) bool {
	s.values, s.valueBytes = s.values+1, s.valueBytes+length
	tooLarge := s.values > maxValues || s.valueBytes > maxValueBytes
	if tooLarge && len(s.problems) == 0 {
		s.problem("", 0, "the configuration expands to more than %d values or %s", maxValues, Size(maxValueBytes))
	}
	return !tooLarge && len(s.problems) < maxProblems
}

// elementName is what a user may call an element of a table. A point would end the key.
var elementName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$`)

// Unmarshal reads one YAML document. It returns an error only for text that is not YAML;
// everything else wrong is collected in s.problems.
func (s *source) Unmarshal(data []byte) (map[string]any, error) {
	tree := map[string]any{}
	root, syntax := parseYAML(string(data))
	switch {
	case syntax != nil:
		return nil, Problems{{Origin: s.originOf(syntax.line), Text: syntax.cause}}
	case root == nil:
	case root.Kind != yaml.MappingNode:
		s.problem("", root.Line, "%s", wantYAML)
	default:
		s.keys(s.schema, "", root, tree)
	}
	return tree, nil
}

// Marshal completes koanf.Parser; nothing is ever written this way.
func (s *source) Marshal(map[string]any) ([]byte, error) {
	return nil, errors.New("a source is only read")
}

// merge lays src over dest, for koanf. What the source replaces as a whole is emptied first.
func (s *source) merge(src, dest map[string]any) error {
	for _, key := range s.replaced {
		maps.Delete(dest, strings.Split(key, "."))
	}
	maps.Merge(src, dest)
	return nil
}

func (s *source) originOf(line int) Origin {
	o := s.at
	if o.Source == FromFile {
		o.Line = line
	}
	return o
}

func (s *source) problem(key string, line int, format string, args ...any) {
	p := Problem{Key: key, Origin: s.originOf(line), Text: fmt.Sprintf(format, args...)}
	if !s.lenient {
		s.problems = append(s.problems, p)
	} else if len(s.omissions) < maxProblems {
		s.omissions = append(s.omissions, p)
	}
}

// keys reads a YAML mapping into a section or a table.
func (s *source) keys(n *node, key string, y *yaml.Node, into map[string]any) {
	if y.Kind != yaml.MappingNode {
		s.problem(key, y.Line, "%s", wantKeysText(n, key, y))
		return
	}
	afterSecret := false
	for _, m := range s.members(n, key, y) {
		if !s.proceed(len(m.name)) {
			return
		}
		full, child := join(key, keyPrefix(m.name)), n.child(m.name)
		switch {
		case child == nil && afterSecret && y.Style == yaml.FlowStyle && isNull(m.value):
			s.problem(key, m.line, "a comma ends a value inside { }; put the secret in quotes")
			return
		case key == "" && (strings.HasPrefix(m.name, "x-") || strings.HasPrefix(m.name, ".") && m.value.Anchor != ""): // holds anchors
		case child == nil:
			s.problem(full, m.line, "%s", s.unknownKey(n, key, m))
		case s.streamsOnly && full != RoleSidecar && !strings.HasPrefix(full, "sidecar.streams"):
		case s.env.overlay && !child.mayOverlay():
			s.problem(full, m.line, "%s", overlayKeys)
		case n.kind == table && !elementName.MatchString(m.name):
			s.problem(full, m.line, "want a name of letters, digits, - and _")
		default:
			if v, ok := s.value(child, full, m.value, m.line); ok {
				into[m.name] = v
			}
		}
		afterSecret = child != nil && child.secret
	}
}

// unknownKey explains why a member is not a key of the section n.
func (s *source) unknownKey(n *node, key string, m member) string {
	name := keyPrefix(m.name)
	switch alias, isProperty := brokerConfAliases()[name]; {
	case strings.ContainsAny(m.name, invisibleSpaces):
		return wantPlainSpaces
	case n.child(name) != nil:
		return `write "key: value", with a colon and a space`
	case isProperty:
		return "is a broker.conf property; in YAML, write " + alias
	case key == "" && m.value.Anchor != "":
		return "unknown key; if it only holds an anchor, name it x-" + name
	}
	return unknownKeyText(key, name)
}

// keyPrefix cuts off the part of a mistyped key that may be a value, and so a secret.
func keyPrefix(name string) string {
	if end := strings.IndexAny(name, ":= \t\n"); end >= 0 {
		name = name[:end]
	}
	return name[:min(len(name), 100)]
}

// value reads the YAML value of one key. The line is that of the key, where an editor should
// jump to.
func (s *source) value(n *node, key string, y *yaml.Node, line int) (any, bool) {
	switch n.kind {
	case section, table:
		into := map[string]any{}
		if n.kind == table && !s.env.overlay {
			s.replaced = append(s.replaced, key)
			s.origins[key] = s.originOf(line)
		}
		if !isNull(y) {
			s.keys(n, key, y, into)
		}
		if len(into) == 0 && parent(key) == inputsKey { // for warnOfDisabledInputs
			s.origins[key] = s.originOf(line)
		}
		return into, true
	case list:
		s.replaced = append(s.replaced, key)
		return s.list(n, key, y, line)
	}
	switch {
	case isNull(y) && (y.Value != "" || y.Anchor != ""):
		s.problem(key, line, "has no value: YAML reads ~, null and &name as nothing; put the value in quotes, or leave the key out")
	case isNull(y):
		s.problem(key, line, "has no value; leave the key out to keep the default, or use quotes if the value is empty or starts with #")
	case y.Kind == yaml.SequenceNode && (n.kind == texts || n.separator != ""):
		s.origins[key] = s.originOf(line)
		return s.texts(n, key, y)
	case isEdgePlaceholder(y):
		return s.scalar(n, key, identity.Placeholder, line)
	case y.Kind != yaml.ScalarNode:
		s.problem(key, line, "want %s; put a value that starts with { or [ in quotes", n.kind)
	default:
		return s.scalar(n, key, y.Value, line)
	}
	return nil, false
}

// scalar expands and parses a value that is written as one string.
func (s *source) scalar(n *node, key, raw string, line int) (any, bool) {
	s.origins[key] = s.originOf(line)
	expanded, ok := s.expand(n, key, raw)
	s.keepWritten(key, yamlScalar(withoutSecrets(raw)))
	if !ok {
		return raw, n.secret // outside the service, the reference stands in for the secret
	}
	v, err := n.parse(expanded)
	if err != nil && expanded != raw {
		s.problem(key, line, "%s (expanded from %q)", err, raw)
	} else if err != nil {
		s.problem(key, line, "%s", err)
	}
	return v, err == nil
}

// expand replaces the placeholders in a value. Failures are reported once all sources are merged.
func (s *source) expand(n *node, key, raw string) (string, bool) {
	value, e := s.env.expandValue(n, raw)
	if e != (expansion{}) {
		s.expansions[key] = e
	}
	return value, s.proceed(len(raw)+len(value)) && e.err == nil
}

// keepWritten notes how a value is shown without expanding it, if it has a placeholder.
func (s *source) keepWritten(key, written string) {
	if strings.Contains(written, "${") {
		e := s.expansions[key]
		e.written = written
		s.expansions[key] = e
	}
}

func (s *source) list(n *node, key string, y *yaml.Node, line int) (any, bool) {
	items, ok := s.items(n, key, y)
	if !ok {
		s.problem(key, line, `want a list%s: start each entry with "- ", or number the entries from [0] without gaps; an empty list is []`, shapeExample(key))
		return nil, false
	}
	s.origins[key] = s.originOf(line)
	elements := []any{}
	for i, e := range items {
		if !s.proceed(0) {
			return nil, false
		}
		full := fmt.Sprintf("%s[%d]", key, i)
		s.origins[full] = s.originOf(e.Line)
		into := map[string]any{}
		s.keys(n.element, full, resolve(e), into)
		elements = append(elements, into)
	}
	return elements, true
}

func (s *source) texts(n *node, key string, y *yaml.Node) (any, bool) {
	out, written := []string{}, []string{}
	for _, e := range y.Content {
		e = resolve(e)
		if e.Kind != yaml.ScalarNode || isNull(e) {
			s.problem(key, e.Line, "want a list of texts; put an item that contains {, [ or a colon in quotes")
			return nil, false
		}
		item, ok := s.expand(n, key, e.Value)
		if !ok {
			return nil, false
		}
		written = append(written, yamlScalar(withoutSecrets(e.Value)))
		if names := n.split(item); n.format == "" && n.kind == texts && len(names) > 0 {
			out = append(out, names...)
		} else {
			out = append(out, item)
		}
	}
	s.keepWritten(key, "["+strings.Join(written, ", ")+"]")
	if n.kind == text {
		return strings.Join(out, n.separator), true
	}
	return out, true
}

// plain reads a value written as one line of text, in the environment or on the command line:
// scalars as they are, lists comma separated, everything structured as YAML flow.
func (s *source) plain(n *node, key, raw string) (any, bool) {
	trimmed := strings.TrimSpace(raw)
	flow := strings.HasPrefix(trimmed, "[") || strings.HasPrefix(trimmed, "{")
	if n.leaf() && n.kind != list && (n.kind != texts || !flow || startsWithIPv6.MatchString(trimmed)) {
		return s.scalar(n, key, raw, s.at.Line)
	}
	root, syntax := parseYAML(trimmed)
	if flow && syntax != nil {
		s.problem(key, s.at.Line, "want %s in YAML flow style: %s", n.kind, syntax.cause)
		return nil, false
	}
	if !flow {
		s.problem(key, s.at.Line, "want %s in YAML flow style%s", n.kind, cmp.Or(shapeExample(key), ", such as {key: value} or [a, b]"))
		return nil, false
	}
	return s.value(n, key, root, s.at.Line)
}

var startsWithIPv6 = regexp.MustCompile(`^\[[^\]]+\]:\d`)

// resolve follows an alias to the node that it names. The library has checked that it exists.
func resolve(y *yaml.Node) *yaml.Node {
	if y.Kind == yaml.AliasNode {
		return y.Alias
	}
	return y
}

func isNull(y *yaml.Node) bool { return y.Kind == yaml.ScalarNode && y.Tag == "!!null" }
