package configs

import (
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

const mergeKey = "<<"

// combinedTag marks a result of combine, in which a section may occur once for each part.
const combinedTag = "!combined"

// A member is one key of a YAML mapping with its value.
type member struct {
	name      string
	value     *yaml.Node
	line      int
	inherited bool // through a merge key
}

// members returns the keys of a mapping with merge keys applied and dotted keys nested, so that
// "a.b: 1" and "a: {c: 2}" become the one member "a: {b: 1, c: 2}". It does not modify y.
func (s *source) members(n *node, key string, y *yaml.Node) []member {
	var members []member
	parts := map[string][]member{}
	for _, m := range s.flatten(key, y) {
		if head, rest := splitKey(n, m); rest != "" {
			m.name, m.value = head, &yaml.Node{Kind: yaml.MappingNode, Line: m.line, Content: yamlPair(rest, m)}
		}
		if parts[m.name] == nil {
			members = append(members, m)
		}
		parts[m.name] = append(parts[m.name], m)
	}
	for i, m := range members {
		if len(parts[m.name]) > 1 {
			members[i].value = s.combine(join(key, keyPrefix(m.name)), parts[m.name])
		}
	}
	return members
}

// flatten applies merge keys: a mapping's own keys win, then those of earlier merged mappings.
func (s *source) flatten(key string, root *yaml.Node) []member {
	var members []member
	owners, visited := map[string]*yaml.Node{}, map[*yaml.Node]bool{} // the mapping that gives each name
	var add func(y *yaml.Node)
	add = func(y *yaml.Node) {
		if y = resolve(y); !s.proceed(0) || visited[y] {
			return
		}
		visited[y] = true
		var merged []*yaml.Node
		switch y.Kind {
		case yaml.SequenceNode:
			merged = y.Content
		case yaml.MappingNode:
			lines := map[string]int{}
			for i := 0; i+1 < len(y.Content) && s.proceed(0); i += 2 {
				m := member{y.Content[i].Value, resolve(y.Content[i+1]), y.Content[i].Line, y != root}
				written := m.name
				m.name = s.currentName(key, written, m.line)
				switch first, twice := lines[written]; {
				case m.name == mergeKey:
					merged = append(merged, m.value)
				case twice && (y.Tag != combinedTag || m.value.Kind != yaml.MappingNode):
					s.problem(join(key, keyPrefix(m.name)), m.line, "given twice, first on line %d", first)
				case owners[m.name] == nil || owners[m.name] == y:
					members, owners[m.name] = append(members, m), y
				}
				lines[written] = m.line
			}
		default:
			s.problem(key, y.Line, "merge keys (<<) need a section or a list of sections, as in <<: *name")
		}
		for _, m := range merged {
			add(m)
		}
	}
	add(root)
	return members
}

// splitKey cuts a dotted or indexed key after its first name, if that name can have keys below n.
func splitKey(n *node, m member) (head, rest string) {
	name := m.name
	end := strings.IndexAny(name, ".[")
	if n.kind == list {
		end = strings.IndexByte(name, '.')
	}
	if end <= 0 {
		return name, ""
	}
	head, rest = name[:end], strings.TrimPrefix(name[end:], ".")
	if child := n.key(head); n.kind == section && (child == nil || child.leaf() && child.kind != list) {
		return name, ""
	}
	if n.kind == table && m.value.Kind == yaml.MappingNode && n.element.lookup(rest) == nil {
		return name, "" // an element whose name contains a dot
	}
	return head, rest
}

// combine joins the mappings that several dotted keys, or the two names of a key, contribute to one section.
func (s *source) combine(key string, parts []member) *yaml.Node {
	if first, second := parts[0], parts[1]; first.value.Kind != yaml.MappingNode && second.value.Kind == first.value.Kind && !isNull(first.value) {
		s.problem(key, second.line, "given twice, first on line %d", first.line)
		return first.value
	}
	combined := &yaml.Node{Kind: yaml.MappingNode, Tag: combinedTag, Line: parts[0].line}
	for _, part := range parts {
		switch {
		case isNull(part.value):
		case part.value.Kind != yaml.MappingNode:
			s.problem(key, part.line, "given both as a whole and through dotted keys; use one form")
		case part.inherited:
			combined.Content = append(combined.Content, yamlPair(mergeKey, part)...)
		default:
			combined.Content = append(combined.Content, part.value.Content...)
		}
	}
	return combined
}

func yamlPair(name string, m member) []*yaml.Node {
	return []*yaml.Node{{Kind: yaml.ScalarNode, Value: name, Line: m.line}, m.value}
}

// items returns the elements of a list, written as a sequence or with indexes as Show prints them.
func (s *source) items(n *node, key string, y *yaml.Node) ([]*yaml.Node, bool) {
	if y.Kind != yaml.MappingNode {
		return y.Content, y.Kind == yaml.SequenceNode
	}
	members := s.members(n, key, y)
	items := make([]*yaml.Node, len(members))
	for _, m := range members {
		if i, err := strconv.Atoi(strings.Trim(m.name, "[]")); err == nil && i >= 0 && i < len(items) {
			items[i] = m.value
		}
	}
	return items, len(items) > 0 && !slices.Contains(items, nil)
}
