package configs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/sluicemq/sluice/internal/text/keynames"
)

// respelledMark ends an overlay whose keys Portable has changed. The core stores it with the roll-out.
const respelledMark = "# Sluice has given these keys the names that every release knows.\n"

// Portable checks the overlay, and returns its text with the original names of the keys, which edges of every release
// can read. A comment at its end names the keys that some releases lack. Comments and line numbers stay as they are.
func (o Overlay) Portable() (string, error) {
	o.Text, _ = keynames.CutNewer(o.Text)
	keys, err := o.keys()
	if err != nil {
		return "", err
	}
	text, complete := respellYAML(o.Text, keynames.Original)
	if !complete || (Overlay{Text: text}).Check() != nil {
		return "", fmt.Errorf("%s: cannot convert the keys for edges of other releases; write each key once, under one name and without escapes", o.Name)
	}
	respelled := text != o.Text
	if newer := slices.DeleteFunc(keys, isOldKey); len(newer) > 0 {
		text = withComment(text, keynames.NewerComment(newer))
	}
	if respelled {
		text = withComment(text, respelledMark)
	}
	return text, nil
}

// isOldKey reports whether every release with overlays has a key.
func isOldKey(key string) bool {
	return !slices.ContainsFunc(keynames.Newer, func(pattern string) bool { return matchesKey(pattern, key) })
}

// withComment appends a line, unless the line break before it would become part of a block scalar that ends the text.
func withComment(text, line string) string {
	if strings.HasSuffix(text, "\n") {
		return text + line
	}
	last, _ := parseYAML(text)
	for len(last.Content) > 0 {
		last = last.Content[len(last.Content)-1]
	}
	if last.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0 {
		return text
	}
	return text + "\n" + line
}

// AsWritten returns the text of an overlay as it was before Portable.
func (o Overlay) AsWritten() string {
	text, _ := keynames.CutNewer(o.Text)
	text, respelled := strings.CutSuffix(text, respelledMark)
	if respelled {
		text, _ = respellYAML(text, keynames.Current) // a key that keeps its name still works
	}
	return text
}

// A keyEdit gives a key of a YAML document another name.
type keyEdit struct {
	key  *yaml.Node
	name string
}

// respellYAML converts the names of the keys in a document, and reports whether it has found them all in the text.
func respellYAML(text string, convert func(key string) string) (string, bool) {
	root, _ := parseYAML(text)
	lines, edits := strings.SplitAfter(text, "\n"), keyEdits(root, convert)
	slices.SortFunc(edits, func(a, b keyEdit) int { return cmp.Compare(b.key.Column, a.key.Column) }) // an edit moves what follows it
	for _, e := range edits {
		if e.key.Line > len(lines) {
			return text, false
		}
		characters := strings.Split(lines[e.key.Line-1], "")
		start := min(e.key.Column-1, len(characters))
		before, rest := strings.Join(characters[:start], ""), strings.Join(characters[start:], "")
		lines[e.key.Line-1] = before + strings.Replace(rest, e.key.Value, e.name, 1)
	}
	text = strings.Join(lines, "")
	root, _ = parseYAML(text)
	return text, len(keyEdits(root, convert)) == 0
}

// keyEdits lists the keys of a document whose names convert changes. It follows aliases and merge keys. root may be nil.
func keyEdits(root *yaml.Node, convert func(key string) string) []keyEdit {
	var edits []keyEdit
	visited := map[*yaml.Node]bool{}
	var walk func(section string, y *yaml.Node)
	walk = func(section string, y *yaml.Node) {
		y = resolve(y)
		if visited[y] || !hasRenamedKeys(section) {
			return
		}
		visited[y] = true
		for i, child := range y.Content {
			switch {
			case y.Kind == yaml.SequenceNode: // of merged mappings
				walk(section, child)
			case i%2 == 1:
			case child.Value == mergeKey:
				walk(section, y.Content[i+1])
			default:
				if name := respell(convert, section, child.Value); name != child.Value {
					edits = append(edits, keyEdit{child, name})
				}
				walk(join(section, child.Value), y.Content[i+1])
			}
		}
	}
	if root != nil {
		walk("", root)
	}
	return edits
}

func hasRenamedKeys(section string) bool {
	return section == "" || slices.ContainsFunc(keynames.Renames, func(r keynames.Rename) bool { return below(r.Current, keynames.Current(section)) })
}
